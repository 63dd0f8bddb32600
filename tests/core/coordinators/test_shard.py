"""A shard loads its state, lets requests wait, and appends decisions, whatever it coordinates."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators import loading
from kcluster.core.coordinators import shard as shards
from kcluster.core.coordinators.shard import LOAD_WAIT_MS, OnAppended, Shard, ShardLog, ShardPhase
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.purgatory import Deadlines
from kcluster.core.traces import Warned
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.coordinators.fake_log import FakeShardLog

COMMIT_MS = 3_000


class Notes(Shard):
    """Coordinates notes: the last value of each key."""

    commit_timeout_ms = COMMIT_MS

    def __init__(self, log: ShardLog, deadlines: Deadlines) -> None:
        super().__init__(log, deadlines)
        self.notes: dict[bytes, bytes] = {}
        self.replayed: list[int] = []
        self.took_ms = -1

    def replay(self, key: bytes, value: bytes, offset: int, producer_id: int) -> None:
        if value == b"bad":
            raise CorruptLogError("not a note")
        self.notes[key] = value
        self.replayed.append(offset)

    def on_loaded(self, turn: Turn, took_ms: int) -> None:
        self.took_ms = took_ms

    def discard_state(self, turn: Turn) -> None:
        self.notes.clear()

    def write(
        self,
        turn: Turn,
        key: bytes,
        value: bytes,
        done: OnAppended,
        producer: ProducerIdAndEpoch | None,
    ) -> None:
        self.append(turn, [Record(value, key)], done, producer)
        self.notes[key] = value


class Scene:
    """A shard, its log, and what its requests were answered."""

    def __init__(self, log: FakeShardLog | None = None, *, loads: bool = True) -> None:
        self.log = log or FakeShardLog()
        self.turn = Turn()
        self.turn.now_ms = 1_000
        self.deadlines = Deadlines()
        self.shard = Notes(self.log, self.deadlines)
        self.responses: list[str] = []
        while loads and self.shard.load_next_part(self.turn):
            pass

    def ask(self, name: str, error: ErrorCode = ErrorCode.NONE) -> None:
        def act(turn: Turn, shard: Notes) -> None:
            if error:
                raise ApiError(error)
            self.responses.append(name)

        self.shard.serve_when_loaded(
            self.turn, act, lambda turn, code: self.responses.append(f"{name}: {code.name}")
        )

    def write(self, value: bytes = b"1", producer: ProducerIdAndEpoch | None = None) -> None:
        self.shard.write(
            self.turn, b"k", value, lambda turn, error: self.responses.append(error.name), producer
        )

    def wait(self, ms: int) -> None:
        end_ms = self.turn.now_ms + ms
        timers = self.turn.timers
        while timers:
            first = min(timers, key=lambda timer: timer[0])
            if first[0] > end_ms:
                break
            timers.remove(first)
            self.turn.now_ms, event = first
            self.deadlines.expire_due(event, self.turn)  # type: ignore[arg-type]
        self.turn.now_ms = end_ms


def notes(*values: bytes, keys: Sequence[bytes] = ()) -> list[Record]:
    return [
        Record(value, keys[index] if keys else b"%d" % index) for index, value in enumerate(values)
    ]


# --- loading ------------------------------------------------------------------------------


def test_a_log_is_read_in_parts_and_only_the_last_record_of_each_key_is_replayed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(loading, "REPLAYED_AT_ONCE", 2)
    scene = Scene(FakeShardLog(notes(*[b"x"] * 7, keys=b"a b c a b d e".split()), 7), loads=False)
    replayed = []
    while scene.shard.load_next_part(scene.turn):
        replayed.append(list(scene.shard.replayed))
        assert scene.shard.phase is ShardPhase.LOADING
        scene.turn.now_ms += 1
    # One part has three records, and two of them are replayed at once.
    assert replayed == [[], [], [], [2, 3], [2, 3, 4, 5], [2, 3, 4, 5, 6]]
    assert scene.shard.phase is ShardPhase.ACTIVE
    assert scene.shard.took_ms == 6
    assert not scene.shard.load_next_part(scene.turn)


def test_fewer_records_are_replayed_at_once_when_they_are_large() -> None:
    scene = Scene(
        FakeShardLog(notes(*[b"x" * 150_000] * 3, keys=[b"a", b"b", b"c"]), 3), loads=False
    )
    counts = []
    while scene.shard.load_next_part(scene.turn):
        counts.append(len(scene.shard.replayed))
    assert counts == [0, 2, 3]


def test_a_log_that_lost_its_beginning_meanwhile_is_read_from_where_it_starts() -> None:
    scene = Scene(FakeShardLog(notes(*[b"x"] * 9), 9), loads=False)
    assert scene.shard.load_next_part(scene.turn)
    scene.log.log_start_offset = 7
    while scene.shard.load_next_part(scene.turn):
        pass
    assert scene.shard.replayed == [0, 1, 2, 7, 8]


def test_a_shard_serves_when_all_that_it_has_loaded_is_committed() -> None:
    scene = Scene(FakeShardLog(notes(b"x", b"y")))
    scene.log.reach(scene.turn, 1)
    assert scene.shard.phase is ShardPhase.LOADING
    scene.log.reach(scene.turn, 2)
    assert scene.shard.phase is ShardPhase.ACTIVE


def test_a_shard_whose_leadership_ends_before_its_log_is_committed_never_serves() -> None:
    """REP-7. The records that it has loaded may be lost."""
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.log.depose(scene.turn)
    scene.shard.close(scene.turn)
    assert scene.responses == ["a: NOT_COORDINATOR"]


def test_a_closed_shard_reads_no_more_of_its_log() -> None:
    """The log may be truncated or deleted by now."""
    scene = Scene(FakeShardLog(notes(b"x"), 1), loads=False)
    scene.shard.close(scene.turn)
    assert not scene.shard.load_next_part(scene.turn)


class Unsound(FakeShardLog):
    def read(self, offset: int) -> tuple[bytes, int]:
        data, following = super().read(offset)
        return data[:-1] + b"\1", following


class Short(FakeShardLog):
    def read(self, offset: int) -> tuple[bytes, int]:
        return b"", offset


@pytest.mark.parametrize(
    ("log", "problem"),
    [
        (FakeShardLog(notes(b"x", b"bad"), 2), "the record at offset 1: not a note"),
        (Unsound(notes(b"x"), 1), "record"),
        (Short(notes(b"x"), 1), "there are no records at offset 0, but the log ends at 1"),
    ],
)
def test_a_shard_whose_log_cannot_be_decoded_refuses_requests(
    log: FakeShardLog, problem: str
) -> None:
    scene = Scene(log, loads=False)
    scene.ask("early")
    while scene.shard.load_next_part(scene.turn):
        pass
    scene.ask("late")
    assert scene.responses == [
        "early: COORDINATOR_NOT_AVAILABLE",
        "late: COORDINATOR_NOT_AVAILABLE",
    ]
    assert scene.shard.notes == {}
    [warned] = scene.turn.traces
    assert isinstance(warned, Warned)
    assert "__consumer_offsets-0 cannot be loaded" in warned.text
    assert problem in warned.text


def test_damage_of_the_log_is_reported_to_the_broker() -> None:
    class Damaged(FakeShardLog):
        def read(self, offset: int) -> tuple[bytes, int]:
            raise CorruptLogError("CRC")

    with pytest.raises(CorruptLogError):
        Scene(Damaged(notes(b"x"), 1))


# --- requests that wait -------------------------------------------------------------------


def test_requests_wait_until_the_shard_is_loaded_and_keep_their_order() -> None:
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.ask("b", ErrorCode.ILLEGAL_GENERATION)
    scene.ask("c")
    assert scene.responses == []
    scene.log.reach(scene.turn, 1)
    assert scene.responses == ["a", "b: ILLEGAL_GENERATION", "c"]
    scene.wait(10 * LOAD_WAIT_MS)
    assert len(scene.responses) == 3


def test_a_request_that_has_waited_gets_no_second_response_when_the_shard_is_closed() -> None:
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.log.reach(scene.turn, 1)
    scene.shard.close(scene.turn)
    assert scene.responses == ["a"]


def test_requests_wait_for_a_shard_for_a_limited_time() -> None:
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.wait(LOAD_WAIT_MS - 1)
    assert scene.responses == []
    scene.wait(1)
    assert scene.responses == ["a: COORDINATOR_LOAD_IN_PROGRESS"]
    scene.log.reach(scene.turn, 1)
    assert len(scene.responses) == 1


def test_the_number_of_waiting_requests_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    bounded = msgspec.structs.replace(LIMITS, requests_per_loading_shard=1)
    monkeypatch.setattr(shards, "LIMITS", bounded)
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.ask("b")
    assert scene.responses == ["b: COORDINATOR_LOAD_IN_PROGRESS"]


def test_requests_that_wait_for_a_closed_shard_get_not_coordinator() -> None:
    scene = Scene(FakeShardLog(notes(b"x")))
    scene.ask("a")
    scene.shard.close(scene.turn)
    scene.ask("b")
    assert scene.responses == ["a: NOT_COORDINATOR", "b: NOT_COORDINATOR"]
    # The loaded records are committed now, but the shard is closed.
    scene.log.reach(scene.turn, 1)
    assert scene.shard.phase is ShardPhase.CLOSED
    assert scene.shard.took_ms == -1


# --- decisions ----------------------------------------------------------------------------


def test_a_decision_gets_a_response_when_it_is_committed() -> None:
    scene = Scene()
    scene.write()
    assert scene.responses == []
    scene.log.reach(scene.turn, 1)
    assert scene.responses == ["NONE"]
    scene.wait(10 * COMMIT_MS)
    assert scene.responses == ["NONE"]


@pytest.mark.parametrize(
    ("failure", "error"),
    [
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_an_append_that_fails_has_an_error_of_coordinators(
    failure: ErrorCode, error: ErrorCode
) -> None:
    scene = Scene()
    scene.log.failures = [failure]
    with pytest.raises(ApiError) as refused:
        scene.write()
    assert refused.value.code is error
    assert (scene.shard.notes, scene.responses, scene.deadlines.count) == ({}, [], 0)


def test_a_decision_that_is_not_committed_in_time_gets_a_response_once() -> None:
    scene = Scene()
    scene.write()
    scene.wait(COMMIT_MS - 1)
    assert scene.responses == []
    scene.wait(1)
    assert scene.responses == ["COORDINATOR_NOT_AVAILABLE"]
    scene.log.reach(scene.turn, 1)
    assert scene.responses == ["COORDINATOR_NOT_AVAILABLE"]


def test_the_next_leader_continues_with_what_was_written() -> None:
    scene = Scene()
    scene.write(b"1")
    scene.log.reach(scene.turn, 1)
    scene.write(b"2")
    scene.log.depose(scene.turn)
    scene.shard.close(scene.turn)
    assert scene.responses == ["NONE", "NOT_COORDINATOR"]
    assert scene.shard.notes == {}
    assert scene.deadlines.count == 0
    assert Scene(FakeShardLog(scene.log.records, 2)).shard.notes == {b"k": b"2"}


def test_a_batch_of_a_transaction_names_its_producer() -> None:
    scene = Scene()
    scene.write()
    scene.write(producer=ProducerIdAndEpoch(7, 3))
    assert [
        (header.producer_id, header.producer_epoch, header.base_sequence, header.is_transactional)
        for header in scene.log.headers
    ] == [(-1, -1, -1, False), (7, 3, 0, True)]


def test_a_fenced_producer_appends_nothing() -> None:
    """TXN-5."""
    scene = Scene()
    scene.log.refused_producers[7] = ErrorCode.INVALID_PRODUCER_EPOCH
    with pytest.raises(ApiError, match="INVALID_PRODUCER_EPOCH"):
        scene.write(producer=ProducerIdAndEpoch(7, 3))
    assert (scene.log.records, scene.responses) == ([], [])


# --- the size limit, and warnings ---------------------------------------------------------


@pytest.mark.parametrize(("missing_bytes", "counts"), [(0, [3, 3, 1]), (1, [2, 2, 2, 1])])
def test_independent_records_fill_each_batch_up_to_the_limit(
    missing_bytes: int, counts: list[int]
) -> None:
    scene = Scene()
    records = notes(*[b"note"] * 7)
    scene.log.max_batch_bytes = len(build_batch(records[:3])) - missing_bytes
    offsets: dict[int, int] = {}
    scene.shard.append_in_batches(scene.turn, records, offsets.__setitem__)
    assert [header.record_count for header in scene.log.headers] == counts
    assert offsets == {index: index for index in range(7)}


def test_a_shard_warns_of_each_kind_of_failure_once_in_an_interval() -> None:
    scene = Scene()

    def warnings_after(*errors: ErrorCode) -> list[str]:
        scene.turn.traces.clear()
        for error in errors:
            scene.log.failures = [error]
            with pytest.raises(ApiError):
                scene.write()
        return [trace.text for trace in scene.turn.traces if isinstance(trace, Warned)]

    assert warnings_after(ErrorCode.NOT_LEADER_OR_FOLLOWER) == []
    failures = [ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.MESSAGE_TOO_LARGE] * 3
    too_few, too_large = warnings_after(*failures)
    assert "__consumer_offsets-0 (NOT_ENOUGH_REPLICAS)" in too_few
    assert "raise max.message.bytes" in too_large
    scene.wait(shards.WARNING_INTERVAL_MS - 1)
    assert warnings_after(*failures) == []
    scene.wait(1)
    assert warnings_after(*failures) == [too_few, too_large]
