"""Restarts a broker whose files a test has changed, and asks it what a client would ask.

Brokers 1 and 2 have stopped with the same log. It has a segment and a leader epoch for each four
offsets, and its first segment is deleted:

    0, 4, 8, 12      a plain record
    1, 5, 9, 13      the only record of an idempotent producer
    2, 6, 10, 14     the record of a transaction
    3, 7, 11, 15     the marker that aborts it

Tests change the files of broker 2. Its recovery point and its checkpointed high watermark are 12,
because both are written only from time to time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

import msgspec

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core import traces
from kcluster.core.log import checkpoints, leader_epochs, manifest
from kcluster.core.metadata import records
from kcluster.errors import ErrorCode
from kcluster.sim.disk import SimDisk
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages import list_offsets as lo
from kcluster.wire.messages import offset_for_leader_epoch as fe
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch, iter_batches
from tests.support.core.broker.harness import (
    TP,
    BrokerHarness,
    Member,
    fetch,
    fetched,
    produce,
    produced,
    values_of,
)
from tests.support.core.broker.markers import marker
from tests.support.core.broker.trimming import trim
from tests.support.core.log.harness import WALL_MS

LOG_START = 4
LOG_END = 16
MANIFEST = f"{TP}/{manifest.FILE_NAME}"
EPOCHS = f"{TP}/{leader_epochs.FILE_NAME}"
TRANSACTIONAL_PRODUCER = 100
EARLIEST = -2
LATEST = -1
SETTINGS = {"log.index.interval.bytes": "1", "transaction.partition.verification.enable": "false"}

Files = dict[str, bytes]
Change = Callable[[Files], None]


def batch_at(offset: int, value: bytes = b"record", **header: int) -> bytes:
    """Return the batch that a producer has sent for this offset."""
    if offset % 4 == 1:
        header |= {"producer_id": offset, "producer_epoch": 0, "base_sequence": 0}
    if offset % 4 == 2:
        header |= {"producer_id": TRANSACTIONAL_PRODUCER, "producer_epoch": 0}
        header |= {"base_sequence": offset // 4, "attributes": TRANSACTIONAL}
    record = Record(b"%b %d" % (value, offset), timestamp=WALL_MS)
    return bytes(build_batch([record], **header))


def path_of(offset: int, suffix: str) -> str:
    return f"{TP}/{offset:020}.{suffix}"


def stop(member: Member) -> Files:
    """Shut a broker down, and return its files."""
    member.receive(SUPERVISOR, bus.Stop(controlled=False))
    files = {path: bytes(file.data) for path, file in member.disk.files.items()}
    assert checkpoints.CLEAN_SHUTDOWN in files
    return files


@dataclass(frozen=True)
class StoppedCluster:
    metadata: list[records.Record]
    partition: records.PartitionChanged | None
    files: Mapping[int, Files]


@cache
def stopped_cluster(log_start: int) -> StoppedCluster:
    harness = BrokerHarness(2, **SETTINGS)
    harness.create([1, 2])
    for offset in range(LOG_END):
        if offset and offset % 4 == 0:
            harness.change(leader=1)
            for member in harness.members.values():
                member.log.roll(member.turn)
                member.run()
        if offset % 4 == 3:
            harness[1].send_request(marker(TRANSACTIONAL_PRODUCER, commits=False), 1)
        else:
            request = produce(data=batch_at(offset))
            request.transactional_id = "pay" if offset % 4 == 2 else None
            harness[1].send_request(request, 9)
        harness.deliver()
        response = harness[1].answer()
        assert harness[2].log.log_end_offset == offset + 1, response
    harness[1].send_request(trim(log_start), 2)
    harness.deliver()
    harness.wait(50)
    harness.change(leader=-1)
    files = {id: stop(member) for id, member in harness.members.items()}
    checkpointed_up_to(12)(files[2])
    return StoppedCluster(harness.records, harness.state, files)


# --- changes of the files -------------------------------------------------------------------


def delete(*paths: str) -> Change:
    def change(files: Files) -> None:
        for path in paths:
            del files[path]

    return change


def write(path: str, content: bytes) -> Change:
    return lambda files: files.update({path: content})


def overwrite(path: str, *, with_file: str) -> Change:
    return lambda files: files.update({path: files[with_file]})


def shorten(path: str, size: int) -> Change:
    return lambda files: files.update({path: files[path][:-size]})


def flip(path: str, position: int) -> Change:
    def change(files: Files) -> None:
        data = bytearray(files[path])
        data[position] ^= 4
        files[path] = bytes(data)

    return change


def change_batch(offset: int, alter: Callable[[bytes], bytes]) -> Change:
    def change(files: Files) -> None:
        path = path_of(offset - offset % 4, "log")
        data = files[path]
        position, header = list(iter_batches(data))[offset % 4]
        end = position + header.size
        files[path] = data[:position] + alter(data[position:end]) + data[end:]

    return change


def lose_batches_from(offset: int) -> Change:
    def change(files: Files) -> None:
        for lost in reversed(range(offset, LOG_END)):
            change_batch(lost, lambda _: b"")(files)

    return change


def replace_batch(offset: int) -> Change:
    """Put another valid batch of the same size and leader epoch at this offset."""
    other = batch_at(offset, b"others", base_offset=offset, leader_epoch=offset // 4)
    return change_batch(offset, lambda _: other)


def add_to_header(offset: int, position: int, amount: int) -> Change:
    """Change the 32-bit field at `position` in the header of a batch."""

    def alter(data: bytes) -> bytes:
        value = int.from_bytes(data[position : position + 4], "big") + amount
        return data[:position] + value.to_bytes(4, "big") + data[position + 4 :]

    return change_batch(offset, alter)


def checkpoint(path: str, offset: int) -> Change:
    return write(path, checkpoints.format_offsets({TP: offset}))


def checkpointed_up_to(offset: int) -> Change:
    def change(files: Files) -> None:
        checkpoint(checkpoints.RECOVERY_POINTS, offset)(files)
        checkpoint(checkpoints.HIGH_WATERMARKS, offset)(files)

    return change


def in_manifest(**fields: object) -> Change:
    def change(files: Files) -> None:
        changed = msgspec.structs.replace(manifest.decode_manifest(files[MANIFEST]), **fields)
        files[MANIFEST] = manifest.encode_manifest(changed)

    return change


def save_epochs(*entries: tuple[int, int]) -> Change:
    epochs = leader_epochs.LeaderEpochs()
    for epoch, start in entries:
        epochs.assign(epoch, start)
    return write(EPOCHS, epochs.encode())


# --- the restarted broker -------------------------------------------------------------------


class RestartedBroker:
    """Broker 2 after its restart. The partition has no leader until `follow` or `lead`."""

    def __init__(
        self, cluster: StoppedCluster, changes: list[Change], restart: RestartKind
    ) -> None:
        self._cluster = cluster
        self._harness = BrokerHarness(0, **SETTINGS)
        self._harness.commit_metadata(*cluster.metadata)
        self._harness.state = cluster.partition
        files = dict(cluster.files[2])
        if restart is not RestartKind.CLEAN:
            del files[checkpoints.CLEAN_SHUTDOWN]
        for change in changes:
            change(files)
        self.member = self._start(2, files, restart)
        self.registration: bus.Register = self.member.take_messages(bus.Register)[0]

    def _start(self, id: int, files: Files, restart: RestartKind) -> Member:
        disk = SimDisk()
        disk.replace_all_durably(files)
        return self._harness.start(id, incarnation=2, disk=disk, restart=restart)

    @property
    def warnings(self) -> list[str]:
        return [warning.text for warning in self.member.traced(traces.Warned)]

    def follow(self) -> list[int]:
        """Let broker 1 lead with its intact log. Returns the offsets that it sends to broker 2."""
        harness = self._harness
        self._start(1, self._cluster.files[1], RestartKind.CLEAN)
        harness.change(leader=1, isr=[1])
        sent: list[int] = []
        while harness.wires:
            _, _, envelope, payload = harness.wires[0]
            if isinstance(bus.decode(envelope).message, bus.Push):
                sent += [header.base_offset for _, header in iter_batches(b"".join(payload))]
            harness.deliver_one(0)
        return sent

    def lead(self) -> None:
        """Elect broker 2, as the only replica that is left."""
        if 1 in self._harness.members:
            self._harness.kill(1)
        self._harness.change(leader=2, isr=[2])

    def _ask(self, request: Any, version: int) -> Any:
        self.member.send_request(request, version)
        return self.member.answer()

    def fetch(self, offset: int) -> Any:
        """Return the partition's part of the response to a Fetch with read_committed."""
        request = fetch(offset, max_wait_ms=0)
        request.isolation_level = 1
        return fetched(self._ask(request, 12))

    def read_committed(self, offset: int) -> dict[int, bytes]:
        """Return the values by offset that a consumer with read_committed gets from `offset` on."""
        values: dict[int, bytes] = {}
        while True:
            response = self.fetch(offset)
            assert response.error_code == ErrorCode.NONE
            if not response.records:
                return values
            # Each transaction of this log is one record and its marker.
            aborted = {entry.first_offset for entry in response.aborted_transactions or ()}
            data = bytes(response.records)
            for position, header in iter_batches(data):
                offset = header.last_offset + 1
                if not header.is_control and header.base_offset not in aborted:
                    [record] = values_of(data[position : position + header.size])
                    values[record.offset] = bytes(record.value)

    def list_offset(self, timestamp: int) -> int:
        partition = lo.ListOffsetsPartition(partition_index=0, timestamp=timestamp)
        topic = lo.ListOffsetsTopic(name=TP.topic, partitions=[partition])
        response = self._ask(lo.ListOffsetsRequest(replica_id=-1, topics=[topic]), 7)
        return int(response.topics[0].partitions[0].offset)

    def end_of_epoch(self, leader_epoch: int) -> int:
        partition = fe.OffsetForLeaderPartition(partition=0, leader_epoch=leader_epoch)
        topic = fe.OffsetForLeaderTopic(topic=TP.topic, partitions=[partition])
        response = self._ask(fe.OffsetForLeaderEpochRequest(topics=[topic]), 4)
        return int(response.topics[0].partitions[0].end_offset)

    def produce(self, data: bytes) -> int:
        """Return the offset with which the broker acknowledges this batch."""
        return int(produced(self._ask(produce(data=data), 9)).base_offset)
