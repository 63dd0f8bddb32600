"""The report of what a run has done to each topic, from made-up events and metadata."""

from __future__ import annotations

from unittest.mock import Mock

import msgspec
import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.cluster.operations import impact
from kcluster.core import traces as t
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.errors import NotRunning
from kcluster.observe.impact_texts import describe_impact
from kcluster.processes.datadir.journal import Journal
from tests.support.observe.descriptions import described, image_of
from tests.support.observe.fake_journal import NOON_MS, FakeJournal

RETRIES = "these times do not include the retries of clients"
NOTHING = "no other topic had more than an ordinary failover"


class Run:
    """A cluster of three brokers. Its methods change the metadata, and write the events."""

    def __init__(self, directory, monkeypatch) -> None:
        self.now_ms = 0
        self.image = image_of(1, 2, 3)
        self.journal = FakeJournal()
        self.description = msgspec.structs.replace(
            described(1, 2, 3), directory=str(directory), possible_losses={}
        )
        self.connections = Mock()
        self.connections.control.describe = lambda: self.description
        self._logs = directory / "logs"
        self._logs.mkdir()
        clock = Mock(
            monotonic_ns=lambda: (1_000_000 + self.now_ms) * 10**6,
            monotonic=lambda: self.now_ms / 1000,
            wall_ms=lambda: NOON_MS + self.now_ms,
            sleep=lambda seconds: setattr(self, "now_ms", self.now_ms + int(seconds * 1000)),
        )
        monkeypatch.setattr(impact, "clock", clock)
        monkeypatch.setattr(impact, "request_metadata_image", lambda *_: self._copy_image())

    def _copy_image(self):
        image = type(self.image)()
        for record in self.image.records():
            image.replay(record)
        return image

    def create(self, topic, *assignments, min_isr=1, topic_id=b"") -> None:
        topic_id = (topic_id or topic.encode()).ljust(16)[-16:]
        self.image.replay(r.TopicCreated(topic, topic_id))
        self.image.replay(
            r.ConfigChanged(TOPIC_RESOURCE, topic, "min.insync.replicas", str(min_isr))
        )
        for index, replicas in enumerate(assignments):
            self.image.replay(
                r.PartitionChanged(
                    topic_id=topic_id,
                    partition=index,
                    replicas=replicas,
                    isr=replicas,
                    leader=replicas[0],
                    leader_epoch=0,
                    partition_epoch=0,
                )
            )

    def decide(self, at, topic, leader, isr, cause="", *, index=0, source="isr") -> None:
        before = self.image.topics[topic].partitions[index]
        self.image.replay(msgspec.structs.replace(before, leader=leader, isr=isr))
        if set(before.isr) - set(isr):
            self.journal.coordinator(at, t.IsrShrunk(topic, index, before.isr, isr, cause))
        elif isr != before.isr:
            self.journal.coordinator(at, t.IsrExpanded(topic, index, before.isr, isr))
        if leader != before.leader:
            self.journal.coordinator(
                at, t.Elected(topic, index, before.leader, leader, 1, source, cause)
            )

    def begin(self) -> None:
        self._watch = impact.ImpactWatch(self.connections)

    def write_journal(self) -> None:
        journal = Journal(self._logs, first_id=1)
        journal.append([event for event in self.journal.events if event.seq >= journal.next_seq])
        journal.close()

    def end(self, at=10_000, max_outage_ms=None, acks_one=()) -> list[str]:
        self.write_journal()
        self.now_ms = at
        self.impact = self._watch.examine(["load"], max_outage_ms, acks_one)
        return [line.text for line in describe_impact(self.impact, has_own_topic=True)]


@pytest.fixture
def run(tmp_path, monkeypatch) -> Run:
    return Run(tmp_path, monkeypatch)


def lose_only_replica(run: Run, topic: str, begin: int, end: int, index: int = 0) -> None:
    run.decide(begin, topic, -1, [], "died", index=index)
    run.decide(end, topic, 1, [1], index=index, source="elr")


