"""Each figure of `kcluster status`, the Overview and the page of groups is what clients, the files
or /proc give. `make test-advice` runs the cases side by side."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.support.advice.clients import close_producer
from tests.support.advice.figures.run import STATES, State, sweep
from tests.support.advice.run import new_cluster
from tests.support.live.terminals import Terminal, terminal
from tests.support.waiting import TIMEOUT_S, wait_until

__all__ = ["terminal"]

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home")]

CASES = [
    pytest.param(
        state,
        marks=pytest.mark.extended if state == State("kill") else pytest.mark.long(target="advice"),
    )
    for state in STATES
]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("state", CASES, ids=str)
def test_each_figure_agrees_with_its_witness(
    state: State, terminal: Callable[..., Terminal]
) -> None:
    disagreements = sweep(state, terminal)
    assert not disagreements, "\n".join(disagreements)


@pytest.mark.long(target="advice")
@pytest.mark.timeout(300)
def test_a_new_leader_below_min_isr_leaves_the_other_lags_exact(
    terminal: Callable[..., Terminal],
) -> None:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(new_cluster())
        at = f"-c {cluster.name}"
        cluster.take_step(f"kcluster topic create strict -p 1 -r 3 -X min.insync.replicas=3 {at}")
        producer = Producer(cluster.clients.config | {"acks": 1})
        stack.callback(close_producer, producer)
        witness = Consumer(cluster.clients.config | {"group.id": "counter"})
        stack.callback(witness.close)

        def write(topic: str, partition: int, count: int) -> None:
            for _ in range(count):
                producer.produce(topic, b"x", partition=partition)
            assert producer.flush(TIMEOUT_S) == 0

        def end_of(topic: str, partition: int) -> int | None:
            with contextlib.suppress(KafkaException):
                return witness.get_watermark_offsets(TopicPartition(topic, partition), 2)[1]
            return None

        for index, count in enumerate([12_546, 40, 20]):
            write("three", index, count)
        write("strict", 0, 10)
        commits = [TopicPartition("three", index, 5) for index in range(3)]
        witness.commit(offsets=[*commits, TopicPartition("strict", 0, 5)], asynchronous=False)
        wait_until(lambda: end_of("strict", 0) == 10, "all replicas have the records")

        # The high watermark stands still below min ISR, so the next leader's log is longer.
        strict = witness.list_topics("strict", TIMEOUT_S).topics["strict"].partitions[0]
        follower = next(id for id in strict.replicas if id != strict.leader)
        cluster.take_step(f"kcluster stop-broker {follower} {at}")
        write("strict", 0, 10)
        cluster.take_step(f"kcluster stop-broker {strict.leader} {at}")
        cluster.take_step(f"kcluster start-broker {strict.leader} {at}")
        ends = [wait_until(lambda index=index: end_of("three", index)) for index in range(3)]
        lags = [end - 5 for end in ends]
        assert end_of("strict", 0) is None

        described = cluster.run("group", "describe", "counter", "-o", "json", "-c", cluster.name)
        [group] = json.loads(described.stdout)["groups"]
        assert [row["lag"] for row in group["partitions"]] == [None, *lags]
        assert (group["lag"], group["is_lag_complete"]) == (None, False)
        assert f"at least {sum(lags)}" in cluster.run("group", "ls", "-c", cluster.name).stdout
        waited = cluster.run(*f"wait group counter --no-lag --timeout 0s {at}".split())
        assert waited.returncode == 124
        assert "the end offset is not known in strict-0" in waited.stderr

        tui = terminal("top", "-c", cluster.name, size=(200, 60))
        tui.until_seen("or more", "not known in strict-0, where the ISR is below")
        tui.press("G")
        text = tui.until_seen("LOG END", f">={sum(lags):,}")
        assert re.search(r"strict-0 +5 +not known +- ", text), text
        for index, end in enumerate(ends):
            assert re.search(rf"three-{index} +5 +{end:,} +{lags[index]:,} ", text), text
