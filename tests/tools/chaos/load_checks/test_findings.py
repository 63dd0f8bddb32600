"""Each anomaly gets the cause that the journal has for it."""

from __future__ import annotations

from kcluster.core import traces as t
from kcluster.observe.process_causes import UNKNOWN
from kcluster.observe.timeline.timeline import Timeline
from kcluster.tools.chaos.load_checks import anomaly_causes
from kcluster.tools.chaos.load_checks.anomaly_causes import AnomalyFinding, ProducerGuarantees
from kcluster.tools.chaos.load_checks.check_result import AnomalyLocation, CheckResult
from tests.support.observe.fake_journal import NOON_MS, FakeJournal, clock

ONE = ProducerGuarantees(1, is_idempotent=False)
ALL = ProducerGuarantees(-1, is_idempotent=True)


class Case:
    """A load that began at noon, on a partition that broker 1 leads."""

    def __init__(self, producer: ProducerGuarantees = ONE) -> None:
        self.producer = producer
        self.journal = FakeJournal()
        self.result = CheckResult()
        self.journal.coordinator(-90, t.TopicCreated("orders", 2, 3))
        self.journal.by(-80, 1, t.BecameLeader("orders", 0, 0, 0, 0))

    def elect(
        self, at: float, before: int, leader: int, epoch: int, end: int, source: str = "isr"
    ) -> None:
        """`before` is killed, and `leader` takes over with a log that ends at `end`."""
        self.journal.killed(at - 10, before)
        self.journal.coordinator(
            at,
            t.BrokerFenced(before, "died"),
            t.Elected(
                topic="orders",
                partition=0,
                before=before,
                leader=leader,
                leader_epoch=epoch,
                source=source,
                cause="died",
            ),
        )
        self.journal.by(at + 5, leader, t.BecameLeader("orders", 0, epoch, end, end))

    def lose(self, offsets: range, at_ms: int, brokers: tuple[int, ...] = ()) -> None:
        for offset in offsets:
            self.result.add("lost-write", "", AnomalyLocation(0, offset, brokers, at_ms))

    def fault(self, subject: str, effect: str, begin_ms: int, end_ms: int | None) -> None:
        kind, target = subject.split()
        number = self.journal.recorder.next_seq
        if kind == "broker":
            self.journal.paused(begin_ms, int(target))
        else:
            self.journal.faulty(begin_ms, number, target, "FaultSet", kind, effect)
        if end_ms is not None and kind == "broker":
            self.journal.resumed(end_ms, int(target))
        elif end_ms is not None:
            self.journal.faulty(end_ms, number, target, "FaultHealed", kind, effect)

    def find(self) -> list[AnomalyFinding]:
        timeline = Timeline()
        timeline.apply(self.journal.events)
        return anomaly_causes.explain_anomalies(
            result=self.result,
            topic="orders",
            producer=self.producer,
            events=self.journal.events,
            begun_ms=NOON_MS,
            clock=clock,
            timeline=timeline,
        )

    def texts(self) -> list[str]:
        return [str(finding) for finding in self.find()]


def test_a_loss_is_explained_by_the_election_of_a_shorter_log() -> None:
    case = Case()
    case.elect(5_000, 1, 3, 1, 812)
    case.lose(range(812, 841), 4_500)
    assert case.texts() == [
        "orders-0, offsets 812 to 840 lost: broker 3 was elected (epoch 0 to 1) with a log that"
        " ended at offset 812; the producer used acks=1: broker 1 was fenced 7.0 ms after its"
        " process exited: SIGKILL by kill-broker"
    ]


def test_an_unclean_election_is_named() -> None:
    case = Case(ALL)
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=812, source="unclean")
    case.lose(range(812, 841), 4_500)
    [finding] = case.find()
    assert finding.causes[0] == "broker 3 was elected without being in sync (epoch 0 to 1)"


def test_what_readers_notice_of_an_unclean_election_has_the_same_cause() -> None:
    case = Case(ALL)
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=812, source="unclean")
    case.elect(at=9_000, before=3, leader=1, epoch=2, end=2_000, source="unclean")
    for offset in (500, 820, 2_000):
        case.result.add("nonmonotonic-poll", "", AnomalyLocation(0, offset))
    assert [(finding.first_offset, finding.causes[0]) for finding in case.find()] == [
        (500, UNKNOWN),
        (820, "broker 3 was elected without being in sync (epoch 0 to 1)"),
        (2_000, "broker 1 was elected without being in sync (epoch 1 to 2)"),
    ]


