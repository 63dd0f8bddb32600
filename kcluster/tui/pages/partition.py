"""The page of one partition: its leader and why it leads, a diagram of its logs, its changes, and
its files."""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import TopicPartition
from kcluster.observe.held_back_texts import describe_command_hint, held_back_text
from kcluster.observe.partition_history import PartitionHistory
from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tui.keys import KeyBinding
from kcluster.tui.overview.event_panel import STYLES
from kcluster.tui.page import Page, PageHost
from kcluster.tui.partitions.files import PartitionData, PartitionFiles
from kcluster.tui.partitions.leader_reasons import history_lines, leader_text
from kcluster.tui.partitions.log_diagram import ROLES, draw_log_diagram, lagging_tail_size
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import EMPTY, Line, clean, labelled_lines, paragraph, wrap_lines

STEADY_MS: Final = 10_000
"""The diagram of the logs keeps the widest scale that it has needed within this time, so that the
scale changes rarely."""


BESIDE_PICTURE: Final = 5
"""The lines of the page that the picture leaves for its frame and for other text."""


class PartitionPage(ScrollPage):
    name = "Partition"
    keys = (KeyBinding("tab", "records", "tab", "records", "show the records of the partition"),)
    every_s = 1.0

    def __init__(
        self, host: PageHost, topic: str, partition: int, records: Page | None = None
    ) -> None:
        """`records` is the page with the partition's records, if this page was opened from
        there."""
        super().__init__(host)
        self._records = records
        self._tp = TopicPartition(topic, partition)
        self._files = PartitionFiles(self._tp)
        self._data = PartitionData()
        self._scales: deque[tuple[int, int]] = deque()
        """The recent scales of the diagram, as (time in ms, number of records to show), with
        falling numbers."""
        self._changes: tuple[PartitionHistory | None, int, list[Line]] | None = None
        """The rows of the changes, with the history and the width that they were made for."""
        self._height = 0
        """The number of lines of the page."""
        if self.view.is_external:
            self.every_s = 0.0  # The page fetches only from the files of a local cluster.

    def title(self) -> str:
        return clean(str(self._tp))

    def selected_partition(self) -> PartitionStatus | None:
        return self.view.partition(*self._tp)

    def watched_partitions(self) -> list[tuple[str, int]]:
        """Return all partitions of the topic, because the user can move on to the others from the
        page of records."""
        return [self._tp, *(p.tp for p in self.view.partitions if p.topic == self._tp.topic)]

    def fetch(self) -> PartitionData:
        snapshot = self.view.snapshot
        partition = self.selected_partition()
        if snapshot is None or partition is None:
            return PartitionData()
        return self._files.read_data(snapshot, partition, list(self.view.recent_events))

    def apply_fetched(self, fetched: PartitionData) -> None:
        if not self.view.is_frozen or self._data.history is None:
            self._data = fetched

    def on_records(self) -> None:
        if self._records is not None:
            self.host.back()
            return
        self.host.open_records(*self._tp)

    # --- lines ----------------------------------------------------------------------------

    def draw(self, width: int, height: int) -> list[Line]:
        self._height = height
        return super().draw(width, height)

    def content_lines(self, width: int) -> list[Line]:
        partition = self.selected_partition()
        data = self._data
        if partition is None:
            return [((f" {self.title()} was deleted", "warn"),)]
        width -= 1
        replicas = [
            data.stopped.get(replica.broker, replica) if replica.role == "down" else replica
            for replica in partition.replicas
        ]
        partition = msgspec.structs.replace(partition, replicas=replicas)
        style = "bad" if partition.is_offline else "title"
        lines = paragraph(leader_text(partition, data.history), width, style)
        lines += self._open_transaction_lines(partition, width)
        lines += self._log_diagram(partition, width)
        lines += [EMPTY, _changes_heading(partition), *self._history_lines(width)]
        for replica in replicas:
            lines += self._segment_lines(replica)
        return lines

    def _history_lines(self, width: int) -> list[Line]:
        """Return the lines about the partition's changes. They are cached, because they take longer
        to draw than all other lines."""
        if self.view.is_external:
            return self._event_rows(width)
        history = self._data.history
        if self._changes is None or self._changes[:2] != (history, width):
            self._changes = history, width, history_lines(history, width)
        return self._changes[2]

    def _event_rows(self, width: int) -> list[Line]:
        """Draw the events about the partition that this TUI has seen, the newest first.

        An external cluster has these events in place of a history with causes.
        """
        rows: list[Line] = []
        for event in reversed(self.view.recent_events):
            if event.topic == self._tp.topic and event.partition in (-1, self._tp.partition):
                at = f" {figures.clock(event.at_ms, with_ms=False)}  "
                texts = wrap_lines(clean(event.text), width - len(at))
                rows += labelled_lines((at, "dim"), texts, STYLES.get(event.type, ""))
        return rows or [((" none since this TUI was opened", "dim"),)]

    def _log_diagram(self, partition: PartitionStatus, width: int) -> list[Line]:
        assert self.view.snapshot is not None
        symbols = self.view.symbols
        logs = self._data.logs
        unsettled = lagging_tail_size(partition, width, symbols, logs)
        records = self._smooth_diagram_scale(unsettled, self.view.snapshot.at_ms)
        states = {broker.id: broker.state for broker in self.view.snapshot.brokers}
        return draw_log_diagram(
            partition,
            width,
            self._height - BESIDE_PICTURE,
            symbols,
            logs,
            states=states,
            newest=records,
            has_segments=self.view.snapshot.external is None,
        )

    def _smooth_diagram_scale(self, records: int, now_ms: int) -> int:
        """Return the largest value of `records` in the last seconds, so that the scale of the
        diagram changes rarely."""
        scales = self._scales
        while scales and scales[-1][1] <= records:
            scales.pop()
        scales.append((now_ms, records))
        while scales[0][0] < now_ms - STEADY_MS:
            scales.popleft()
        return scales[0][1]

    def _open_transaction_lines(self, partition: PartitionStatus, width: int) -> list[Line]:
        """Draw the lines about the open transaction that blocks consumers, if there is one."""
        held_back = partition.held_back
        name = str(self._tp)
        if held_back is None or self.view.snapshot is None:
            return []
        text = held_back_text(held_back, name, self.view.snapshot.at_ms)
        hint = clean(f" try: {runnable(describe_command_hint(held_back, name))}")
        return [*paragraph(clean(text), width, "warn"), ((hint, "warn"),)]

    def _segment_lines(self, replica: ReplicaStatus) -> list[Line]:
        files = self._data.files.get(replica.broker)
        if files is None:
            return []
        role, style = ROLES[self.view.role_of(replica)]
        head = ((f" files of broker {replica.broker}  ", "title"), (role, style))
        problem = ((f"  {clean(replica.problem)}", "bad"),) if replica.problem else ()
        return [EMPTY, (*head, *problem), *files]


def _changes_heading(partition: PartitionStatus) -> Line:
    isr, elr = (", ".join(map(str, ids)) for ids in (partition.isr, partition.elr))
    text = f"   epoch {partition.leader_epoch}" if partition.leader_epoch >= 0 else ""
    text += f"   ISR {isr or 'none'}"
    missing = f"   ELR {elr}" if elr else ""
    return ((" CHANGES", "title"), (text, ""), (missing, "warn"))
