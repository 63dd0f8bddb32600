"""The checks after each turn find violations, and accept everything that is allowed."""

from __future__ import annotations

import errno
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.broker.connections import Call
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import Event, MessageReceived, SyncCompleted, Timer
from kcluster.guarantee_checks.elections import ControllerChecker
from kcluster.guarantee_checks.history import OK, ClientHistory
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.clients.admin import create_topic, delete_records
from kcluster.sim.clients.sim_client import SimClient, SimProducer
from kcluster.sim.cluster import SimCluster
from kcluster.sim.mutants.catalog import ALL_MUTANTS
from kcluster.sim.process import SimProcess
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.sim.state_checks.turn_checks import (
    TurnChecks,
    first_registrations,
    known_dead_incarnations,
)
from kcluster.sim.state_machines import make_broker, make_controller
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import RequestHeader
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import fetch as f
from kcluster.wire.messages import metadata as m
from kcluster.wire.records.batch_rewriting import empty_batch

ORDERS = TopicPartition("orders", 0)
SESSION_MS = 1500
SYNC_US = 100_000
ASKED = (1, 1)
"""A connection, and the correlation id of a request."""


def led(**configs: str) -> tuple[SimCluster, ClusterObserver, SimClient, Any]:
    """A cluster with a topic. The disk of the partition's leader is slow."""
    cluster = SimCluster(
        "watch",
        make_broker=make_broker,
        make_controller=make_controller,
        settings={"broker.session.timeout.ms": str(SESSION_MS)},
    )
    observer = ClusterObserver(cluster)
    cluster.start_all()
    client = SimClient(cluster, "client", ClientHistory())
    observer.observe_client(client)
    client.run_task(create_topic(client, "orders", 1, 3, configs=configs))
    cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
    leader = cluster.processes[observer._states[ORDERS].leader]
    cluster.set_fsync_latency(leader.id, (SYNC_US, SYNC_US))
    return cluster, observer, client, leader


def sends(client: SimClient) -> None:
    client.run_task(
        SimProducer(client, ORDERS, acks=1, is_idempotent=False, limit=1).produce_loop()
    )


def test_requests_from_before_a_gap_may_be_answered_at_once() -> None:
    cluster, _, client, leader = led(**{"flush.messages": "1"})
    sends(client)
    log = leader.core.replicas[ORDERS].log
    cluster.run_until(lambda: log.written_end == 1, 1000, "the record is written")
    cluster.pause(leader.id)
    cluster.run(SESSION_MS + 1000)
    cluster.cut_link(COORDINATOR, leader.id)
    cluster.resume(leader.id)
    cluster.run_until(lambda: not client.running, 1200, "the record is answered")
    assert client.history.sends[0].outcome == OK


def test_requests_from_during_a_gap_must_wait_for_the_controller() -> None:
    with ALL_MUTANTS["serves-after-standing-still"].apply_temporarily():
        cluster, _, client, leader = led()
        cluster.pause(leader.id)
        client.leaders[ORDERS] = leader.id
        sends(client)
        cluster.run(SESSION_MS + 1000)
        cluster.resume(leader.id)
        with pytest.raises(InvariantViolated, match="asks the controller before it serves"):
            cluster.run(1000)


