"""Runs a real `CheckedLoad` without a cluster and without threads."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.results import Partition
from kcluster.errors import NotRunning
from kcluster.tools.chaos.load import load as load_module
from kcluster.tools.chaos.load.client_thread import ClientThread
from kcluster.tools.chaos.load.reader import LoadReader
from kcluster.tools.chaos.load.record_generator import pack_record_id
from kcluster.tools.chaos.load.topic import LoadTopic
from kcluster.tools.chaos.load.transaction_writer import TransactionWriter
from kcluster.tools.chaos.load.writer import WriterThread
from kcluster.tools.chaos.load_checks.load import FinalPartitionState
from tests.support.chaos.finished_load import GENERATOR, PARTITIONS, MadeUpLoad


class ScriptedLoad(MadeUpLoad):
    """Stands in for the clients and the topic of each `CheckedLoad` that a test creates.

    A reader receives its records when it is started. A writer gets its acknowledgements only when
    it is joined, as if all records were in flight until then.
    """

    def __init__(self, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(home)
        self.is_reachable = True
        self.begins = [0, 0]
        """The log end offsets before the load."""
        self.first_offsets: dict[int, int] = {}
        """The offsets that the leaders name for the time at which the load began."""
        self.stale_ends: list[list[FinalPartitionState]] = []
        """What the first Metadata responses describe, one entry for each. Then `ends` follows."""
        self.silent_partitions: set[int] = set()
        """The partitions whose leaders do not answer ListOffsets."""
        self.without_high_watermark: set[int] = set()
        """The partitions whose leaders name only their log start offset."""
        self.crashing: set[str] = set()
        """The names of the threads that crash while they end."""
        self.hanging: set[str] = set()
        """The names of the threads that never end."""
        self.when_reader_ends: Callable[[], None] = lambda: None
        self.running: list[ClientThread] = []
        self.published_verdicts: list[str] = []
        self.admin_targets: set[ConnectionTarget] = set()
        self._described = self.ends
        publisher = SimpleNamespace(
            start=lambda: None,
            publish_verdict=lambda report: self.published_verdicts.append(report.verdict),
        )
        monkeypatch.setenv("KCLUSTER_HOME", str(home))
        monkeypatch.setattr(load_module, "AGAIN_S", 0)
        monkeypatch.setattr(load_module, "RecordGenerator", lambda *arguments: GENERATOR)
        monkeypatch.setattr(load_module, "LoadStatusPublisher", lambda *arguments: publisher)
        monkeypatch.setattr(load_module, "connect_admin", self._connect_admin)
        monkeypatch.setattr(LoadTopic, "create_if_missing", lambda *arguments: len(PARTITIONS))
        monkeypatch.setattr(LoadTopic, "end_offsets_when_ready", lambda *arguments: self.begins)
        monkeypatch.setattr(LoadTopic, "first_offsets_since", lambda *arguments: self.first_offsets)
        monkeypatch.setattr(LoadTopic, "partition_states", self._partition_states)
        monkeypatch.setattr(LoadTopic, "disagreeing_brokers", self._disagreeing_brokers)
        monkeypatch.setattr(LoadTopic, "offset_bounds", self._offset_bounds)
        # A bound method would not get the thread as an argument.
        monkeypatch.setattr(ClientThread, "start", lambda thread: self._start(thread))  # noqa: PLW0108
        monkeypatch.setattr(ClientThread, "join", lambda thread, wait_s: self._join(thread, wait_s))  # noqa: PLW0108
        monkeypatch.setattr(ClientThread, "is_alive", lambda thread: thread in self.running)

    # --- the brokers

    def _connect_admin(self, target: ConnectionTarget) -> _Admin:
        self.admin_targets.add(target)
        if not self.is_reachable:
            raise NotRunning("no broker responded")
        return _Admin(self._run_fetch)

    def _partition_states(self, admin: _Admin) -> list[Partition]:
        self._described = self.stale_ends.pop(0) if self.stale_ends else self.ends
        return [
            Partition(index, end.leader, 0, end.replicas, end.isr)
            for index, end in enumerate(self._described)
        ]

    def _disagreeing_brokers(self, admin: _Admin, states: object, brokers: object) -> list[int]:
        pairs = zip(self._described, self.ends, strict=True)
        is_deposed = any(stale.leader not in (-1, end.leader) for stale, end in pairs)
        return [1] if is_deposed else []

    def _offset_bounds(self, admin: _Admin, states: object) -> dict[int, tuple[int, int]]:
        return {
            index: (
                end.log_start_offset,
                -1 if index in self.without_high_watermark else end.high_watermark,
            )
            for index, end in enumerate(self._described)
            if end.leader >= 0 and index not in self.silent_partitions
        }

    # --- the clients

    def _start(self, thread: ClientThread) -> None:
        self.running.append(thread)
        if isinstance(thread, LoadReader):
            self._receive_records(thread)
        else:
            thread.metrics.sent = sum(map(len, self.streams))

    def _receive_records(self, reader: LoadReader) -> None:
        is_new_consumer = reader.metrics.acknowledged > 0
        received = self.received_again if is_new_consumer else self.received
        for partition, sequences in enumerate(received):
            for offset, sequence in enumerate(sequences):
                record_id = pack_record_id(partition, sequence)
                reader.consumed[partition].record_received(reader.name, offset, record_id)
        reader.is_ready.set()

    def _join(self, thread: ClientThread, wait_s: float) -> None:
        assert thread.stops.is_set(), f"{thread.name} was not told to stop"
        if thread.name not in self.hanging:
            self.running.remove(thread)
        if thread.name in self.crashing:
            thread.crash = "KeyError(7)"
        if isinstance(thread, WriterThread):
            assert wait_s > thread.drain_s, f"{thread.name} has no time for its records in flight"
            self._acknowledge_records(thread)
        else:
            self.when_reader_ends()

    def _acknowledge_records(self, writer: WriterThread) -> None:
        writer.all_streams[:] = self.streams
        writer.metrics.acknowledged = writer.metrics.sent
        if isinstance(writer, TransactionWriter):
            [writer.history] = self.histories
        self.write_files()


class _Admin(contextlib.AbstractContextManager["_Admin"]):
    def __init__(self, do: Callable[..., Any]) -> None:
        self.do = do

    def __exit__(self, *exception: object) -> None:
        pass
