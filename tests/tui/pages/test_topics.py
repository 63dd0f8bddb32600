"""The list of topics, and what its keys ask and do."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from unittest import mock

import pytest

from kcluster.wire.records.batches import Record
from tests.support.registry import served
from tests.support.tui.examples import NOON_MS
from tests.support.tui.page_driver import Screen
from tests.support.tui.screens import assert_golden

SMALL = (80, 24)
LARGE = (120, 40)


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_the_picture_of_the_topics(screen: Screen, size: tuple[int, int]) -> None:
    screen.settings = {
        "audit": {"cleanup.policy": "compact", "min.insync.replicas": "2"},
        "clicks": {"retention.ms": "90000", "retention.bytes": "1073741824"},
    }

    def write() -> None:
        screen.topic.write(0, *[Record(b"x" * 900, timestamp=NOON_MS)] * 400)

    text = screen.see(size, "T", write, "down", ["made", " 1d "])
    assert_golden("topics-{}x{}".format(*size), text)
    topic_line = next(line for line in text.splitlines() if " made " in line)
    assert topic_line.split()[1:7] == ["made", "2", "1", "400", "355K", "400"]
    lines = text.splitlines()
    assert lines.index(topic_line) < next(i for i, line in enumerate(lines) if "__consumer" in line)


@pytest.mark.parametrize("is_default", [False, True])
def test_the_offsets_of_a_compacted_topic_are_only_a_bound_for_its_records(
    screen: Screen, is_default: bool
) -> None:
    settings = screen.defaults if is_default else screen.settings.setdefault("audit", {})
    settings["cleanup.policy"] = "compact,delete"
    dialog = screen.see(SMALL, "T", ["compact", "offsets, of which"], "d")
    assert " <=51 " in screen.pictures[0]
    assert "51 offsets, of which compaction may have left far fewer" in screen.pictures[0]
    assert "its up to 51 records" in dialog


@pytest.mark.extended
@pytest.mark.parametrize(
    ("keys", "command"),
    [
        (["a", *"new", "enter", *"6", "enter", *"3", "enter", *"retention.ms = 60000", "enter"],
         "kcluster topic create new -p 6 -r 3 -X retention.ms=60000"),
        (["a", *"new", "ctrl+s"], "kcluster topic create new"),
        (["m", "backspace", *"4", "ctrl+s"], "kcluster topic alter made -p 4"),
        (["m", "down", "ctrl+u", *"segment.ms=5000", "ctrl+s"],
         "kcluster topic alter made -X segment.ms=5000 --delete-config retention.ms"),
        (["d", "y"], "kcluster topic delete made"),
        (["x"], "kcluster topic cleanup made"),
        (["d", "enter"], ""),
        (["d", "n"], ""),
        (["w", *"k 1", "enter", *'{"a": 1}', "enter", *"source=web", "enter", *"0", "enter"],
         "kcluster produce made '{\"a\": 1}' -k 'k 1' -H source=web -p 0"),
        (["w", *"k", "ctrl+s"], "kcluster produce made -k k -i jsonl <<< '{\"value\": null}'"),
        (["w", "down", *"-5", "ctrl+s"], "kcluster produce made < FILE"),
    ],
)  # fmt: skip
def test_keys_change_topics_and_show_the_command(
    screen: Screen, keys: Sequence[str], command: str
) -> None:
    screen.settings = {"made": {"retention.ms": "5000"}}
    screen.topic.write(0, Record(b"v", timestamp=NOON_MS))
    screen.see(LARGE, "T", *"/made", "enter", *keys)
    assert screen.commands == ([command] if command else [])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        (["a", "ctrl+s"], "the empty string is not allowed"),
        (["a", *"a b", "ctrl+s"], "one or more characters"),
        (["a", *"orders", "ctrl+s"], "there is already a topic orders"),
        (["a", *"new", "down", *"many", "ctrl+s"], "'many' is not a number"),
        (["a", *"new", "down", *"0", "ctrl+s"], "at least one partition"),
        (["a", *"new", "down", "down", "down", *"retention=5", "ctrl+s"], "Unknown topic config"),
        (["a", *"new", "down", "down", "down", *"5s", "ctrl+s"], "'5s' is not SETTING=VALUE"),
        (["m", "backspace", *"1", "ctrl+s"], "made has 2 partitions, and can only get more"),
        (["t", *"soon", "ctrl+s"], "'soon' is not a position"),
        (["t", *"5", "ctrl+s"], "an offset needs a partition"),
        (["t", *"5", "enter", *"7", "enter"], "made has the partitions 0 to 1"),
        (["w", "down", "down", *"web", "ctrl+s"], "'web' is not NAME=VALUE"),
        (["w", "up", "down", "down", "down", *"x", "ctrl+s"], "'x' is not the number of a"),
    ],
)  # fmt: skip
def test_a_form_says_what_is_wrong_and_stays_open(
    screen: Screen, keys: Sequence[str], problem: str
) -> None:
    text = screen.see(LARGE, "T", *"/made", "enter", *keys)
    assert problem in text
    assert "next field; in the last: submit" in text
    assert not screen.commands


@pytest.mark.extended
def test_a_trim_asks_with_the_number_of_records_that_it_deletes(screen: Screen) -> None:
    for number in range(10):
        screen.topic.write(1, Record(b"v", timestamp=NOON_MS + number))
    keys = ["T", *"/made", "enter", "t", *"4", "enter", *"1", "enter"]
    text = screen.see(LARGE, *keys, ["delete 4 records of made-1?"], "y")
    assert screen.commands == ["kcluster topic trim made-1 --before 4"]
    keys_with_zero = ["0" if key == "4" else key for key in keys]
    assert "made-1 has no records before 0" in screen.see(LARGE, *keys_with_zero, ["no records"])
    assert "topics" in text


@pytest.mark.extended
def test_what_deletes_records_later_is_asked_for_too(screen: Screen) -> None:
    screen.settings = {"made": {"cleanup.policy": "compact"}}
    screen.topic.write(0, Record(b"v", b"k", timestamp=NOON_MS))
    start = ["T", *"/made", "enter"]
    less = ["m", "enter", "end", *" retention.ms=1000", "enter"]
    assert "old records may be deleted" in screen.see(LARGE, *start, *less)
    screen.settings["made"]["retention.ms"] = "-1"
    none = ["m", "enter", "ctrl+u", *"cleanup.policy=compact,delete", "enter"]
    assert "old records may be deleted" in screen.see(LARGE, *start, *none)
    tombstone = ["w", *"k", "ctrl+s"]
    assert "records with the key k" in screen.see(LARGE, *start, *tombstone)
    assert not screen.commands


def test_a_read_only_screen_changes_no_topic(screen: Screen) -> None:
    screen.view.is_read_only = True
    text = screen.see(LARGE, "T", *"amtdw")
    assert "--read-only" in text
    assert "a create" not in text


def test_defaults_of_the_brokers_count_also_if_each_topic_has_settings(screen: Screen) -> None:
    screen.defaults["cleanup.policy"] = "compact"
    for partition in screen.update().snapshot.partitions:
        screen.settings[partition.topic] = {"segment.ms": "60000"}
    start = ("T", ["compact"], "slash", *"made", "enter")
    screen.see(LARGE, *start, "w", "k", "ctrl+s", ["records with the key k"])
    assert not screen.commands


@pytest.mark.extended
def test_a_topic_shows_its_subjects_and_their_latest_schemas(screen: Screen) -> None:
    choose = ("T", "slash", *"made", "enter")
    with served.running() as registry:
        registry.add("made-value", served.record("Order", item="string", price="long"))
        registry.add("made-value", served.record("Order", item="string"))
        registry.add("other-value", "string")
        screen.view.registry = registry.client
        text = screen.see(
            LARGE,
            *choose,
            ["subjects  made-value", "i schemas"],
            "i",
            ["made-value: version 2, id 2, AVRO", '"name": "item"'],
        )
    assert "price" not in text and "other-value" not in text
    screen.see(LARGE, *choose, "i", ["cannot reach the schema registry"])


@pytest.mark.parametrize(
    ("answer", "commands"), [("y", ["kcluster produce made tea --no-schema"]), ("n", [])]
)
def test_a_plain_record_for_a_topic_with_a_schema_needs_a_confirmation(
    screen: Screen, answer: str, commands: list[str]
) -> None:
    write = ["T", *"/made", "enter", "w", "down", *"tea", "ctrl+s"]
    with served.running() as registry:
        registry.add("made-value", "string")
        screen.view.registry = registry.client
        screen.see(LARGE, *write, ["lacks the schema of made-value"], answer)
    assert screen.commands == commands


def test_a_slow_registry_does_not_delay_the_defaults_of_retention(screen: Screen) -> None:
    responds = threading.Event()
    screen.view.registry = mock.Mock(subjects=lambda: responds.wait(60) and ["made-value"])
    try:
        screen.see(LARGE, "T", *"/made", "enter", [" 1d "], responds.set, ["subjects  made-value"])
    finally:
        responds.set()