def test_records_at_the_same_offsets_are_told_apart_by_their_time() -> None:
    case = Case()
    case.elect(5_000, 1, 3, 1, 800)
    case.elect(9_000, 3, 2, 2, 805)
    case.lose(range(800, 830), 4_900)
    case.lose(range(805, 815), 8_900)
    assert [
        (finding.first_offset, finding.records, finding.causes[0][:36]) for finding in case.find()
    ] == [
        (800, 30, "broker 3 was elected (epoch 0 to 1) "),
        (805, 10, "broker 2 was elected (epoch 1 to 2) "),
    ]


def test_an_acknowledgement_may_be_read_after_the_election() -> None:
    case = Case()
    case.elect(5_000, 1, 3, 1, 800)
    case.lose(range(800, 810), 5_030)
    assert "epoch 0 to 1" in case.texts()[0]


def test_a_leader_that_did_not_know_of_its_successor_is_named() -> None:
    case = Case()
    case.journal.coordinator(
        5_000,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="preferred",
            cause="rebalance",
        ),
    )
    case.journal.by(5_005, 3, t.BecameLeader("orders", 0, 1, 800, 800))
    case.lose(range(800, 810), 4_900)
    case.lose(range(810, 900), 7_000)
    case.fault("link 1/2,3,coordinator", "drops all messages", 4_000, 9_000)
    [finding] = case.find()
    assert finding.causes == [
        "broker 3 was elected (epoch 0 to 1) with a log that ended at offset 800 (link"
        " 1/2,3,coordinator drops all messages); broker 1 still took records; the producer used"
        " acks=1",
        "moved automatically",
    ]


def test_a_cut_link_is_named_although_it_ended_before_the_last_acknowledgement() -> None:
    case = Case()
    case.journal.coordinator(
        5_000,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="preferred",
            cause="rebalance",
        ),
    )
    case.journal.by(5_005, 3, t.BecameLeader("orders", 0, 1, 800, 800))
    case.lose(range(800, 810), 4_900)
    case.lose(range(810, 900), 9_400)
    case.fault("link 1/2,3,coordinator", "drops all messages", 4_000, 9_000)
    [finding] = case.find()
    assert "(link 1/2,3,coordinator drops all messages)" in finding.causes[0]


def test_a_loss_names_the_faults_that_kept_the_records_from_the_new_leader() -> None:
    case = Case()
    case.elect(5_000, 1, 3, 1, 800)
    case.lose(range(800, 810), 4_500)
    case.fault("link 1-3", "ended earlier", 1_000, 2_000)
    case.fault("link 2-3", "is between others", 4_000, None)
    case.fault("disk 3", "has no free space", 4_000, None)
    case.fault("disk 3", "delays writes", 4_000, None)
    case.fault("broker 2", "paused", 4_000, 4_995)
    case.fault("broker 3", "paused", 4_000, 4_995)
    [finding] = case.find()
    assert "ended at offset 800 (disk 3 delays writes; broker 3 paused);" in finding.causes[0]


def test_all_faults_that_may_have_held_up_a_response_are_named() -> None:
    case = Case()
    case.result.add("duplicate", "", AnomalyLocation(0, 300, (), 5_000, 290))
    case.fault("request Produce", "fails", 1_000, None)
    case.fault("request Fetch", "fails", 2_000, None)
    [finding] = case.find()
    assert finding.causes[-1] == "request Produce fails; request Fetch fails"


def test_a_leader_that_never_began_is_passed_over() -> None:
    case = Case()
    case.journal.killed(4_000, 1)
    case.journal.coordinator(
        4_010,
        t.BrokerFenced(1, "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause="died",
        ),
    )
    case.elect(5_000, 2, 3, 2, 800)
    case.lose(range(800, 810), 3_900)
    [finding] = case.find()
    assert finding.causes == [
        "broker 3 was elected (epoch 0 to 2) with a log that ended at offset 800; the producer used"
        " acks=1",
        "broker 1 was fenced 7.0 ms after its process exited",
        "SIGKILL by kill-broker",
    ]


