"""The same lines go through Kafka's tools and through kcluster's scripts."""

from __future__ import annotations

import os

import pytest

from tests.compat.java import tools
from tests.support import commands
from tests.support.scripts.cases import (
    ALL_CASES,
    record_outcome,
    recorded_outcomes,
    scripts_cluster,
)
from tests.support.scripts.runner import run_case

__all__ = ["scripts_cluster"]

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

TOOLS = {
    "kafka-topics": "TopicCommand",
    "kafka-console-producer": "ConsoleProducer",
    "kafka-console-consumer": "consumer.ConsoleConsumer",
    "kafka-consumer-groups": "consumer.group.ConsumerGroupCommand",
    "kafka-configs": "ConfigCommand",
    "kafka-get-offsets": "GetOffsetShell",
    "kafka-broker-api-versions": "BrokerApiVersionsCommand",
    "kafka-producer-perf-test": "ProducerPerformance",
}


@pytest.mark.parametrize("case", ALL_CASES, ids=lambda case: case.name)
def test_a_script_does_what_kafkas_tool_does(case, scripts_cluster, tmp_path):
    kafka_line = case.kafka_line or case.line
    kafkas = run_case(case, kafka_line, tools.java(TOOLS[case.script]), scripts_cluster, tmp_path)
    if os.environ.get("KCLUSTER_REWRITE"):
        record_outcome(case, kafkas)
    ours = run_case(case, case.line, [*commands.program(), case.script], scripts_cluster, tmp_path)
    assert ours == kafkas
    assert recorded_outcomes(case.script).get(case.name) == kafkas, "KCLUSTER_REWRITE=1 records it"
