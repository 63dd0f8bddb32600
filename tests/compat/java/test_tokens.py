"""Brokers of Apache Kafka accept the same JSON web tokens as those of kcluster."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

from tests.compat.java import tools
from tests.support.core.sasl.token_cases import KEYS, cases

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.timeout(300)]


def test_kafka_takes_each_token_for_the_same_user(tmp_path: Path) -> None:
    file = tmp_path / "keys.json"
    file.write_bytes(KEYS)
    classes = tools.compiled(Path(__file__).with_name("Tokens.java"), tmp_path)
    asked = cases(int(time.time()))
    done = subprocess.run(
        tools.java("Tokens", file.as_uri(), classes=classes),
        input="\n".join(f"{validator} {token}" for validator, token, _ in asked.values()),
        capture_output=True,
        encoding="utf-8",
        check=True,
    )
    theirs = dict(zip(asked, done.stdout.splitlines(), strict=True))
    assert theirs == {name: user for name, (_, _, user) in asked.items()}