def test_a_controller_that_was_paused_at_its_start_accepts_messages_that_waited() -> None:
    """Seed 2801592: messages that arrive before the first turn are handled in the second one."""
    cluster, _, _, _ = led()
    cluster.kill(COORDINATOR)
    cluster.start(COORDINATOR)
    cluster.pause(COORDINATOR)
    cluster.run(SESSION_MS // 2)
    cluster.kill(1)
    cluster.start(1)
    cluster.run(100)
    cluster.resume(COORDINATOR)
    cluster.run(1000)


def died(id: int, incarnation: int) -> Event:
    return MessageReceived(SUPERVISOR, 1, bus.Died(id, incarnation))


def test_replies_know_the_ended_processes_that_were_reported_before_them() -> None:
    incarnations = {1: 4, 2: 5}
    assert known_dead_incarnations(incarnations, []) == incarnations
    assert known_dead_incarnations(incarnations, [died(1, 7), died(2, 3), died(3, 6), Timer()]) == {
        1: 7,
        2: 5,
        3: 6,
    }
    assert known_dead_incarnations(incarnations, [Timer(), died(1, 7)]) == incarnations


def test_a_restarted_controller_with_a_lower_committed_offset_changes_nothing() -> None:
    cluster, _, _, _ = led()
    controller_checker = ControllerChecker()
    checks = TurnChecks(cluster, controller_checker)
    core = cluster.processes[COORDINATOR].controller
    checks.check_controller(core, [], {}, {}, {})
    durable = dict(controller_checker.durable)
    assert durable
    log = SimpleNamespace(committed_offset=core.log.committed_offset - 1, image=ClusterImage())
    younger = SimpleNamespace(image=core.image, incarnation=core.incarnation + 1, log=log)
    checks.check_controller(younger, [], {}, {}, {})
    assert controller_checker.durable == durable


def test_a_reply_that_waits_for_an_earlier_one_may_have_older_metadata() -> None:
    cluster, _, _, leader = led()
    checks = TurnChecks(cluster, ControllerChecker())
    other = next(cluster.processes[id] for id in cluster.broker_ids if id != leader.id)
    core = other.broker
    partition = m.MetadataResponsePartition(partition_index=0, leader_id=leader.id)
    response = m.MetadataResponse(
        topics=[m.MetadataResponseTopic("orders", partitions=[partition])]
    )
    connection = core.context.connections.get_or_create(ASKED[0])
    for correlation_id, parts in ((ASKED[1] - 1, None), (ASKED[1], [b"answer"])):
        header = RequestHeader(m.MetadataRequest.KEY, 12, correlation_id, "client")
        connection.calls.append(
            Call(core.context.connections, connection, header, memoryview(b""), parts)
        )
    checks.check_broker(other, core, [])
    core.context.peers._dead[leader.id] = leader.incarnation
    checks.check_broker(other, core, [died(leader.id, leader.incarnation)])
    checks.check_response(other.id, m.MetadataRequest(), response, ASKED)
    with pytest.raises(InvariantViolated, match="known to have exited"):
        checks.check_response(other.id, m.MetadataRequest(), response, (ASKED[0], ASKED[1] + 1))


def test_create_topics_need_not_wait_for_a_broker_without_metadata() -> None:
    cluster, _, _, leader = led()
    checks = TurnChecks(cluster, ControllerChecker())
    checks._controller_checker.track_topics_and_brokers(
        {"new": None}, frozenset(cluster.broker_ids), cluster.now_ms
    )
    response = ct.CreateTopicsResponse(topics=[ct.CreatableTopicResult(name="new")])
    for id in cluster.broker_ids:
        with pytest.raises(InvariantViolated, match="responds when all have applied it"):
            checks.check_response(leader.id, ct.CreateTopicsRequest(), response, ASKED)
        core = cluster.processes[id].broker
        core.state.has_image = False
    checks.check_response(leader.id, ct.CreateTopicsRequest(), response, ASKED)


def test_a_fetch_may_be_empty_when_the_high_watermark_lies_inside_a_compacted_batch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, _, client, leader = led()
    client.run_task(
        SimProducer(
            client, ORDERS, values=[b"%d" % n for n in range(6)], records_max=1
        ).produce_loop()
    )
    cluster.run_until(lambda: not client.running, 1000, "six records are written")
    checks = TurnChecks(cluster, ControllerChecker())
    request = f.FetchRequest(
        topics=[
            f.FetchTopic(topic="orders", partitions=[f.FetchPartition(partition=0, fetch_offset=0)])
        ]
    )
    part = f.PartitionData(partition_index=0, high_watermark=3, records=b"")
    topics = [f.FetchableTopicResponse(topic="orders", partitions=[part])]
    nothing = f.FetchResponse(responses=topics)
    with pytest.raises(InvariantViolated, match="at least one whole batch"):
        checks.check_response(leader.id, request, nothing, ASKED)
    joined = empty_batch(0, 4, 0, 0)
    monkeypatch.setattr(
        "kcluster.sim.state_checks.turn_checks.peek_batches",
        lambda log, start, max_bytes, end: joined,
    )
    checks.check_response(leader.id, request, nothing, ASKED)
    part.high_watermark = 5
    with pytest.raises(InvariantViolated, match="at least one whole batch"):
        checks.check_response(leader.id, request, nothing, ASKED)


def test_a_broker_is_checked_by_its_first_registration() -> None:
    def register(incarnation: int, *logs: bus.LogEnd) -> MessageReceived:
        message = bus.Register(
            broker_id=2,
            incarnation=incarnation,
            host="h",
            port=1,
            endpoint="ipc://x",
            restart="crash",
            logs=list(logs),
        )
        return MessageReceived(2, incarnation, message)

    log = bus.LogEnd(b"t" * 16, 0, 1, 5)
    older = register(7)
    first = register(8, log)
    again = register(8)
    assert first_registrations([older, first, again]) == {2: first.message}


@pytest.mark.parametrize("is_asked", [True, False])
def test_a_log_start_is_checked_when_it_moves_in_the_turn_in_which_the_log_goes_offline(
    is_asked: bool,
) -> None:
    cluster, observer, client, leader = led()
    client.run_task(SimProducer(client, ORDERS, limit=3).produce_loop())
    cluster.run_until(lambda: not client.running, 1000, "three records are committed")
    if is_asked:
        observer.deletions.allow_delete_records(ORDERS, -1)
    replica = leader.core.replicas[ORDERS]
    end = replica.log.high_watermark
    leader.disk.fail_kind["replace"] = errno.EIO
    client.run_task(delete_records(client, leader.id, ORDERS, -1))
    if is_asked:
        cluster.run_until(lambda: replica.offline, 1000, "the log is offline")
        assert observer.deletions.log_start_offset(observer.topic_id(ORDERS), 0) == end > 0
    else:
        with pytest.raises(InvariantViolated, match="only retention or a request deletes records"):
            cluster.run_until(lambda: replica.offline, 1000, "the log is offline")


def test_records_are_committed_in_the_turn_in_which_their_leader_fails() -> None:
    cluster, observer, client, leader = led()
    replica = leader.core.replicas[ORDERS]
    settle = leader.core.after_writes

    def settle_and_fail(turn: Any) -> None:
        settle(turn)
        if replica.log.high_watermark and not replica.offline:
            leader.core.parts.roles.take_offline(replica, turn, "errno 5")

    leader.core.after_writes = settle_and_fail
    client.run_task(SimProducer(client, ORDERS, limit=1).produce_loop())
    cluster.run_until(lambda: not client.running, 10_000, "the record is answered")
    cluster.run(1_000)
    assert replica.offline
    assert (
        observer.invariant_checker.get_or_add_partition(
            bytes(replica.topic_id), ORDERS
        ).committed_end
        == 1
    )


def test_a_sync_from_before_a_truncation_covers_the_bytes_that_remain() -> None:
    """Seed 166: such a sync has stored more bytes than the file has."""
    cluster, _, client, leader = led(**{"flush.messages": "1"})
    sends(client)
    log = leader.core.replicas[ORDERS].log
    cluster.run_until(lambda: log.flushed_end == 1, 1000, "the record is synced")
    checks = TurnChecks(cluster, ControllerChecker())
    path = log.chain.active.path
    file = leader.disk.files[path]
    synced = [SyncCompleted(path=path, token=0, errno=0)]
    file.sync(bytes(file.data) + b"truncated")
    checks.check_broker(leader, leader.core, synced)
    for content in (file.data[:-1], bytes(len(file.data))):
        file.sync(bytes(content))
        with pytest.raises(InvariantViolated, match="a sync covers what was written"):
            checks.check_broker(leader, leader.core, synced)


def test_a_synced_file_must_not_be_shorter_than_its_log_says() -> None:
    cluster, _, client, leader = led(**{"flush.messages": "1"})
    sends(client)
    log = leader.core.replicas[ORDERS].log
    cluster.run_until(lambda: log.flushed_end == 1, 1000, "the record is synced")
    checks = TurnChecks(cluster, ControllerChecker())
    path = log.chain.active.path
    leader.disk.write_durably(path, bytes(leader.disk.files[path].data[:-1]))
    with pytest.raises(InvariantViolated, match="a sync covers what was written"):
        checks.check_broker(leader, leader.core, [SyncCompleted(path=path, token=0, errno=0)])


def test_a_leader_may_write_and_commit_a_record_in_the_turn_in_which_its_log_fails() -> None:
    """Seed 759: the leader's log was shorter when it was last observed."""
    cluster, observer, client, _ = led()
    tp = TopicPartition("alone", 0)
    client.run_task(create_topic(client, tp.topic, 1, 1, configs={}))
    cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
    leader = cluster.processes[observer._states[tp].leader]
    replica = leader.core.replicas[tp]

    def fail_after_commit(process: SimProcess, events: list[Event]) -> None:
        if replica.log.high_watermark:
            replica.offline = "a later write has failed"

    cluster.watchers.insert(0, fail_after_commit)
    client.run_task(SimProducer(client, tp, is_idempotent=False, limit=1).produce_loop())
    cluster.run_until(lambda: bool(replica.offline), 1000, "the log fails")
    assert observer.invariant_checker.find_partition(tp, replica.topic_id).committed_end == 1