def test_a_loss_without_an_event_has_no_cause() -> None:
    case = Case(ALL)
    case.elect(5_000, 1, 3, 1, 2_000)
    case.lose(range(100, 110), 900)
    case.lose(range(110, 111), 900)
    case.lose(range(500, 501), 900)
    assert case.texts() == [
        f"orders-0, offsets 100 to 110 lost: {UNKNOWN}",
        f"orders-0, offset 500 lost: {UNKNOWN}",
    ]


def test_a_restore_of_a_snapshot_explains_a_loss() -> None:
    case = Case(ALL)
    text = "restores the cluster from snapshot before"
    case.journal._did(4_990, "process", "Restored", text, 0)
    case.elect(5_000, 1, 3, 1, 0)
    case.lose(range(100), 900)
    [finding] = case.find()
    assert finding.causes == ["the supervisor restores the cluster from snapshot before"]


def damage(text: str, partition: int) -> t.Warned:
    return t.Warned(text, t.WarningKind.LOG_DAMAGED, of_topic="orders", of_partition=partition)


def test_damage_explains_what_a_single_replica_lacks() -> None:
    case = Case(ALL)
    text = "orders-0 is damaged, so only its valid part is kept: bad CRC"
    case.journal.by(100, 2, damage("orders-0 is not meant", partition=1))
    case.journal.by(200, 2, damage(text, partition=0))
    case.lose(range(10, 12), 50, (2,))
    assert case.texts() == [
        f"orders-0, offsets 10 to 11 lost on broker 2: broker 2 reported: {text}"
    ]


def test_a_repeated_record_is_explained_by_the_settings_of_the_producer() -> None:
    case = Case()
    case.elect(5_000, 1, 3, 1, 812)
    for offset, first_copy in ((812, 811), (300, 290)):
        case.result.add("duplicate", "", AnomalyLocation(0, offset, (), 5_100, first_copy))
    assert [finding.causes[0] for finding in case.find()] == [
        "the producer is not idempotent, and sent them again because the first response was late",
        "the producer is not idempotent, and sent them again when broker 3 led (epoch 0 to 1)",
    ]
    case.producer = ALL
    assert all(finding.causes == [UNKNOWN] for finding in case.find())


def test_a_repeated_record_is_explained_by_the_fault_that_held_up_the_response() -> None:
    case = Case()
    case.result.add("duplicate", "", AnomalyLocation(0, 300, (), 50_000, 290))
    case.fault("broker 2", "paused", 1_000, 2_000)
    case.fault("request Produce", "never answers", 40_000, 41_000)
    case.fault("broker 3", "paused", 60_000, None)
    [finding] = case.find()
    assert finding.causes[1:] == ["request Produce never answers"]


def test_without_a_journal_only_the_settings_of_the_producer_are_known() -> None:
    case = Case()
    case.lose(range(5, 7), 100)
    case.journal.events.clear()
    assert case.texts() == ["orders-0, offsets 5 to 6 lost: the producer used acks=1"]
    case.producer = ALL
    assert case.texts() == ["orders-0, offsets 5 to 6 lost"]


def test_findings_with_the_most_records_come_first() -> None:
    case = Case(ALL)
    for begin, end in ((3, 4), (9_000, 9_020), (40, 45)):
        case.lose(range(begin, end), 10)
    assert [finding.records for finding in case.find()] == [20, 5, 1]


def test_partitions_with_unclean_elections_are_known() -> None:
    case = Case()
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=812, source="unclean")
    assert anomaly_causes.uncleanly_elected_partitions(case.journal.events, "orders", NOON_MS) == {
        0
    }
    assert (
        anomaly_causes.uncleanly_elected_partitions(case.journal.events, "orders", NOON_MS + 6_000)
        == frozenset()
    )
    assert (
        anomaly_causes.uncleanly_elected_partitions(case.journal.events, "clicks", NOON_MS)
        == frozenset()
    )


# --- causes that do not apply


def test_an_election_before_the_load_explains_no_loss() -> None:
    case = Case(ALL)
    case.elect(at=-20, before=1, leader=3, epoch=1, end=5, source="unclean")
    case.lose(range(10, 12), 900)
    assert case.texts() == [f"orders-0, offsets 10 to 11 lost: {UNKNOWN}"]


