"""Text is cut only where its line has no room, and the number of a partition never is."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.observe.watch import ClusterUpdate
from kcluster.tui import keys
from kcluster.tui.app import Top
from kcluster.tui.overview.event_panel import event_line
from kcluster.tui.page import Page
from kcluster.tui.pages import BAR
from kcluster.tui.pages.help import TERMS, Help
from kcluster.tui.pages.overview import Overview
from kcluster.tui.pages.partition import PartitionPage
from kcluster.tui.pages.problems import Problems
from kcluster.tui.pages.topics import Topics
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from tests.support.tui import examples

LONG = "payments.settlement.requests.europe-west.v2"


def view_of(topic: str) -> View:
    """A cluster that has only the partition 11 of this topic."""
    snapshot = examples.snapshot()
    only = msgspec.structs.replace(snapshot.partitions[0], topic=topic, partition=11)
    settings = {topic: {"cleanup.policy": "compact,delete"}}
    snapshot = msgspec.structs.replace(snapshot, partitions=[only], topic_settings=settings)
    view = View(name="dev")
    view.update(ClusterUpdate(snapshot, []))
    return view


def words_of(page: Page, width: int) -> str:
    return " ".join(" ".join(plain_text(line)[1:-1] for line in page.draw(width, 80)).split())


@pytest.mark.parametrize("topic", ["__consumer_offsets", LONG])
@pytest.mark.parametrize("width", [58, 78, 158, 198])
def test_an_event_names_the_number_of_its_partition(topic: str, width: int) -> None:
    text = "{1,2,3} → {2,3}, process ended"
    event = examples.event(1, 0, "isr", "IsrShrunk", text, topic=topic, partition=11)
    line = plain_text(event_line(View(name="dev"), event, width))
    assert "-11 " in line
    assert len(line) <= width
    assert "…" not in line or len(line) == width


@pytest.mark.parametrize(("topic", "width"), [("payments.requested", 80), (LONG, 160)])
def test_the_matrix_has_room_for_the_name_of_a_partition(topic: str, width: int) -> None:
    assert f"{topic}-11" in words_of(Overview(Top(view_of(topic))), width)


def test_a_title_that_is_too_long_keeps_the_number_of_its_partition() -> None:
    page = PartitionPage(Top(view_of(LONG * 3)), LONG * 3, 11)
    assert ".v2-11 " in plain_text(page.draw(80, 20)[0])


def test_the_list_of_topics_has_room_for_long_names_and_retentions() -> None:
    page = Topics(Top(view_of(LONG)))
    page.on_cluster_update()
    row = plain_text(page.draw(160, 10)[2])
    assert LONG in row
    assert "compact 7d" in row


@pytest.mark.parametrize("width", [60, 80])
def test_the_help_has_the_whole_text_of_each_key_and_term(width: int) -> None:
    top = Top(examples.view_after_a_kill())
    words = words_of(Help(top, top.current_page, BAR), width)
    terms = [text for _, text, only in TERMS if only != "external"]
    for text in [*(key.text for key in top.view.available_keys(keys.KEYS)), *terms]:
        assert text in words


def test_the_page_of_problems_has_the_whole_text_of_each() -> None:
    snapshot = examples.snapshot()
    strict = [msgspec.structs.replace(partition, min_isr=3) for partition in snapshot.partitions]
    view = View(name="dev")
    view.update(ClusterUpdate(msgspec.structs.replace(snapshot, partitions=strict), []))
    for width in range(60, 201):
        words = words_of(Problems(Top(view)), width)
        assert "broker 3 was killed" in words
        assert "8 partitions with fewer in-sync replicas than assigned" in words
        assert "because the ISR is smaller than min.insync.replicas=3" in words
