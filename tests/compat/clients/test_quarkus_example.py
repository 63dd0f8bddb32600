"""`examples/quarkus` gives tests with `@QuarkusTest` a cluster, by the extension for JUnit."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.compat.clients import examples, install

pytestmark = [
    pytest.mark.compat(target="java"),
    pytest.mark.timeout(install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]

MAVEN_TEST = ("mvn", "-B", "--no-transfer-progress", "test")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    install.need("java", "javac", "mvn")
    return examples.copy("quarkus", tmp_path)


def test_the_example_passes_and_a_second_application_finds_the_same_cluster(folder: Path) -> None:
    added = install.PROGRAMS / "java" / "OtherProfileTest.java"
    shutil.copy(added, folder / "src/test/java/billing")
    text = examples.check_passes(MAVEN_TEST, folder)
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0" in text
    first, second = re.findall(r"consumer-orders, connected to Kafka brokers '(.*?)'", text)
    assert first == second
    assert "events since" not in text


def test_the_example_fails_with_the_report_when_the_service_is_wrong(folder: Path) -> None:
    examples.replace_in(
        folder / "src/main/java/billing/Billing.java", '"invoice for ', '"bill for '
    )
    text = examples.check_fails(MAVEN_TEST, folder)
    assert "Tests run: 2, Failures: 2, Errors: 0, Skipped: 0" in text
    assert "expected: <[invoice for pen]> but was: <[bill for pen]>" in text
    assert re.search(r"broker \d +killed", text)
    assert "events since" in text
