from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.client_core.admin import Operation
from kcluster.errors import CorruptLogError, ErrorCode
from kcluster.tools.chaos.load_checks import replicas
from kcluster.tools.chaos.load_checks.replicas import (
    UnreadableReplica,
    read_from_broker,
    read_from_files,
)
from kcluster.wire.messages.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from kcluster.wire.records.batches import read_records
from tests.support.chaos.logs import TP, in_order, write

COUNT = 43


def test_all_batches_are_read_in_order_across_segments(tmp_path: Path) -> None:
    records = list(read_from_files(write(tmp_path / "load-0", in_order(COUNT), epoch=3), None))
    assert [(batch.base_offset, batch.last_offset) for batch in records][:2] == [(0, 4), (5, 9)]
    assert records[-1].last_offset == COUNT - 1
    values = [record.value for batch in records for record in read_records(batch.read())]
    assert values == in_order(COUNT)
    assert {batch.leader_epoch for batch in records} == {3}


@pytest.mark.parametrize(("end", "last"), [(1, 4), (5, 4), (6, 9), (20, 19), (21, 24)])
def test_files_are_read_up_to_the_batch_that_reaches_the_end(
    tmp_path: Path, end: int, last: int
) -> None:
    *_, batch = read_from_files(write(tmp_path / "load-0", in_order(COUNT)), end)
    assert batch.last_offset == last


def test_an_incomplete_batch_after_the_end_is_not_damage(tmp_path: Path) -> None:
    directory = write(tmp_path / "load-0", in_order(20))
    [path] = directory.glob("*.log")
    path.write_bytes(path.read_bytes()[:-30])
    *_, batch = read_from_files(directory, 15)
    assert batch.last_offset == 14
    with pytest.raises(CorruptLogError, match="no complete batch"):
        list(read_from_files(directory, 20))


def test_a_missing_segment_between_two_others_is_damage(tmp_path: Path) -> None:
    directory = write(tmp_path / "load-0", in_order(COUNT))
    [_, second, _] = sorted(directory.glob("*.log"))
    second.unlink()
    with pytest.raises(CorruptLogError, match="ends at 20"):
        list(read_from_files(directory, None))


def test_other_files_in_the_directory_are_ignored(tmp_path: Path) -> None:
    directory = write(tmp_path / "load-0", in_order(5))
    (directory / "other.log").write_bytes(b"x")
    (directory / "00000000000000000000.index").write_bytes(b"x")
    assert len(list(read_from_files(directory, None))) == 1


class Broker:
    """Responds to Fetch requests with `responses` in order, and repeats the last one."""

    def __init__(self, *responses: PartitionData | None) -> None:
        self._responses = list(responses)
        self.offsets: list[int] = []

    def do(self, operation: Operation[Any]) -> Any:
        """Run an operation with one Fetch, as `Admin.do` does."""
        asks = next(operation)
        assert isinstance(asks, list)
        with pytest.raises(StopIteration) as end:
            operation.send([self._respond(ask.request) for ask in asks])
        return end.value.value

    def _respond(self, request: Any) -> FetchResponse | None:
        self.offsets.append(request.topics[0].partitions[0].fetch_offset)
        response = self._responses.pop(0) if len(self._responses) > 1 else self._responses[0]
        if response is None:
            return None
        return FetchResponse(
            responses=[FetchableTopicResponse(topic=TP.topic, partitions=[response])]
        )


def served(tmp_path: Path, begin: int, end: int) -> PartitionData:
    """A Fetch response with batches of five records, from offset `begin` on."""
    log = write(tmp_path / f"{begin}" / "load-0", in_order(COUNT)[begin:end], base_offset=begin)
    [path] = log.glob("*.log")
    return PartitionData(records=memoryview(path.read_bytes()))


def fetched(broker: Broker, end: int = 15, behind_s: float = 15) -> list[int]:
    """The last offset of each fetched batch."""
    batches = read_from_broker(
        admin=broker, broker=2, tp=TP, begin_offset=0, end_offset=end, stall_timeout_s=behind_s
    )  # type: ignore[arg-type]
    return [batch.last_offset for batch in batches]


def test_a_broker_is_asked_until_the_end_is_reached(tmp_path: Path) -> None:
    nothing = PartitionData(records=memoryview(b""))
    broker = Broker(served(tmp_path, 0, 10), nothing, None, served(tmp_path, 10, 20))
    assert fetched(broker) == [4, 9, 14]
    assert broker.offsets == [0, 10, 10, 10]


def test_a_follower_that_does_not_serve_consumers_is_unreadable() -> None:
    with pytest.raises(UnreadableReplica, match="does not serve this replica to consumers"):
        fetched(Broker(PartitionData(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, records=None)))


def test_a_broker_without_new_records_is_unreadable_after_a_while(tmp_path: Path) -> None:
    broker = Broker(served(tmp_path, 0, 10), None)
    with pytest.raises(UnreadableReplica, match="only up to 10"):
        fetched(broker, behind_s=0)


def test_a_batch_with_a_wrong_crc_is_damage(tmp_path: Path) -> None:
    data = served(tmp_path, 0, 10)
    damaged = bytearray(data.records)
    damaged[-1] ^= 1
    with pytest.raises(CorruptLogError, match="wrong CRC: load-0, offset 5"):
        fetched(Broker(PartitionData(records=memoryview(damaged))))


def test_bytes_that_are_no_batch_are_damage(tmp_path: Path) -> None:
    damaged = bytearray(served(tmp_path, 0, 10).records)
    damaged[8:12] = bytes(4)  # This is the length of the first batch.
    with pytest.raises(CorruptLogError, match="damaged batches of load-0"):
        fetched(Broker(PartitionData(records=memoryview(damaged))), behind_s=0)


def test_the_time_limit_of_a_broker_begins_again_with_each_batch(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nothing = PartitionData(records=memoryview(b""))
    broker = Broker(nothing, served(tmp_path, 0, 10), nothing, served(tmp_path, 10, 20))
    ten_seconds_for_each_fetch = SimpleNamespace(
        monotonic=lambda: 10 * len(broker.offsets), sleep=lambda seconds: None
    )
    monkeypatch.setattr(replicas, "time", ten_seconds_for_each_fetch)
    assert fetched(broker, behind_s=15) == [4, 9, 14]
