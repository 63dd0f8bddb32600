"""The supervisor's `LossMonitor` on real ledger files, whose leaders are made up."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

from kcluster.core import traces as t
from kcluster.core.ledger.rows import Acknowledgement, DeletedTopic, Row, TopicName
from kcluster.processes.supervisor.loss_monitor import LossMonitor
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.wire.bus.losses import LedgerReport
from kcluster.world.ledger_file import LedgerWriter
from tests.support.observe.fake_journal import FakeJournal


def id_of(topic: str) -> bytes:
    return topic.encode().ljust(16)[-16:]


def acknowledge(row: Row, offsets: range, *, acks: int = -1, **fields) -> None:
    Acknowledgement(row, ("", 0), offsets.start, offsets.stop, acks == -1, **fields).store()


class FakeLedger:
    """Three running brokers. The monitor reads only when it is asked, because no loop runs."""

    def __init__(self, directory: Path) -> None:
        self.processes = {id: ServerProcess(id=id) for id in (1, 2, 3)}
        self.events: list[str] = []
        self.monitor = LossMonitor(
            directory,
            self.processes,
            lambda _, text, tp: self.events.append(f"{tp}: {text}"),
            Mock(),
        )
        self.writers: dict[int, LedgerWriter] = {}
        self._incarnation = 0
        self.begin()

    def begin(self) -> None:
        self.monitor.begin()
        for id in self.processes:
            self.start(id)

    def start(self, id: int) -> None:
        self.kill(id)
        self._incarnation += 1
        process = self.processes[id]
        process.incarnation, process.pid, process.state = self._incarnation, 100 + id, "running"
        self.monitor.before_launch(id)
        self.writers[id] = LedgerWriter(self.monitor.path_of(id), process.incarnation)
        self.monitor.on_ready(process)

    def kill(self, id: int, *, loses_power: bool = False) -> None:
        process = self.processes[id]
        if loses_power:
            self.monitor.on_power_loss(process)
        process.pid, process.state = 0, "killed"
        if writer := self.writers.pop(id, None):
            writer.close()

    def close(self) -> None:
        for id in self.processes:
            self.kill(id)

    def lead(
        self,
        id: int,
        epoch: int,
        *,
        found: range = range(0),
        parent: int = -1,
        source: str = "isr",
        topic: str = "orders",
        topic_id: bytes = b"",
        partition: int = 0,
    ) -> Row:
        """Let a broker lead with the offsets `found`, whose last has the epoch `parent`."""
        journal = FakeJournal()
        journal.coordinator(0, t.Elected(topic, partition, -1, id, epoch, source))
        self.monitor.on_events(journal.events)
        topic_id = topic_id or id_of(topic)
        self.writers[id].add_notes([TopicName(topic_id, topic)])
        row = self.writers[id].new_row()
        row.begin(
            incarnation=self.processes[id].incarnation,
            topic_id=topic_id,
            partition=partition,
            leader_epoch=epoch,
            parent_epoch=parent,
            offsets=found,
            compacted_end=0,
            is_unsafe=source in ("unclean", "lossy"),
        )
        return row

    def delete(self, topic: str) -> None:
        next(iter(self.writers.values())).add_notes([DeletedTopic(id_of(topic))])

    def report(self) -> LedgerReport:
        return asyncio.run(self.monitor.read_all())
