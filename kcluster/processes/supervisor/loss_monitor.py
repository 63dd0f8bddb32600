"""Reads the ledgers of all brokers, and knows which acknowledged records are lost.

    ledger/broker-N --> new rows, and deposed leaders that still acknowledge --> stale partitions
                    --> `PartitionLosses.update` --> `Description.losses`, and events

Every statement about a loss comes from here. A failover may make thousands of partitions stale, so
they are updated in portions, between which the supervisor responds to its clients.
"""

from __future__ import annotations

import asyncio
import time
from bisect import insort
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from kcluster.basics.clock import wall_ms
from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition, topic_id_text
from kcluster.basics.process_ids import process_name
from kcluster.core import traces as t
from kcluster.core.ledger.rows import DeletedTopic, GroupName, Note, Row, TopicName, topic_id_of
from kcluster.observe import event_traces as e
from kcluster.observe.leaderships import UNSAFE_SOURCES
from kcluster.observe.loss_lists import subtract_losses
from kcluster.observe.loss_texts import describe_causes, describe_offsets, state_lost_records
from kcluster.observe.partition_losses import KnownFaults, Leader, PartitionLosses
from kcluster.processes.datadir.small_files import make_private
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.supervisor_client.entries import own_entries
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.losses import LedgerReport, Loss
from kcluster.world.ledger_file import LedgerIncomplete, LedgerReader

PORTION_S: Final = 0.02
"""The supervisor works on the ledger for about this long at a time."""

DELAY_S: Final = 0.05
"""How long after a change of leaders the ledger is read. One reading then covers many changes."""

RecordEvent = Callable[[e.SupervisorTrace, str, TopicPartition], None]


class _Entry(NamedTuple):
    leader_epoch: int
    broker: int
    incarnation: int
    row: Row


@dataclass(slots=True, eq=False)
class _Partition:
    found: PartitionLosses
    entries: list[_Entry] = field(default_factory=list)
    """The rows, the oldest first."""
    announced: Sequence[Loss] = ()
    """The losses that the journal has."""
    is_deleted: bool = False


