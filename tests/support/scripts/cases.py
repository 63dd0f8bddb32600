"""The cases of all scripts, and what Kafka's tools did with them.

Each script has a module with its `CASES`, and beside it a file with the outcomes of Kafka 4.4.
`KCLUSTER_REWRITE=1 pytest tests/compat/java/test_scripts.py` records these again.
"""

from __future__ import annotations

import importlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cli.scripts.catalog import SCRIPTS
from kcluster.client import Admin
from tests.support.live.clusters import LiveCluster
from tests.support.scripts.runner import Case


def module_name(script: str) -> str:
    return script.removeprefix("kafka-").replace("-", "_")


def cases_of(script: str) -> list[Case]:
    return importlib.import_module(f"{__package__}.{module_name(script)}").CASES


ALL_CASES = [case for script in SCRIPTS for case in cases_of(script)]


def recorded_file(script: str) -> Path:
    return Path(__file__).with_name(f"{module_name(script)}.jsonl")


def recorded_outcomes(script: str) -> dict[str, object]:
    """Return the outcome of each case by its name."""
    file = recorded_file(script)
    return dict(map(json.loads, file.read_text().splitlines())) if file.exists() else {}


def record_outcome(case: Case, outcome: object) -> None:
    outcomes = recorded_outcomes(case.script) | {case.name: outcome}
    names = [other.name for other in cases_of(case.script) if other.name in outcomes]
    lines = [f"{json.dumps([name, outcomes[name]])}\n" for name in names]
    recorded_file(case.script).write_text("".join(lines))


@pytest.fixture(scope="module")
def scripts_cluster(live_home: Path) -> Iterator[LiveCluster]:
    """A cluster that has its internal topics from the first case on, whatever their order."""
    options = {
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "3",
        "share.coordinator.state.topic.num.partitions": "3",
        "transaction.state.log.num.partitions": "3",
        # The records of the cases have old timestamps.
        "log.retention.ms": "-1",
    }
    cluster = LiveCluster("scripts", options=options)
    try:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic("any", num_partitions=1)
            admin.commit("any", {TopicPartition("any", 0): 0}, share=True)
            admin.delete_group("any")
            admin.fence_producer("any")
            admin.delete_topics("any")
        yield cluster
    finally:
        cluster.close()
