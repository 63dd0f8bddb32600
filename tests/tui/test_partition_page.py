"""The page of a partition, without a cluster."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.observe.partition_history import PartitionChange, PartitionHistory
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.partitions.files import PartitionData, PartitionFiles
from kcluster.tui.partitions.log_history import LogHistory, LogTruncation
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import Line
from tests.support.tui import examples, logs
from tests.support.tui.examples import NOON_MS
from tests.support.tui.screens import assert_golden, picture

KILLED = ["broker 2 was fenced 2.3 ms after its process ended", "SIGKILL by kill-broker"]
HISTORY = PartitionHistory(
    topic="orders",
    partition=0,
    is_whole=True,
    journal_begins_ms=NOON_MS,
    changes=[
        PartitionChange(
            seq=1,
            at_ms=NOON_MS - 600_000,
            kind="created",
            text="created: 1 partition, replication factor 3",
        ),
        PartitionChange(
            seq=2, at_ms=NOON_MS, kind="isr", text="ISR {1,2,3} → {1,3}", causes=KILLED, leader=2
        ),
        PartitionChange(
            seq=3,
            at_ms=NOON_MS,
            kind="leader",
            text="leader 2 → 1, epoch 3 → 4",
            causes=KILLED,
            leader=1,
        ),
        PartitionChange(
            seq=4,
            at_ms=NOON_MS + 2,
            kind="leads",
            text="broker 1 became leader in epoch 4, 2.0 ms after its election;"
            " log end offset 984, high watermark 984",
            leader=1,
        ),
    ],
    leaderships=[],
)
FILES: list[Line] = [(("             BASE OFFSET     RECORDS     LOG", "dim"),)]


@pytest.fixture
def view(monkeypatch: pytest.MonkeyPatch) -> View:
    """Broker 2 was killed while the others were paused, and has returned."""
    data = PartitionData(HISTORY, LogHistory(cuts={2: LogTruncation(984, 1_116)}), files={1: FILES})
    monkeypatch.setattr(PartitionFiles, "read_data", lambda *_: data)
    monkeypatch.setattr("kcluster.observe.local_time.today", lambda: (2023, 11, 15))
    view = View(name="dev")
    snapshot = examples.snapshot(is_third_down=False)
    partitions = [logs.partition((1_300, 1_300, 1_290))]
    view.update(ClusterUpdate(msgspec.structs.replace(snapshot, partitions=partitions), []))
    return view


@pytest.mark.extended
@pytest.mark.parametrize("size", [(120, 40), (80, 24), (60, 16)])
def test_the_page_says_who_leads_and_why_above_the_picture(
    view: View, size: tuple[int, int]
) -> None:
    text = picture(view, size, ["enter", "escape", "enter"])
    page = text[text.index("╭") : text.rindex("╯") + 1] + "\n"
    assert_golden("partition-{}x{}".format(*size), page)


def test_the_page_scrolls_to_the_files(view: View) -> None:
    assert "files of broker 1" not in picture(view, (80, 24), ["enter"])
    assert "files of broker 1" in picture(view, (80, 24), ["enter", "end"])


def test_the_page_of_a_deleted_topic_says_so(view: View) -> None:
    current_snapshot = view.snapshot
    assert current_snapshot is not None
    view.recent_events.append(
        examples.event(1, 0, "topic", "TopicDeleted", "deleted", topic="gone", partition=0)
    )
    assert "gone-0 was deleted" in picture(view, (80, 24), ["E", "end", "enter"])