@pytest.mark.parametrize(("cause", "fenced_at"), [("died", 1_010), ("session expired", 4_000)])
def test_an_ordinary_failover_and_the_own_topic_are_left_out(run, cause, fenced_at) -> None:
    run.create("orders", [1, 2, 3], [2, 1, 3], min_isr=2)
    run.create("load", [1])
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(fenced_at, "orders", 2, [2, 3], cause)
    run.decide(fenced_at, "orders", 2, [2, 3], cause, index=1)
    run.decide(fenced_at, "load", -1, [], cause)
    assert run.end() == [NOTHING if cause == "died" else f"{NOTHING}, of up to 3.0 s"]


def test_outages_count_from_the_kill_and_the_longest_comes_first(run) -> None:
    run.create("orders", [1])
    run.create("payments", [2, 1], [1, 2], min_isr=2)
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(4_000, "orders", -1, [], "session expired")
    for index in (0, 1):
        run.decide(4_000, "payments", 2, [2], "session expired", index=index)
    run.journal.ready(7_000, 1)
    run.decide(7_000, "orders", 1, [1], source="elr")
    for index in (0, 1):
        run.decide(7_600, "payments", 2, [1, 2], index=index)
    why = "2 replicas, and min.insync.replicas is 2; a replication factor of 3 would have shortened"
    refused = f"then refused writes with acks=all for 3.6 s: {why} this to 3.0 s"
    assert (
        run.end()[0]
        == f"payments-0 and payments-1 took no writes for up to 6.6 s: {why} this to 3.0 s"
    )
    assert [
        line.text for line in describe_impact(run.impact, has_own_topic=True, is_wide=True)
    ] == [
        f"payments-0 waited for a dead member of the ISR for 3.0 s, {refused}",
        f"payments-1 had no leader for 3.0 s, {refused}",
        "orders-0 had no leader for 6.0 s: only 1 replica; a replication factor of 2 would have"
        " shortened this to 3.0 s",
        RETRIES,
    ]


def test_a_kill_without_the_coordinator_needs_no_event_of_a_partition(run) -> None:
    run.create("orders", [1, 2, 3], [2, 3])
    run.begin()
    run.journal.killed(500, COORDINATOR)
    run.journal.killed(1_000, 1)
    assert run.end() == [
        "orders-0 had no leader for 9.0 s (not over yet): the coordinator was down, so no leader or"
        " ISR could change",
        RETRIES,
    ]


def test_a_failover_that_has_waited_for_the_coordinator_is_not_ordinary(run) -> None:
    run.create("orders", [2, 1, 3])
    run.begin()
    run.journal.killed(1_000, COORDINATOR)
    run.journal.killed(1_000, 1)
    run.journal.ready(3_000, COORDINATOR)
    run.decide(3_010, "orders", 2, [2, 3], "died")
    assert run.end()[0].startswith("orders-0 waited for a dead member of the ISR for 2.0 s: the co")


def test_an_outage_from_before_the_run_and_repeated_ones_say_so(run) -> None:
    run.create("old", [2, 3], min_isr=2)
    run.decide(-5, "old", 2, [2], "lag")
    run.journal = FakeJournal()
    run.create("orders", [1])
    run.begin()
    for begin, end in ((1_000, 2_000), (3_000, 5_000)):
        lose_only_replica(run, "orders", begin, end)
    old, orders, _ = run.end()
    assert "acks=all for 10.0 s (began before this run, not over yet): 2 replicas" in old
    assert orders.startswith("orders-0 had no leader for 2.0 s (the longest of 2 outages)")


def test_a_topic_counts_from_its_last_creation(run) -> None:
    run.create("orders", [1])
    run.begin()
    lose_only_replica(run, "orders", 100, 900)
    run.image.replay(r.TopicDeleted(b"orders".ljust(16)))
    run.journal.coordinator(1_000, t.TopicDeleted("orders"))
    run.create("orders", [1], topic_id=b"second")
    run.journal.coordinator(2_000, t.TopicCreated("orders", 1, 1))
    lose_only_replica(run, "orders", 3_000, 5_000)
    assert run.end()[1:] == [f"{RETRIES}; deleted topics were examined only for certain losses"]
    assert [(o.began_ms - NOON_MS, o.duration_ms) for o in run.impact.outages] == [(3_000, 2_000)]


def announce_losses(run: Run) -> None:
    run.description.possible_losses.update(run.journal.recorder.describe_losses()[0])


