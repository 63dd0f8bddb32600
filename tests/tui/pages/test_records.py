"""The page with the records of a topic, and the one with a whole record."""

from __future__ import annotations

import json

import pytest

from kcluster.errors import ErrorCode
from kcluster.tui.pages.record import SHOWN_BYTES
from kcluster.wire.messages.fetch import FetchableTopicResponse, FetchResponse, PartitionData
from kcluster.wire.records.batches import Record
from tests.support.client_core.fake_cluster import old_message
from tests.support.registry import served
from tests.support.tui.examples import NOON_MS
from tests.support.tui.page_driver import Screen
from tests.support.tui.screens import assert_golden

OPEN_MADE = ("T", "slash", *"made", "enter", "enter")
SMALL = (80, 24)
LARGE = (120, 40)


def order(number: int) -> Record:
    value = {"order": number, "items": ["tea", "milk"], "paid": number % 2 == 0}
    return Record(
        json.dumps(value).encode(),
        b"user-%d" % (number % 7),
        [("source", b"web")],
        NOON_MS - 60_000 + 250 * number,
    )


def fill(screen: Screen) -> None:
    """One record of each kind at the end of many ordinary ones."""
    first, second = screen.topic.logs
    for number in range(60):
        screen.topic.write(number % 2, order(number))
    at_ms = NOON_MS - 1_000
    first.add([Record(None, b"user-3", timestamp=at_ms)])
    second.add([Record(b"", None, timestamp=at_ms + 1)])
    second.add([Record(bytes(range(40)), b"\xff\0", timestamp=at_ms + 2)])
    first.add([Record("日本語のテキスト🙂 ".encode() * 20, b"wide", timestamp=at_ms + 3)])
    first.add([Record(b"x" * 3_000_000, b"large", timestamp=at_ms + 4)])
    second.add([Record(b"taken back", b"user-5", timestamp=at_ms + 5)], producer=7)
    second.mark(7, is_commit=False, first=second.end - 1, at_ms=at_ms + 6)
    second.add([Record(b"not yet", b"user-6", timestamp=at_ms + 7)], producer=8)


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_the_picture_of_the_newest_records(screen: Screen, size: tuple[int, int]) -> None:
    fill(screen)
    text = screen.see(size, *OPEN_MADE, ["not yet", "user-0"])
    assert_golden("records-{}x{}".format(*size), text)


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_the_picture_of_a_whole_record(screen: Screen, size: tuple[int, int]) -> None:
    screen.topic.write(0, order(1))
    text = screen.see(size, *OPEN_MADE, ["user-1"], "enter")
    assert_golden("record-{}x{}".format(*size), text)


def rows(text: str) -> list[str]:
    """The rows of the list, without its frame."""
    lines = [line for line in text.splitlines() if line.startswith("│")]
    return [line.strip("│▸ ") for line in lines[1:] if line.strip("│▸ ")]


def numbered(screen: Screen, count: int) -> None:
    for number in range(count):
        screen.topic.write(0, Record(b"value %d" % number, timestamp=NOON_MS + number))


def test_a_jump_shows_the_record_at_an_offset_first(screen: Screen) -> None:
    numbered(screen, 500)
    text = screen.see(SMALL, *OPEN_MADE, ["value 499"], "j", *"123", "enter", ["value 123"])
    assert "value 123" in rows(text)[0]
    assert "123 before, 376 after" in text
    text = screen.see(SMALL, *OPEN_MADE, ["value 499"], "home", ["value 0"])
    assert "value 0" in rows(text)[0]
    assert "not a position" in screen.see(SMALL, *OPEN_MADE, "j", *"soon", "enter")