class LossMonitor:
    """The losses since the cluster was started or restored."""

    def __init__(
        self,
        directory: Path,
        processes: Mapping[int, ServerProcess],
        record_event: RecordEvent,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        """`directory` is that of the cluster."""
        self._directory = directory
        self._processes = processes
        self._record_event = record_event
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._forget_all()

    def _forget_all(self) -> None:
        self.unknown = ""
        """Why rows may be missing; empty if none are. No further loss is found from then on."""
        self._begun_ns = time.monotonic_ns()
        self._readers: dict[int, LedgerReader] = {}
        self._faults = KnownFaults()
        self._topic_names: dict[str, str] = {}
        """By topic id. A deleted topic has an empty name."""
        self._topics: dict[str, dict[int, _Partition]] = {}
        """By topic id and partition."""
        self._deleted_topic_ids: set[str] = set()
        """The deleted topics that are still among `_topics`."""
        self._acknowledged_in_deleted: Counter[str] = Counter()
        """How many records the other deleted topics have acknowledged, by their names."""
        self._groups: dict[tuple[str, int], set[str]] = {}
        """By the topic id and the partition of `__consumer_offsets`."""
        self._stale: dict[_Partition, None] = {}
        self._deposed: dict[_Entry, tuple[_Partition, int]] = {}
        """The leaders that have a successor and whose process runs, each with its row's last
        revision. They may still acknowledge records."""
        self._lossy: dict[_Partition, None] = {}
        self._unsafely_elected: set[TopicPartition] = set()
        """The partitions whose losses may have got a new cause since the last refresh."""

    # --- what the supervisor does and sees ------------------------------------------------

    def begin(self) -> None:
        """Delete the old ledger, and begin a new one. No broker may run."""
        self._forget_all()
        ledger = self._directory / "ledger"
        try:
            ledger.mkdir(exist_ok=True)
            make_private(ledger)
            for path in own_entries(self._directory, Entry.LEDGER, Entry.LEDGER_FILE):
                path.unlink()
        except OSError as error:
            self.unknown = f"the directory {ledger} cannot be used: {error.strerror}"

    def path_of(self, broker: int) -> Path:
        return self._directory / "ledger" / process_name(broker)

    def before_launch(self, broker: int) -> None:
        if broker not in self._readers and not self.unknown:
            try:
                self._readers[broker] = LedgerReader(self.path_of(broker))
            except OSError as error:
                self._give_up(broker, error)

    def on_ready(self, process: ServerProcess) -> None:
        if process.id in self._readers:
            try:
                self._readers[process.id].require_opened_by(process.incarnation)
            except (OSError, LedgerIncomplete) as error:
                self._give_up(process.id, error)

    def on_power_loss(self, process: ServerProcess) -> None:
        self._faults.power_losses.add(process.incarnation)

    def on_events(self, events: Sequence[ClusterEvent]) -> None:
        for event in events:
            if e.is_kind(event, t.BecameLeader, t.BecameFollower, t.ReplicaMovedAway, e.Died):
                self._refresh_later(DELAY_S)
            elif e.is_kind(event, t.Elected):
                elected = e.convert_event(event, t.Elected)
                if elected.source in UNSAFE_SOURCES:
                    tp = TopicPartition(event.topic, event.partition)
                    self._faults.note_unsafe_election(tp, elected.leader_epoch, elected.source)
                    self._unsafely_elected.add(tp)
            elif e.is_kind(event, t.TopicDeleted):
                self._faults.unsafe_elections.pop(event.topic, None)
                if self.unknown:  # The ledger is no longer read, so its note will not come.
                    for partition in self._lossy:
                        partition.is_deleted |= partition.found.tp.topic == event.topic

    # --- queries --------------------------------------------------------------------------

    def current_losses(self) -> list[Loss]:
        """Return the losses of the existing topics. They may lag behind a large failover."""
        self._refresh()
        return self._losses_of([it for it in self._lossy if not it.is_deleted])

    async def read_all(self) -> LedgerReport:
        """Update every partition, and return the result."""
        self._stale |= dict.fromkeys(self._partitions())
        await self.catch_up()
        unchecked = [
            partition
            for partition in ([] if self.unknown else self._partitions())
            if partition.found.has_records and not self._is_leading(partition.entries[-1])
        ]
        acknowledged = self._acknowledged_in_deleted.copy()
        for partition in self._partitions():
            acknowledged[partition.found.tp.topic] += partition.found.acknowledged_count
        return LedgerReport(
            begun_ns=self._begun_ns,
            losses=self._losses_of(list(self._lossy)),
            acknowledged={topic: count for topic, count in acknowledged.items() if count},
            unchecked=sorted(partition.found.tp for partition in unchecked),
            has_unchecked_acks_1=any(
                newest.acknowledged_end > newest.committed_end
                for newest in (partition.entries[-1].row.read() for partition in unchecked)
            ),
            unknown=self.unknown,
        )

    def _partitions(self) -> list[_Partition]:
        return [partition for topic in self._topics.values() for partition in topic.values()]

    def _losses_of(self, partitions: list[_Partition]) -> list[Loss]:
        losses = []
        for partition in partitions:
            found = partition.found
            groups = sorted(self._groups.get((found.topic_id, found.tp.partition), ()))
            losses += (
                [replace(it, groups=groups) for it in found.losses] if groups else found.losses
            )
        return losses

    def _is_alive(self, entry: _Entry) -> bool:
        process = self._processes.get(entry.broker)
        return (
            process is not None and process.is_active and process.incarnation == entry.incarnation
        )

    def _is_leading(self, entry: _Entry) -> bool:
        """Whether the broker serves the partition, or at least believes so."""
        is_running = self._is_alive(entry) and self._processes[entry.broker].state == "running"
        return is_running and not entry.row.read().has_ended

    # --- reading --------------------------------------------------------------------------

    async def catch_up(self) -> None:
        while not self._refresh():
            await asyncio.sleep(0)

    def _refresh(self) -> bool:
        """Do one portion of work, and return whether all losses are up to date. Otherwise the next
        portion follows by itself."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        deadline_s = time.monotonic() + PORTION_S
        # A row can be judged only with all earlier rows, which may be in any file.
        while self._read_new_rows():
            if time.monotonic() > deadline_s:
                self._refresh_later(0)
                return False
        if self.unknown:
            return True
        self._check_deposed_leaders()
        if elected := self._unsafely_elected:
            self._stale |= {it: None for it in self._lossy if it.found.tp in elected and it.entries}
            elected.clear()
        deadline_s = time.monotonic() + PORTION_S
        while self._stale:
            partition, _ = self._stale.popitem()
            self._update(partition)
            if time.monotonic() > deadline_s:
                self._refresh_later(0)
                return False
        self._drop_deleted_topics()
        return True

    def _refresh_later(self, delay_s: float) -> None:
        if self._timer is None:
            self._timer = self._loop.call_later(delay_s, self._refresh)

    def _read_new_rows(self) -> bool:
        """Read some new rows of each broker, and return whether there were any."""
        has_rows = False
        for broker, reader in self._readers.items():
            try:
                reader.require_complete()
                rows = reader.read_new_rows()
                for note in reader.read_new_notes():
                    self._add_note(note)
                for row in rows:
                    self._add_row(broker, row)
            except (OSError, LedgerIncomplete) as error:
                self._give_up(broker, error)
                return False
            has_rows |= bool(rows)
        return has_rows

    def _give_up(self, broker: int, error: OSError | LedgerIncomplete) -> None:
        """Stop reading, because a missing row could make any result wrong."""
        why = error.strerror if isinstance(error, OSError) else str(error)
        self.unknown = f"the ledger of broker {broker} is incomplete ({why})"
        self._readers = {}

    def _add_note(self, note: Note) -> None:
        topic_id = topic_id_text(note.topic_id)
        match note:
            case TopicName():
                self._topic_names.setdefault(topic_id, note.name)
            case GroupName():
                self._groups.setdefault((topic_id, note.partition), set()).add(note.name)
            case DeletedTopic():
                self._deleted_topic_ids.add(topic_id)
                self._stale |= dict.fromkeys(self._topics.get(topic_id, {}).values())

    def _add_row(self, broker: int, row: Row) -> None:
        values = row.read()
        topic_id = topic_id_text(topic_id_of(values))
        name = self._topic_names.get(topic_id)
        if name is None:
            raise LedgerIncomplete("it lacks the name of a topic")
        if not name:
            return  # The broker has begun to lead before it learned that the topic is deleted.
        topic = self._topics.setdefault(topic_id, {})
        if values.partition not in topic:
            tp = TopicPartition(name, values.partition)
            topic[values.partition] = _Partition(PartitionLosses(tp, topic_id))
        partition = topic[values.partition]
        entry = _Entry(values.leader_epoch, broker, values.incarnation, row)
        insort(partition.entries, entry, key=lambda entry: entry.leader_epoch)
        self._stale[partition] = None

    def _check_deposed_leaders(self) -> None:
        alive = {process.incarnation for process in self._processes.values() if process.is_active}
        changed = [
            entry
            for entry, (_, revision) in self._deposed.items()
            if entry.incarnation not in alive or entry.row.revision != revision
        ]
        for entry in changed:
            partition, _ = self._deposed.pop(entry)
            self._stale[partition] = None

    def _update(self, partition: _Partition) -> None:
        for entry in partition.entries[:-1]:
            if self._is_alive(entry):
                self._deposed[entry] = partition, entry.row.revision
        leaders = [Leader(entry.broker, entry.row.read()) for entry in partition.entries]
        partition.found.update(leaders, self._faults, wall_ms())
        if partition.found.losses:
            self._lossy[partition] = None
        else:
            self._lossy.pop(partition, None)
        if partition.found.losses or partition.announced:
            self._announce_changes(partition)

    def _announce_changes(self, partition: _Partition) -> None:
        """Record an event for each change of the certain losses. The loss of an isolated leader
        grows all the time, so after its first event, the next waits until that leader has ended."""
        announced = partition.announced
        certain = [loss for loss in partition.found.losses if loss.is_certain]
        growing = {loss.leader_epoch for loss in announced}.intersection(
            entry.leader_epoch for entry in partition.entries if self._is_leading(entry)
        )
        losses = [loss for loss in certain if loss.leader_epoch not in growing]
        losses += [loss for loss in announced if loss.leader_epoch in growing]
        for loss in subtract_losses(announced, losses):
            returned = e.LossUndone(loss.leader_epoch, loss.first_offset, loss.last_offset)
            offsets = describe_offsets(loss.first_offset, loss.last_offset)
            self._record_event(returned, f"the lost records at {offsets} are back", loss.tp)
        for loss in subtract_losses(losses, announced):
            lost = e.RecordsLost(
                leader_epoch=loss.leader_epoch,
                first_offset=loss.first_offset,
                last_offset=loss.last_offset,
                is_upper_bound=loss.is_upper_bound,
                reason=describe_causes(loss.causes),
            )
            what = state_lost_records(len(loss.offsets), is_upper_bound=loss.is_upper_bound)
            offsets = describe_offsets(loss.first_offset, loss.last_offset)
            self._record_event(lost, f"{what}, {offsets}: {lost.reason}", loss.tp)
        partition.announced = losses

    def _drop_deleted_topics(self) -> None:
        """Keep only the certain losses of deleted topics. All partitions must be up to date."""
        while self._deleted_topic_ids:
            topic_id = self._deleted_topic_ids.pop()
            self._topic_names[topic_id] = ""
            for partition in self._topics.pop(topic_id, {}).values():
                for entry in partition.entries:
                    self._deposed.pop(entry, None)
                found = partition.found
                self._acknowledged_in_deleted[found.tp.topic] += found.acknowledged_count
                partition.entries = []
                partition.is_deleted = True
                found.losses = [it for it in found.losses if it.is_certain]