def test_losses_come_first_and_a_certain_one_before_a_possible_one(run) -> None:
    run.create("orders", [1, 2], [1, 2])
    for index in (0, 1):
        run.decide(-5, "orders", 1, [1], "lag", index=index)
    run.journal = FakeJournal()
    run.begin()
    run.journal.killed(1_000, 1)
    for index in (0, 1):
        run.decide(1_005, "orders", -1, [], "died", index=index)
        run.decide(2_000, "orders", 2, [2], index=index, source="unclean")
        run.journal.by(2_005, 2, t.BecameLeader("orders", index, 1, 40))
    run.journal.by(3_000, 1, t.BecameFollower("orders", 1, 1, 2, 50, 100))
    announce_losses(run)
    assert [line.partition(":")[0] for line in run.end()[:3]] == [
        "orders lost 50 acknowledged records (orders-1, offsets 50 to 99)",
        "orders-0 may have lost acknowledged records",
        "orders-0 and orders-1 had no leader for 1.0 s",
    ]
    assert run.impact.verdict == "lost"


@pytest.mark.parametrize(
    ("topic", "leader_end", "records", "verdict"),
    [
        ("orders", 100, [], "ok"),
        ("orders", 70, [30], "lost"),
        ("kcluster-orders", 70, [30], "lost"),
        ("kcluster-chaos", 70, [30], "ok"),
    ],
)
def test_a_record_is_lost_only_if_all_replicas_had_it(run, topic, leader_end, records, verdict):
    run.create(topic, [1, 2])
    run.begin()
    for id, end in ((1, 100), (2, 105)):
        run.journal.lost_power(1_000, id)
        run.journal.read_log(1_020, id, (topic, 0), range(end))
    run.decide(1_005, topic, 2, [2], "died")
    run.decide(1_006, topic, -1, [], "died")
    run.journal.by(2_001, 2, t.BecameLeader(topic, 0, 1, leader_end))  # It arrives first.
    run.decide(2_000, topic, 2, [2], source="lossy")
    run.end()
    assert ([loss.records for loss in run.impact.losses], run.impact.verdict) == (records, verdict)


@pytest.mark.parametrize(("leader_end", "verdict"), [(100, "ok"), (70, "lost")])
def test_a_loss_still_counts_after_its_topic_was_deleted(run, leader_end, verdict) -> None:
    run.create("orders", [1])
    run.begin()
    run.journal.lost_power(1_000, 1)
    run.journal.read_log(1_020, 1, ("orders", 0), range(100))
    run.decide(1_005, "orders", -1, [], "died")
    run.decide(2_000, "orders", 1, [1], source="lossy")
    run.journal.by(2_001, 1, t.BecameLeader("orders", 0, 1, leader_end))
    run.image.replay(r.TopicDeleted(b"orders".ljust(16)))
    run.journal.coordinator(3_000, t.TopicDeleted("orders"))
    run.end()
    assert run.impact.verdict == verdict
    assert sum(loss.records for loss in run.impact.losses) == 100 - leader_end


@pytest.mark.parametrize(
    ("max_outage_ms", "verdict"), [(None, "ok"), (1_000, "ok"), (999, "outage")]
)
def test_an_outage_fails_only_beyond_the_limit(run, max_outage_ms, verdict) -> None:
    run.create("orders", [1])
    run.begin()
    lose_only_replica(run, "orders", 1_000, 2_000)
    run.end()
    assert msgspec.structs.replace(run.impact, max_outage_ms=max_outage_ms).verdict == verdict


@pytest.mark.parametrize("topic", ["orders", "load"])
@pytest.mark.parametrize(("max_outage_ms", "verdict"), [(3_000, "ok"), (2_999, "outage")])
def test_the_limit_applies_to_an_ordinary_failover_and_to_the_own_topic(
    run, topic, max_outage_ms, verdict
) -> None:
    run.create(topic, [1, 2, 3])
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(4_000, topic, 2, [2, 3], "session expired")
    [line, *_] = run.end(max_outage_ms=max_outage_ms)
    assert run.impact.verdict == verdict
    assert line.startswith(f"{topic}-0 had no leader for 3.0 s") == (verdict == "outage")


