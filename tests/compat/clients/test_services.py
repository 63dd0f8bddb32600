"""`kcluster test-app` passes a right service of each library, and names the bug of a wrong one.

Each service reads `orders` and writes `invoices`, at least once if it is right.
"""

from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from kcluster.tools.trials import causes
from kcluster.tools.trials.report import Report
from kcluster.tools.trials.results import Kind
from tests.compat.clients import install
from tests.compat.clients.releases import RELEASES, Release

pytestmark = [pytest.mark.clients, pytest.mark.timeout(2 * install.INSTALL_S)]

LATEST = {release.client: release for release in RELEASES}
STARTERS = tuple(
    f"org.springframework.boot:spring-boot-starter-{name}:4.0.0" for name in ("kafka", "jackson")
)
SERVICES = {
    "spring": Release("Spring Boot", "4.0.0", "java/SpringService.java", STARTERS),
    "kafkajs": replace(LATEST["KafkaJS"], program="node/kafkajs_service.mjs"),
    "kafka-go": replace(LATEST["kafka-go"], program="go/kafkago_service.go"),
}
ORDERS, USERS = 200, 19


def tried(service: str, variant: str, folder: Path) -> tuple[int, Report]:
    """The exit code and the report of a run with all trials."""
    orders = [
        {"key": f"user-{number % USERS}", "value": {"id": number, "amount": number * 7 % 50}}
        for number in range(ORDERS)
    ]
    (folder / "orders.jsonl").write_text("".join(f"{json.dumps(each)}\n" for each in orders))
    options = ["--input", "orders=orders.jsonl", "--topic", "invoices", "-o", "json"]
    program = [*install.command(SERVICES[service]), variant]
    command = [sys.executable, "-m", "kcluster.cli.main", "test-app", *options, "--", *program]
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout)  # pytest shows it when the test fails.
    return done.returncode, msgspec.json.decode(done.stdout, type=Report)


@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize(
    ("service", "retried"),
    [("spring", set()), ("kafkajs", {Kind.DUPLICATES}), ("kafka-go", {Kind.DUPLICATES})],
    ids=list(SERVICES),
)
def test_a_right_service_only_repeats_results(
    service: str, retried: set[Kind], tmp_path: Path
) -> None:
    code, report = tried(service, "right", tmp_path)
    assert (code, report.verdict) == (0, "ok")
    found = {trial.name: {each.kind for each in trial.findings} for trial in report.trials}
    assert found["no-commit"] == {Kind.DUPLICATES}
    assert found["lost-answer"] == retried  # Only Spring's producer is idempotent.
    assert found.pop("zombie") <= {Kind.DUPLICATES, Kind.STALE}
    # kafka-go has no way to leave out the records of aborted transactions.
    assert found.pop("aborted") == ({Kind.ABORTED} if service == "kafka-go" else set())
    assert set().union(*found.values()) == {Kind.DUPLICATES}


@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize(
    ("service", "trial", "cause", "library"),
    [
        ("spring", "hold-one", causes.EARLY_COMMIT, "Java"),
        ("kafkajs", "hold-one", causes.EARLY_COMMIT, "KafkaJS"),
        ("kafka-go", "leader", causes.WEAK_ACKS, "kafka-go"),
    ],
    ids=list(SERVICES),
)
def test_a_wrong_service_loses_records_and_gets_the_cure_of_its_library(
    service: str, trial: str, cause: causes.Cause, library: str, tmp_path: Path
) -> None:
    code, report = tried(service, "wrong", tmp_path)
    assert (code, report.verdict) == (11, "broken")
    findings = next(each.findings for each in report.trials if each.name == trial)
    (loss,) = [each for each in findings if each.kind is Kind.LOST]
    assert loss.cause.startswith(cause.text)
    assert loss.cure == cause.cures[library]
