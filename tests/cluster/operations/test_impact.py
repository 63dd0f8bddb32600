"""The report of what a run has done to each topic, from made-up events and metadata."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kcluster.basics.clock import wait_until
from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.cluster.operations import impact
from kcluster.core import traces as t
from kcluster.core.ledger.rows import GroupName
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.errors import NotRunning
from kcluster.observe.impact_texts import describe_impact
from kcluster.processes.datadir import journal_follower
from kcluster.processes.datadir.journal import Journal, read_events
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.run_texts import compose_report
from kcluster.tools.chaos.reports.verdict import judge
from kcluster.wire.bus.losses import NO_LEDGER, LedgerReport
from tests.support.observe.descriptions import described, image_of
from tests.support.observe.fake_journal import NOON_MS, FakeJournal
from tests.support.observe.fake_ledger import FakeLedger, acknowledge, id_of

RETRIES = "these times do not include the retries of clients"
NOTHING = "no topic had more than an ordinary failover"


class Run:
    """A cluster of three brokers. Its methods change the metadata, and write the events."""

    def __init__(self, directory, monkeypatch) -> None:
        self.now_ms = 0
        self.image = image_of(1, 2, 3)
        self.journal = FakeJournal()
        self.description = replace(described(1, 2, 3), directory=str(directory))
        self.ledger = FakeLedger(directory)
        self.connections = Mock()
        self.connections.control.describe = lambda: self.description
        self.connections.control.find_losses = self.ledger.report
        self.resources = ExitStack()
        self.resources.callback(self.ledger.close)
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
        self.image.replay(replace(before, leader=leader, isr=isr))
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
        self.resources.callback(self._watch.close)

    def write_journal(self) -> None:
        journal = Journal(self._logs, first_id=1)
        journal.append([event for event in self.journal.events if event.seq >= journal.next_seq])
        journal.close()

    def write_journal_with_rotations(self) -> None:
        """Write each event to a file of its own, and let the watch see that file."""
        follower = self._watch._journal

        def has_seen_last_file() -> bool:
            files = list(follower._files)
            return bool(files) and files[-1].is_same_as(follower._paths[-1].stat())

        with closing(Journal(self._logs, first_id=1, file_bytes=1)) as journal:
            for event in self.journal.events:
                journal.append([event])
                assert wait_until(has_seen_last_file, 10, 0.001)

    def end(self, at=10_000, max_outage_ms=None) -> list[str]:
        self.write_journal()
        self.now_ms = at
        self.impact = self._watch.examine(["load"], max_outage_ms)
        return [line.text for line in describe_impact(self.impact)]

    @property
    def verdict(self) -> str:
        return judge(RunReport(other_topics=self.impact)).name

    @property
    def details(self) -> list[str]:
        """The lines below the table of the report."""
        return [line.text for line in compose_report(RunReport(other_topics=self.impact)).details]


@pytest.fixture
def run(tmp_path, monkeypatch) -> Iterator[Run]:
    run = Run(tmp_path, monkeypatch)
    with run.resources:
        yield run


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
    assert run.end() == []
    assert run.details == [NOTHING if cause == "died" else f"{NOTHING}, of up to 3.0 s"]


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
    assert [line.text for line in describe_impact(run.impact, is_wide=True)] == [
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


@pytest.mark.parametrize(
    ("max_outage_ms", "verdict"), [(None, "ok"), (1_000, "ok"), (999, "outage")]
)
def test_an_outage_fails_only_beyond_the_limit(run, max_outage_ms, verdict) -> None:
    run.create("orders", [1])
    run.begin()
    lose_only_replica(run, "orders", 1_000, 2_000)
    run.end(max_outage_ms=max_outage_ms)
    assert run.verdict == verdict


@pytest.mark.parametrize("topic", ["orders", "load"])
@pytest.mark.parametrize(("max_outage_ms", "verdict"), [(3_000, "ok"), (2_999, "outage")])
def test_the_limit_applies_to_an_ordinary_failover_and_to_the_own_topic(
    run, topic, max_outage_ms, verdict
) -> None:
    run.create(topic, [1, 2, 3])
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(4_000, topic, 2, [2, 3], "session expired")
    run.end(max_outage_ms=max_outage_ms)
    [line, *_] = run.details
    assert run.verdict == verdict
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
    assert line.startswith("it is unknown whether topics had outages")


def test_an_injected_fault_limits_the_claim(run) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.faulty(1_000, 1, "1-2")
    [line] = run.end()
    assert line.startswith("only leaders and ISRs were examined")
    assert run.details == [NOTHING, line]


def test_a_thousand_different_outages_make_a_short_report(run) -> None:
    run.create("wide", *[[1]] * 1_000)
    run.begin()
    for index in range(1_000):
        lose_only_replica(run, "wide", 1_000, 2_000 + 20 * index, index)
    lines = run.end(30_000)
    assert len(run.impact.outages) == 1_000
    assert lines[0].startswith("1,000 partitions of wide took no writes for up to 21.0 s")
    assert lines[1:] == [RETRIES]
    wide = " ".join(line.text for line in describe_impact(run.impact, is_wide=True))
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
        assert run.end() == []


def test_each_topic_has_its_longest_ordinary_failover(run) -> None:
    run.create("orders", [1, 2, 3], [1, 3, 2])
    run.create("load", [1, 2, 3])
    run.create("spared", [2, 3])
    run.begin()
    run.journal.killed(1_000, 1)
    run.decide(1_010, "orders", 2, [2, 3], "died")
    run.decide(1_020, "orders", 3, [3, 2], "died", index=1)
    run.decide(1_030, "load", 2, [2, 3], "died")
    run.end()
    assert run.impact.failover_ms == {"orders": 20, "load": 30}
    assert run.impact.longest_failover_ms == 20, "the own topic does not count"


def test_only_topics_of_the_user_that_were_struck_during_the_run_are_listed(run) -> None:
    run.description = replace(run.description, struck_topics={"before": 1, "again": 2})
    run.begin()
    numbers = {"before": 1, "again": 3, "new": 4, "load": 5, OFFSETS_TOPIC: 6}
    run.description = replace(run.description, struck_topics=numbers)
    run.end()
    assert (run.impact.struck_topics, run.verdict) == (["again", "new"], "ok")
    run.end(max_outage_ms=1_000)
    assert run.verdict == "incomplete"


def test_outages_are_known_although_the_journal_has_deleted_their_events(
    run, tmp_path, monkeypatch
) -> None:
    monkeypatch.setattr(journal_follower, "POLL_S", 0.001)
    run.create("orders", [1])
    run.begin()
    for begin in (1_000, 3_000, 5_000):
        lose_only_replica(run, "orders", begin, begin + 1_000)
    run.write_journal_with_rotations()
    assert len(list(read_events(tmp_path / "logs"))) < len(run.journal.events)
    run.end(max_outage_ms=1_000)
    assert [outage.duration_ms for outage in run.impact.outages] == [1_000] * 3
    assert (run.impact.unknown, run.verdict) == ("", "ok")


# --- losses -------------------------------------------------------------------------------


def lose_power(run: Run, topic: str, leader_end: int, partition: int = 0) -> None:
    """Let the leader acknowledge 100 records, and lead again with those that it has kept."""
    acknowledge(run.ledger.lead(1, 0, topic=topic, partition=partition), range(100))
    run.ledger.kill(1, loses_power=True)
    run.ledger.start(1)
    kept = range(leader_end)
    run.ledger.lead(1, 2, found=kept, parent=0, source="lossy", topic=topic, partition=partition)


def test_only_records_that_were_acknowledged_during_the_run_are_counted(run) -> None:
    orders = run.ledger.lead(1, 0)
    acknowledge(orders, range(10))
    acknowledge(run.ledger.lead(1, 0, topic="idle"), range(10))
    run.begin()
    acknowledge(orders, range(10, 35))
    acknowledge(run.ledger.lead(2, 0, partition=1), range(5))
    acknowledge(run.ledger.lead(2, 0, topic="load"), range(100))
    run.end()
    assert run.impact.acknowledged == {"orders": 30}


def test_the_outages_of_a_deleted_topic_are_unknown(run) -> None:
    run.begin()
    acknowledge(run.ledger.lead(1, 0), range(10))
    run.ledger.delete("orders")
    for topic in ("orders", "unused"):
        run.journal.coordinator(1_000, t.TopicDeleted(topic))
    run.end()
    assert (run.impact.acknowledged, run.impact.deleted_topics) == ({"orders": 10}, ["orders"])
    assert run.verdict == "ok"
    run.end(max_outage_ms=1_000)
    assert run.verdict == "incomplete"


def test_losses_come_first_and_a_certain_one_before_a_possible_one(run) -> None:
    run.create("orders", [1], [1])
    run.begin()
    run.ledger.lead(1, 5, source="lossy")
    lose_power(run, "orders", 50, partition=1)
    lose_only_replica(run, "orders", 1_000, 2_000)
    lines = run.end()
    assert lines[0] == (
        "orders lost 50 acknowledged records (orders-1, offsets 50 to 99): the replicas that were"
        " in sync lost their power; flush.messages=1 would have prevented this"
    )
    assert [line.partition(":")[0] for line in lines[1:3]] == [
        "orders-0 may have lost acknowledged records",
        "orders-0 had no leader for 1.0 s",
    ]
    assert run.verdict == "lost"


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize(
    ("topic", "leader_end", "records", "verdict"),
    [
        ("orders", 100, [], "ok"),
        ("orders", 70, [30], "lost"),
        ("kcluster-orders", 70, [30], "lost"),
        ("kcluster-chaos", 70, [30], "ok"),
    ],
)
def test_only_a_loss_of_the_user_fails_a_run(run, topic, leader_end, records, verdict, is_deleted):
    run.begin()
    lose_power(run, topic, leader_end)
    if is_deleted:
        run.ledger.delete(topic)
    run.end()
    assert ([loss.records for loss in run.impact.losses], run.verdict) == (records, verdict)


@pytest.mark.parametrize(("leader_end", "offsets"), [(70, []), (50, [(50, 69)])])
def test_a_loss_from_before_the_run_is_none_of_the_run(run, leader_end, offsets) -> None:
    run.ledger.lead(2, 3, source="lossy", topic="doubtful")
    lose_power(run, "orders", 70)
    run.begin()
    run.ledger.kill(1, loses_power=True)
    run.ledger.lead(2, 3, found=range(leader_end), parent=0, source="lossy")
    run.end()
    assert [(loss.first_offset, loss.last_offset) for loss in run.impact.losses] == offsets
    assert run.verdict == ("lost" if offsets else "ok")


def test_a_loss_is_certain_although_events_are_missing(run) -> None:
    run.create("orders", [1, 2, 3])
    run.begin()
    run.journal.missing(1)
    run.journal.killed(1_000, 1)
    acknowledge(run.ledger.lead(1, 0), range(10), acks=1)
    run.ledger.lead(2, 1)
    assert run.end()[0].endswith("had not copied; acks=all would have prevented this")
    assert (run.verdict, run.impact.unknown) == ("lost", impact.MISSING_EVENTS)


def test_lost_commits_name_their_groups_and_fail_no_run(run) -> None:
    run.begin()
    run.ledger.writers[1].add_notes([GroupName(id_of(OFFSETS_TOPIC), 0, "billing")])
    lose_power(run, OFFSETS_TOPIC, 30)
    run.end()
    [line] = describe_impact(run.impact)
    assert line.text.startswith("group billing may have lost commits, because __consumer_offsets")
    assert (line.mark, run.verdict) == ("warning", "ok")


@pytest.mark.parametrize(("comes_back", "waited_ms"), [(False, 0), (True, 10_000)])
def test_records_without_a_running_leader_are_not_checked(run, comes_back, waited_ms) -> None:
    run.create("orders", [1])
    run.begin()
    acknowledge(run.ledger.lead(1, 0), range(10))
    run.ledger.kill(1)
    processes = [
        replace(info, comes_back=comes_back and info.state.id != 3)
        for info in run.description.processes
    ]
    run.description = replace(run.description, processes=processes)
    assert run.end(at=0) == ["not checked for lost records, because no leader runs: orders-0"]
    assert (run.verdict, run.now_ms) == ("incomplete", waited_ms)


@pytest.mark.parametrize(("has_run", "verdict"), [(False, "ok"), (True, "incomplete")])
def test_a_partition_that_was_down_during_the_whole_run_needs_no_check(run, has_run, verdict):
    def describe_stopped(incarnation: int) -> None:
        stopped = {"state": "stopped", "pid": 0, "incarnation": incarnation}
        processes = [
            replace(info, state=replace(info.state, **stopped)) if info.state.id == 1 else info
            for info in run.description.processes
        ]
        run.description = replace(run.description, processes=processes)

    run.create("orders", [1])
    acknowledge(run.ledger.lead(1, 0), range(10))
    run.ledger.kill(1)
    describe_stopped(incarnation=1)
    run.begin()
    describe_stopped(incarnation=2 if has_run else 1)
    run.end()
    assert run.verdict == verdict


@pytest.mark.parametrize("cause", ["restore", "deleted ledger", "earlier release", "no supervisor"])
def test_unknown_losses_make_a_run_incomplete(run, cause: str) -> None:
    control = run.connections.control
    if cause == "earlier release":
        control.find_losses = lambda: LedgerReport(begun_ns=0, unknown=NO_LEDGER)
    run.begin()
    if cause == "restore":
        run.ledger.begin()
    elif cause == "deleted ledger":
        run.ledger.monitor.path_of(2).unlink()
    elif cause == "no supervisor":
        control.find_losses = Mock(side_effect=NotRunning("it has exited", "", ""))
    [line] = run.end()
    assert line.startswith("it is unknown whether acknowledged records are lost, because")
    assert (run.verdict, run.impact.are_losses_known) == ("incomplete", False)
    assert run.impact.acknowledged is None
