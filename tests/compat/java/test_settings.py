"""Numeric settings accept the values that Apache Kafka accepts."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

import pytest

from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS, ConfigKey
from kcluster.config.groups import GROUP_SETTINGS
from kcluster.errors import ApiError
from tests.compat.java import tools

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.timeout(120)]

SETTINGS: Final = {"broker": BROKER_SETTINGS, "topic": TOPIC_SETTINGS, "group": GROUP_SETTINGS}

VALUES: Final = (
    "-9223372036854775809", "-9223372036854775808", "-2147483649", "-32769", "-2", "-1", "0", "0.5",
    "1", "2", "13", "14", "999", "1000", "1023", "1024", "1048575", "1048576", "32767", "32768",
    "2147483647", "2147483648", "9223372036854775807", "9223372036854775808",
)  # fmt: skip

STRICTER: Final = {
    # Kafka refuses the same values later (`KafkaConfig.validateValues`, or when it creates a log).
    "log.cleaner.dedupe.buffer.size",
    "log.flush.interval.ms",
    "log.roll.jitter.ms",
    "log.roll.ms",
    "offsets.topic.segment.bytes",
    "replica.lag.time.max.ms",
    "transaction.state.log.segment.bytes",
    # Kafka accepts values with which no broker would stay in service.
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    # -1 has a meaning of its own in kcluster, which further negative values do not have.
    "default.replication.factor",
}


def accepts(definition: ConfigKey, value: str) -> bool:
    try:
        definition.parse(value)
    except ApiError:
        return False
    return True


def test_numbers_have_the_bounds_of_kafka(tmp_path: Path) -> None:
    classes = tools.compiled(Path(__file__).with_name("Numbers.java"), tmp_path)
    command = tools.java("Numbers", *VALUES, classes=classes)
    output = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
    ours = {}
    kafkas = {}
    for line in output.splitlines():
        kind, name, *accepted = line.split()
        if name not in STRICTER:
            kafkas[name] = accepted
            ours[name] = [value for value in VALUES if accepts(SETTINGS[kind][name], value)]
    assert len(ours) > 150
    assert ours == kafkas