def test_groups_and_transactions_come_before_the_topics(run) -> None:
    run.create("orders", [1])
    run.create("__consumer_offsets", [1], [2])
    run.create("__transaction_state", [1])
    run.begin()
    for topic, end in (
        ("orders", 5_000),
        ("__consumer_offsets", 3_000),
        ("__transaction_state", 2_000),
    ):
        lose_only_replica(run, topic, 1_000, end)
    assert [line.partition(":")[0] for line in run.end()[:3]] == [
        "some groups could not commit for 2.0 s",
        "transactions could not end for 1.0 s",
        "orders-0 had no leader for 4.0 s",
    ]


def test_no_setting_is_suggested_that_would_save_next_to_nothing(run) -> None:
    run.create("orders", [1])
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(4_000, "orders", -1, [], "session expired")
    run.journal.ready(4_100, 1)
    run.decide(4_100, "orders", 1, [1], source="elr")
    assert run.end()[0].endswith(
        "only 1 replica; 3.0 s of it passed until the fencing (broker.session.timeout.ms)"
    )


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_power_loss_may_have_cost_records_before_the_broker_is_back(run, is_damaged) -> None:
    run.create("orders", [1], [1, 2])
    run.begin()
    run.journal.lost_power(1_000, 1)
    for index in (0, 1):
        run.journal.read_log(1_005, 1, ("orders", index), range(9), is_damaged=is_damaged)
    processes = described(2, 3).processes
    run.description = msgspec.structs.replace(run.description, processes=processes)
    run.end()
    expected = [(0, "flush.messages=1")] * is_damaged
    assert [(loss.partition, loss.prevention) for loss in run.impact.losses] == expected
    assert run.impact.verdict == ("incomplete" if is_damaged else "ok")


@pytest.mark.parametrize("missing", ["in the journal", "before the journal", "the supervisor"])
def test_the_result_is_unknown_without_all_events(run, missing) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.killed(1_000, 1)
    if missing == "in the journal":
        run.journal.missing(1)
    run.decide(1_010, "orders", 2, [2, 3], "died")
    if missing == "before the journal":
        del run.journal.events[-1]
    if missing == "the supervisor":
        run.connections.control.describe = Mock(side_effect=NotRunning("it has exited", "", ""))
    [line] = run.end()
    assert line.startswith("it is unknown whether other topics had outages")


def test_an_injected_fault_limits_the_claim(run) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.faulty(1_000, 1, "1-2")
    [line] = run.end()
    assert line.startswith(f"{NOTHING}; only leaders and ISRs were examined")


def test_a_thousand_different_outages_make_a_short_report(run) -> None:
    run.create("wide", *[[1]] * 1_000)
    run.begin()
    for index in range(1_000):
        lose_only_replica(run, "wide", 1_000, 2_000 + 20 * index, index)
    lines = run.end(30_000)
    assert len(run.impact.outages) == 1_000
    assert lines[0].startswith("1,000 partitions of wide took no writes for up to 21.0 s")
    assert lines[1:] == [RETRIES]
    wide = " ".join(
        line.text for line in describe_impact(run.impact, has_own_topic=True, is_wide=True)
    )
    assert wide.count("wide-") == 1_000


@pytest.mark.parametrize("is_coordinator_down", [True, False])
def test_a_resumed_leader_serves_only_when_it_is_confirmed(run, is_coordinator_down) -> None:
    run.create("orders", [1])
    run.begin()
    if is_coordinator_down:
        run.journal.killed(500, COORDINATOR)
        run.journal.paused(1_000, 1)
        run.journal.resumed(6_000, 1)
    run.journal.by(6_002, 1, t.BrokerUnconfirmed(1))
    if is_coordinator_down:
        assert run.end()[0].startswith("orders-0 had no leader for 9.0 s (not over yet)")
    else:
        run.journal.by(6_005, 1, t.BrokerConfirmed(1))
        assert run.end() == [NOTHING]


def elect_uncleanly(run: Run, at: int, old: int, new: int, log_end: int) -> None:
    run.journal.killed(at, old)
    run.decide(at + 5, "orders", -1, [], "died")
    run.journal.ready(at + 100, new)
    run.journal.coordinator(at + 100, t.IsrExpanded("orders", 0, [], [new]))
    run.journal.coordinator(at + 100, t.Elected("orders", 0, -1, new, at, "unclean"))
    run.image.replay(
        msgspec.structs.replace(run.image.topics["orders"].partitions[0], leader=new, isr=[new])
    )
    run.journal.by(at + 105, new, t.BecameLeader("orders", 0, at, log_end))