def test_a_user_who_may_not_read_is_told_so(
    screen: Screen, monkeypatch: pytest.MonkeyPatch
) -> None:
    numbered(screen, 5)
    denied = PartitionData(partition_index=0, error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    response = FetchResponse(responses=[FetchableTopicResponse(topic="made", partitions=[denied])])
    monkeypatch.setattr(screen.topic, "_answer", lambda ask: response)
    assert "reading" not in screen.see(SMALL, *OPEN_MADE, ["lacks the permission READ"])


def test_an_old_message_format_is_named(screen: Screen, monkeypatch: pytest.MonkeyPatch) -> None:
    numbered(screen, 1)
    old = PartitionData(partition_index=0, records=memoryview(old_message(0, b"x")))
    response = FetchResponse(responses=[FetchableTopicResponse(topic="made", partitions=[old])])
    monkeypatch.setattr(screen.topic, "_answer", lambda ask: response)
    assert "reading" not in screen.see(SMALL, *OPEN_MADE, ["an old message format"], lambda: None)


@pytest.mark.extended
def test_the_list_goes_on_above_the_first_row(screen: Screen) -> None:
    numbered(screen, 900)
    text = screen.see(SMALL, *OPEN_MADE, ["value 899"], *["pageup"] * 34, ["value 400 "])
    assert "live" not in text


def test_the_picture_of_a_search_for_all_words_in_any_case(screen: Screen) -> None:
    fill(screen)
    value = b"x" * 50_000 + b" far inside: TRUE"
    screen.topic.write(0, Record(value, b"user-6", timestamp=NOON_MS))
    text = screen.see(SMALL, *OPEN_MADE, *"/User-6 true", "enter", ["searched all"])
    assert_golden("matches-80x24", text)


def test_a_match_far_back_is_shown_between_its_neighbours(screen: Screen) -> None:
    screen.topic.write(1, *(Record(b"<%d>" % n, timestamp=NOON_MS + n) for n in range(3_000)))
    text = screen.see(
        SMALL,
        *OPEN_MADE,
        *"/<77>",
        "enter",
        ["1 match", "searched all 3,000 offsets"],
        "enter",
        ["partition 1", "<72>", "<82>"],
        "escape",
        ["1 match"],
        "escape",
    )
    [chosen] = [line for line in screen.pictures[1].splitlines() if line.startswith("│▸")]
    assert "<77>" in chosen
    assert "records of made, all partitions" in text


def test_escape_stops_a_search_that_says_how_far_it_has_looked(screen: Screen) -> None:
    numbered(screen, 300)
    screen.topic.refused_below = 100

    def answer() -> None:
        screen.topic.refused_below = 0

    screen.see(
        SMALL,
        *OPEN_MADE,
        *"/99",
        "enter",
        ["waits for partition 0: NOT_LEADER"],
        "escape",
        answer,
        ["2 matches", "searched 66% of 300 offsets", "stopped"],
        "right",
        ["3 matches"],
    )


def test_one_partition_can_be_shown_alone(screen: Screen) -> None:
    fill(screen)
    text = screen.see(SMALL, *OPEN_MADE, ["not yet"], "right", ["partition 0", "large"])
    assert {row.split()[0] for row in rows(text)} == {"0"}
    assert "all partitions" in screen.see(SMALL, *OPEN_MADE, "right", "left")


@pytest.mark.extended
def test_the_format_changes_how_contents_are_shown(screen: Screen) -> None:
    screen.topic.write(0, Record(b'{"a":  1}', timestamp=NOON_MS))
    assert '{"a":1}' in screen.see(SMALL, *OPEN_MADE, ['{"a"'])
    assert '{"a": 1}' in screen.see(SMALL, *OPEN_MADE, ['{"a"'], "f")
    assert "7b 22 61" in screen.see(SMALL, *OPEN_MADE, ['{"a"'], "f", "f", "f")


def test_a_copied_record_is_the_line_that_consume_prints(screen: Screen) -> None:
    screen.topic.write(1, Record(b"\xff", b"k", [("source", b"web")], NOON_MS))
    screen.topic.write(1, Record(b"x" * 100_000, timestamp=NOON_MS + 1))
    copied = "copied as JSON, if the terminal allows it: made-1, offset"
    screen.see(
        LARGE,
        *OPEN_MADE,
        ["98K"],
        "y",
        [f"{copied} 1", "some terminals"],
        "up",
        "y",
        [f"{copied} 0"],
    )
    large, small = map(json.loads, screen.copied)
    assert large["value"] == "x" * 100_000, "the whole value, though the list has only a part"
    assert small == {
        "topic": "made",
        "partition": 1,
        "offset": 0,
        "timestamp": NOON_MS,
        "key": "k",
        "value_base64": "/w==",
        "headers": {"source": "web"},
    }


HOSTILE = [
    "\x1b[2J\x1b]0;title\x07red \x1b[31malert",
    "\u202egnp.exe \u2066isolate\u2069 \u200bzero\ufeff",
    "[bold red]markup[/] [@click=app.quit]here[/]",
    "line one\nline two\r\ttab\x0b\x0c\x85\u2028end",
    "e\u0301" * 40 + "👩‍👩‍👧‍👦🇩🇪" * 10,
    "\x9b31m C1 \x90 controls",
    '{"escaped": "\\u001b[2J \\u202e"}',
]


@pytest.mark.extended
@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_text_in_records_never_reaches_the_terminal_as_a_command(
    screen: Screen, size: tuple[int, int]
) -> None:
    for number, text in enumerate(HOSTILE):
        content = text.encode()
        headers = [(text, content), ("name", content)]
        screen.topic.write(0, Record(content, content, headers, NOON_MS + number))
    steps: list[str | list[str]] = [*OPEN_MADE, ["escaped"]]
    for _ in HOSTILE:
        steps += [
            "enter",
            ["leader epoch"],
            "f",
            ["shown as"],
            "f",
            ["shown as"],
            "f",
            ["shown as bytes"],
            "f",
        ]
        steps += ["escape", ["records of made"], "up"]
    screen.see(size, *steps)
    assert len(screen.pictures) > 4 * len(HOSTILE)
    for page in screen.pictures:
        lines = page.replace("👩\u200d👩\u200d👧\u200d👦", "").splitlines()
        assert all(line.isprintable() for line in lines), page
    assert "[bold red]markup[/]" in screen.pictures[0]


@pytest.mark.parametrize("bytes_before_cut", [1, 2, 3])
def test_a_long_text_is_text_also_if_it_is_cut_inside_a_character(
    screen: Screen, bytes_before_cut: int
) -> None:
    value = ("tea " * SHOWN_BYTES)[: SHOWN_BYTES - bytes_before_cut] + "🙂 and milk"
    screen.topic.write(0, Record(value.encode(), b"long", timestamp=NOON_MS))
    text = screen.see(SMALL, *OPEN_MADE, ["long"], "enter", [" of 9"], "end", ["y copies all"])
    assert "tea tea" in text
    assert "�" not in text


def test_one_goes_from_a_whole_record_to_the_next(screen: Screen) -> None:
    numbered(screen, 9)
    start = [*OPEN_MADE, ["value 8"], "up", "enter", ["offset 7"]]
    assert "offset 6 " in screen.see(SMALL, *start, "left")
    assert "offset 8 " in screen.see(SMALL, *start, "right", "right")


def test_an_empty_topic_says_how_to_write_a_record(screen: Screen) -> None:
    assert "no records; w writes one" in screen.see(SMALL, *OPEN_MADE, ["no records"])


def test_a_topic_that_is_deleted_or_grows_is_followed(screen: Screen) -> None:
    numbered(screen, 3)

    def grow() -> None:
        screen.topic.logs.append(type(screen.topic.logs[0])())
        screen.topic.write(2, Record(b"third partition", timestamp=NOON_MS))

    assert "third partition" in screen.see(SMALL, *OPEN_MADE, ["value 2"], grow, ["third"])
    text = screen.see(SMALL, *OPEN_MADE, ["value 2"], screen.topic.logs.clear, ["deleted"])
    assert "value 2" in text, "what was read stays"


def test_a_partition_and_its_records_are_one_key_apart(screen: Screen) -> None:
    numbered(screen, 3)
    steps = [*OPEN_MADE, ["value 2"], "tab", ["WHOLE LOG", "tab records"]]
    screen.see(LARGE, *steps, "tab", ["records of made, all partitions"])
    screen.see(LARGE, *"/made-0", "enter", "enter", "tab", ["records of made, partition 0"])


def test_a_wide_screen_shows_a_long_key_whole(screen: Screen) -> None:
    key = "5d2c1f0a-77aa-4c0e-9b1d-0123456789ab"
    screen.topic.write(0, Record(b"paid", key=key.encode(), timestamp=NOON_MS))
    assert key in screen.see((160, 20), *OPEN_MADE, ["paid"])


def test_keys_and_values_with_a_schema_are_shown_as_json(screen: Screen) -> None:
    with served.running() as registry:
        registry.add("made-value", served.record("Order", item="string"))
        screen.view.registry = registry.client
        screen.topic.write(0, Record(b"\0\0\0\0\x09unknown", timestamp=NOON_MS))
        large = b"\0\0\0\0\1\xf6\x2e" + b"x" * 3000 + b"tea"
        screen.topic.write(0, Record(large, b"\0\0\0\0\1\x02k", timestamp=NOON_MS))
        screen.see(
            LARGE,
            *OPEN_MADE,
            ['{"item":"k"}', '{"item":"xx', "00 09 75", "has no schema 9"],
            "enter",
            ["value: AVRO, id 1", '"item": "xx'],
            "y",
            "f",
            "f",
            "f",
            ["00 00 00 00 01 f6"],
            "escape",
            "slash",
            *"tea",
            "enter",
            ['xtea"}'],
        )
    assert json.loads(screen.copied[0])["key_decoded"] == {"item": "k"}


def test_a_plain_value_among_decoded_ones_is_marked(screen: Screen) -> None:
    with served.running() as registry:
        registry.add("made-value", served.record("Order", item="string"))
        screen.view.registry = registry.client
        screen.topic.write(0, Record(b"\0\0\0\0\1\x06tea", timestamp=NOON_MS))
        screen.topic.write(0, Record(b'{"item":"pen"}', timestamp=NOON_MS))
        text = screen.see(LARGE, *OPEN_MADE, ['{"item":"tea"}', 'not decoded: {"item":"pen"}'])
    assert text.count("not decoded") == 1


@pytest.mark.extended
def test_a_search_finds_decoded_values_and_says_when_the_registry_is_down(screen: Screen) -> None:
    screen.topic.write(0, Record(b"\0\0\0\0\1\xce\x49", timestamp=NOON_MS))
    search = (*OPEN_MADE, "slash", *"4711", "enter")
    with served.running() as registry:
        registry.add("made-value", served.record("Order", id="long"))
        screen.view.registry = registry.client
        screen.see(LARGE, *search, ["1 match", '{"id":4711}'])
    text = screen.see(LARGE, *search, ["searched all", "searched only as stored"])
    assert "no record has these words" not in text
