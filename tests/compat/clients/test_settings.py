"""Settings, APIs and features beside those of an Apache Kafka 4.4."""

from __future__ import annotations

import time

import pytest

from tests.compat.clients import differences
from tests.compat.clients.answers import answers
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="clients"), pytest.mark.timeout(120)]


def test_settings_are_answered_as_by_kafka(cluster: LiveCluster, kafka: str | None) -> None:
    if kafka is None:
        pytest.skip("make test-clients KAFKA=HOST:PORT names no Apache Kafka to compare with")
    topic = f"clients-settings-{time.time_ns() % 10**9}"
    ours = answers(cluster.bootstrap, topic)
    theirs = answers(kafka, topic)
    for question, answer in theirs.items():
        allowed = differences.listed(question)
        if question == "ApiVersions":
            allowed |= differences.unserved(answer)
        differences.check(question, ours[question], answer, allowed)