@pytest.fixture
def unclean(run) -> Run:
    """Broker 2 leads with 100 records, after broker 1, which alone was in sync."""
    run.create("orders", [1, 2])
    run.decide(-5, "orders", 1, [1], "lag")
    run.journal = FakeJournal()
    run.begin()
    elect_uncleanly(run, 1_000, old=1, new=2, log_end=100)
    return run


@pytest.mark.parametrize(("log_end", "verdict"), [(1_000, "lost"), (100, "ok"), (0, "incomplete")])
def test_only_the_first_return_of_the_old_leader_counts(unclean, log_end, verdict) -> None:
    unclean.journal.by(2_000, 1, t.BecameFollower("orders", 0, 1_000, 2, 0, log_end))
    unclean.journal.read_log(3_000, 1, ("orders", 0), range(100))
    unclean.journal.by(4_000, 1, t.BecameFollower("orders", 0, 1_001, 2, 0, 505))
    unclean.journal.by(4_001, 1, t.Truncated("orders", 0, 505, 50))
    announce_losses(unclean)
    unclean.end()
    assert unclean.impact.verdict == verdict


def test_a_second_unclean_election_can_bring_the_records_back(unclean) -> None:
    elect_uncleanly(unclean, 2_000, old=2, new=1, log_end=1_000)
    unclean.journal.by(3_000, 2, t.BecameFollower("orders", 0, 2_000, 1, 0, 100))
    announce_losses(unclean)
    unclean.end()
    assert (unclean.impact.losses, unclean.impact.verdict) == ([], "ok")


@pytest.mark.parametrize(("topic", "verdict"), [("orders", "incomplete"), ("payments", "ok")])
def test_a_truncation_is_a_possible_loss_only_with_acks_one(run, topic, verdict) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.by(1_000, 1, t.Truncated("orders", 0, 100, 70))
    [line] = run.end(acks_one=[topic])
    assert run.impact.verdict == verdict
    assert line.startswith("orders-0 may have lost acknowledged records") == (topic == "orders")


def test_a_truncation_before_the_run_is_no_loss_of_the_run(run) -> None:
    run.create("orders", [1, 2, 3])
    run.journal.by(-5, 1, t.Truncated("orders", 0, 100, 70))
    run.write_journal()
    run.begin()
    assert run.end(acks_one=["orders"]) == [NOTHING]


@pytest.mark.parametrize(
    ("victim", "next_end", "expected"), [(1, 70, ["orders-0"]), (1, 100, []), (3, 70, [])]
)
def test_a_power_loss_counts_with_acks_one_if_the_next_leader_has_less_than_the_old_one(
    run, victim, next_end, expected
) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.lost_power(1_000, victim)
    run.decide(1_005, "orders", 2, [id for id in (1, 2, 3) if id != victim], "died")
    run.journal.by(1_010, 2, t.BecameLeader("orders", 0, 1, next_end))
    run.journal.read_log(1_020, victim, ("orders", 0), range(100))
    run.decide(3_000, "orders", 2, [1, 2, 3])
    run.end(acks_one=["orders"])
    assert [str(loss.tp) for loss in run.impact.losses] == expected


@pytest.mark.parametrize(("acks_one", "verdict"), [(["orders"], "incomplete"), ([], "ok")])
def test_missing_events_could_hide_a_loss_with_acks_one(run, acks_one, verdict) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.by(1_000, 1, t.Truncated("orders", 0, 100, 70))
    run.journal.by(2_000, 1, t.BecameLeader("orders", 0, 2, 70))
    del run.journal.events[0]
    run.end(acks_one=acks_one)
    assert run.impact.verdict == verdict


@pytest.mark.parametrize(("victim", "verdict"), [(1, "incomplete"), (3, "ok")])
def test_a_former_leader_outside_the_isr_may_still_truncate_records(run, victim, verdict) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.killed(1_000, victim)
    isr = [id for id in (1, 2, 3) if id != victim]
    run.decide(1_005, "orders", isr[0], isr, "died")
    run.journal.ready(2_000, victim)
    run.end(at=2_000, acks_one=["orders"])
    assert run.impact.verdict == verdict
    assert run.now_ms == (12_000 if victim == 1 else 2_000)