def test_the_first_leader_of_a_partition_explains_no_loss() -> None:
    case = Case(ALL)
    case.journal = FakeJournal()
    case.journal.coordinator(10, t.TopicCreated("orders", 2, 3))
    case.journal.by(20, 1, t.BecameLeader("orders", 0, 0, 0, 0))
    case.lose(range(2), 900)
    assert case.texts() == [f"orders-0, offsets 0 to 1 lost: {UNKNOWN}"]


def test_a_clean_election_does_not_explain_what_readers_notice() -> None:
    case = Case()
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=812)
    case.result.add("poll-skip", "", AnomalyLocation(0, 820))
    assert case.texts() == [f"orders-0, offset 820 skipped by a reader: {UNKNOWN}"]
    assert not anomaly_causes.uncleanly_elected_partitions(case.journal.events, "orders", NOON_MS)


def test_a_warning_that_is_not_about_damage_explains_no_loss() -> None:
    case = Case(ALL)
    case.journal.by(200, 2, t.Warned("orders-0: an index was rebuilt", t.WarningKind.LOG_REPAIRED))
    case.lose(range(10, 12), 50, (2,))
    assert case.texts() == [f"orders-0, offsets 10 to 11 lost on broker 2: {UNKNOWN}"]


def test_damage_explains_differing_logs_and_comes_before_the_settings_of_the_producer() -> None:
    case = Case()
    text = "orders-0 is damaged"
    case.journal.by(200, 2, damage(text, partition=0))
    case.result.add("diverged-logs", "", AnomalyLocation(0, 10, (1, 2)))
    case.result.add("corrupt-log", "", AnomalyLocation(0, 11, (2,)))
    case.lose(range(12, 13), 50, (2,))
    assert case.texts() == [
        f"orders-0: the logs on brokers 1 and 2 differ from offset 10 on:"
        f" broker 2 reported: {text}",
        f"orders-0: the log on broker 2 is damaged from offset 11 on: broker 2 reported: {text}",
        f"orders-0, offset 12 lost on broker 2: broker 2 reported: {text}",
    ]


def test_with_acks_0_no_election_is_blamed_for_a_loss() -> None:
    case = Case(ProducerGuarantees(0, is_idempotent=False))
    case.lose(range(-1, 0), 900)
    assert case.texts() == [
        "orders-0: 1 record lost: the producer used acks=0, so no broker acknowledged them"
    ]


def test_a_restore_explains_only_the_loss_of_records_from_before_it() -> None:
    case = Case(ALL)
    case.journal._did(5_000, "process", "Restored", "restores the cluster", 0)
    case.lose(range(10, 11), 4_000)
    case.lose(range(20, 21), 6_000)
    assert [finding.causes for finding in case.find()] == [
        ["the supervisor restores the cluster"],
        [UNKNOWN],
    ]


def test_a_new_leader_with_an_empty_log_explains_a_loss() -> None:
    case = Case(ALL)
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=0, source="unclean")
    case.lose(range(3), 4_990)
    [finding] = case.find()
    assert finding.causes[0] == "broker 3 was elected without being in sync (epoch 0 to 1)"


def test_a_new_leader_that_lacked_the_first_copy_does_not_explain_a_duplicate() -> None:
    case = Case()
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=812)
    case.result.add("duplicate", "", AnomalyLocation(0, 820, (), 5_100, first_copy=812))
    [finding] = case.find()
    assert finding.causes[0].endswith("because the first response was late")


def test_a_loss_names_only_the_faults_between_its_records_and_the_election() -> None:
    case = Case()
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=800)
    case.lose(range(800, 810), 4_500)
    case.fault("link 1-coordinator", "drops all messages", 4_800, None)
    case.fault("link 1-3", "began later", 6_000, None)
    case.fault("request 3", "fails", 4_000, None)
    [finding] = case.find()
    assert "ended at offset 800 (link 1-coordinator drops all messages);" in finding.causes[0]


def test_the_records_that_one_election_has_removed_are_one_finding() -> None:
    case = Case()
    case.elect(at=5_000, before=1, leader=3, epoch=1, end=800)
    case.lose(range(820, 825), 4_400)
    case.lose(range(800, 810), 4_500)
    [finding] = case.find()
    assert (finding.text, finding.at_ms) == (
        "orders-0, offsets 800 to 824 lost (15 records)",
        4_400,
    )
