"""The pages about consumer groups, with fixed data and no cluster."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable, Sequence

import msgspec
import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.results import Tasks
from kcluster.observe.readers import Reader, ReaderPartition
from kcluster.tui.app import Top
from kcluster.tui.groups import actions
from kcluster.tui.groups import rows as group_rows
from kcluster.tui.groups.members import StartedMembers
from kcluster.tui.groups.watch import FetchedGroups, GroupWatch
from kcluster.tui.page import Page
from kcluster.tui.pages.group import GroupDetailPage
from kcluster.tui.pages.groups import Groups
from kcluster.tui.widgets.dialog import Form, Menu
from kcluster.tui.widgets.lines import plain_text, width_of
from kcluster.tui.widgets.symbols import ASCII
from kcluster.wire.bus.monitoring import ShareRange
from tests.support.observe.shares import HELD, state
from tests.support.tui import examples, group_examples
from tests.support.tui.screens import assert_golden, text_of


@pytest.fixture(autouse=True)
def _no_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pages ask no brokers."""
    for page in (Groups, GroupDetailPage):
        monkeypatch.setattr(page, "every_s", 0.0)


PAGE_TOP = 5
"""The lines above the page: the bar, the header and the brokers."""


def shown(size: tuple[int, int], keys: Sequence[str], watch: GroupWatch | None = None) -> str:
    """The TUI after G and these keys."""

    async def run() -> str:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=size) as pilot:
            await pilot.press("G")
            assert isinstance(app.current_page, Groups)
            app.current_page.watch = watch or group_examples.some()
            await pilot.press(*keys)
            app.draw()
            await pilot.pause()
            return text_of(app)

    return asyncio.run(run())


@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
@pytest.mark.parametrize(
    ("name", "keys"), [("groups", ["down"]), ("group", ["down", "enter", "down"])]
)
def test_the_pictures_of_the_groups(size: tuple[int, int], name: str, keys: Sequence[str]) -> None:
    lines = shown(size, keys).splitlines(keepends=True)
    page = "".join(lines[PAGE_TOP:-1])
    assert_golden("{}-{}x{}".format(name, *size), page)


@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
def test_the_picture_of_readers_without_a_group(size: tuple[int, int]) -> None:
    def reader(name: str, lag: int | None, *, is_connected: bool = True) -> Reader:
        partitions = [ReaderPartition(0, None if lag is None else 5, 9000, lag)]
        return Reader(
            name=name,
            topic="orders",
            client_ids=[name],
            is_connected=is_connected,
            idle_ms=4000,
            lag=lag,
            partitions=partitions,
            topic_partitions=1,
        )

    watch = group_examples.some()
    watch.readers = [
        reader("audit", 0),
        reader("flink-*", 8200, is_connected=False),
        reader("report\x1b[31m", None),
        reader("spark-kafka-source-1724113985", 12),
    ]
    lines = shown(size, [], watch).splitlines(keepends=True)
    assert_golden("readers-{}x{}".format(*size), "".join(lines[PAGE_TOP:-1]))


def test_the_page_of_a_streams_group_shows_processes_and_tasks() -> None:
    tasks = Tasks(["0_0"], ["0_1"])
    thread = group_examples.member(1, group_examples.partitions("orders", 1))
    thread = msgspec.structs.replace(thread, process_id="3f2a9c01-77", tasks=tasks)
    app = group_examples.group("app", [thread], type="streams")
    watch = group_examples.watched(group_examples.Reading(app))
    text = shown((80, 24), ["enter", "down"], watch)
    assert "1 member in 1 process" in text
    assert re.search("▸ +process 3f2a9c01   active 0_0   standby 0_1 ", text)
    assert "an existing or a new one" in shown((80, 24), ["enter", "a"], watch)


def test_the_page_of_a_share_group_shows_who_holds_which_records() -> None:
    orders = group_examples.partitions("orders", 1)
    members = [
        msgspec.structs.replace(group_examples.member(1, orders, client="worker"), member=id)
        for id in (HELD.member_id, "member-654321")
    ]
    jobs = group_examples.group("jobs", members, type="share")
    watch = group_examples.watched(group_examples.Reading(jobs), seconds=1)
    ranges = HELD, ShareRange(8, 40, "acknowledged", 1), ShareRange(41, 49, "available", 1)
    fetched = FetchedGroups(
        at_ms=2_000,
        listed=None,
        committed={"jobs": {orders[0]: 7}},
        described=[jobs],
        unfinished={"jobs": {orders[0]: 10}},
        in_flight={"jobs": {orders[0]: state(*ranges)}},
    )
    watch.apply_fetched(fetched, group_examples.snapshot({orders[0]: 50}))
    lines = shown((80, 24), ["enter", "down", "down"], watch).splitlines(keepends=True)
    assert_golden("share-group-80x24", "".join(lines[PAGE_TOP:-1]))


def test_the_page_of_a_share_group_shows_records_that_wait_for_their_dead_letter() -> None:
    [orders] = group_examples.partitions("orders", 1)
    jobs = group_examples.group("jobs", [], type="share")
    watch = group_examples.watched(group_examples.Reading(jobs), seconds=1)
    waiting = state(ShareRange(7, 7, "archiving", 5))
    states = {orders: msgspec.structs.replace(waiting, dead_letter_topic="dlq.jobs")}
    fetched = FetchedGroups(
        at_ms=2_000,
        listed=None,
        committed={"jobs": {orders: 7}},
        described=[jobs],
        unfinished={},
        in_flight={"jobs": states},
    )
    watch.apply_fetched(fetched, group_examples.snapshot({orders: 50}))
    assert "has ended; waits for the write to dlq.jobs" in shown((80, 24), ["enter"], watch)


@pytest.mark.extended
def test_groups_are_found_by_state_and_topic() -> None:
    text = shown((80, 24), [*"/empty", "enter"])
    assert "archive" in text
    assert "page-views" not in text
    assert "page-views" in shown((80, 24), [*"/clicks", "enter"])


def test_partitions_are_ordered_by_lag_across_members() -> None:
    orders = group_examples.partitions("orders", 12)
    team = group_examples.group("team", [group_examples.member(1, orders)])
    reads = {tp: tp.partition * 10 for tp in orders}
    watch = group_examples.watched(
        group_examples.Reading(team, read=reads), written={"orders": 200}
    )
    lines = shown((120, 40), ["enter", "o"], watch).splitlines()
    rows = [
        line.split()[1].lstrip("▸") for line in lines if "orders-" in line and "why" not in line
    ]
    assert len(rows) == 12
    assert "kcluster …000001" in next(line for line in lines if "orders-11" in line)


def rows_of(watch: GroupWatch, name: str) -> list[list[str]]:
    """The words in the rows of the members and partitions of a group."""
    group = watch.groups[name]
    return [
        plain_text(
            group_rows.draw_row(
                row=row, group=group, watch=watch, width=78, longest=0, symbols=ASCII
            )
        ).split()
        for row in group_rows.rows_by_member(group)
    ]


@pytest.mark.parametrize(("seconds", "rate"), [(3, "-"), (8, "100")])
def test_a_member_has_no_rate_until_it_is_measured(seconds: int, rate: str) -> None:
    member = group_examples.member(1, group_examples.partitions("orders", 2))
    reading = group_examples.Reading(group_examples.group("new", [member]), read=50, lag=500)
    assert rows_of(group_examples.watched(reading, seconds=seconds), "new")[0][-1] == rate


def test_a_rebalance_does_not_count_as_time_in_which_members_read_nothing() -> None:
    [tp] = partitions = group_examples.partitions("orders", 1)
    watch = group_examples.watched(
        group_examples.Reading(group_examples.group("g", []), own=partitions)
    )
    for second in range(8):  # The rebalance takes 3 s, and the first commit comes 5 s after it.
        state = "PreparingRebalance" if second < 3 else "Stable"
        group = group_examples.group("g", [group_examples.member(1, partitions)], state)
        fetched = FetchedGroups(
            121_000 + second * 1000, None, {"g": {tp: group_examples.START}}, [group]
        )
        watch.apply_fetched(fetched, group_examples.snapshot({tp: 2 * group_examples.START}))
    assert rows_of(watch, "g")[0][-1] == "-"


def test_records_that_were_deleted_unread_are_named_and_are_no_lag() -> None:
    [tp] = partitions = group_examples.partitions("orders", 1)
    watch = group_examples.watched(
        group_examples.Reading(group_examples.group("g", []), own=partitions)
    )
    at = group_examples.START
    watch.apply_fetched(
        FetchedGroups(121_000, None, {"g": {tp: at}}, []),
        group_examples.snapshot({tp: at + 100}, start=at + 60),
    )
    assert watch.groups["g"].history.lag == 40
    lags = [row[4] if row[0] == "no" else row[3] for row in rows_of(watch, "g")]
    assert lags == ["40", "40"]
    text = shown((80, 24), [], watch)
    assert "60 records were deleted before they were read: orders-0" in text
    preview = actions.preview_reset(
        {tp: at}, {tp: at + 100}, watch.groups["g"].history.deleted_unread_counts
    )
    assert preview[-1] == "40 records will be skipped"


@pytest.mark.parametrize("width", [80, 160, 200])
def test_long_names_of_groups_and_their_partitions_are_cut_only_without_room(width: int) -> None:
    topic = "payments." * 7 + "v2"
    name = "settlement." * 6 + "eu"
    member = group_examples.member(1, group_examples.partitions(topic, 12))
    member = msgspec.structs.replace(member, host="192.168.100.200")
    reading = group_examples.Reading(group_examples.group(name, [member]))
    top = Top(examples.view_after_a_kill())
    groups = Groups(top)
    groups.watch = group_examples.watched(reading, seconds=1)
    for page in (groups, GroupDetailPage(top, groups.watch, groups.members, name)):
        text = "\n".join(map(plain_text, page.draw(width, 56)))
        assert "at 192.168.100.200  12 partitions" in text
        partition_name = "…-11 " if width == 80 else f"{topic}-11 "
        assert partition_name in text
        assert width == 80 or text.count("…") == text.count("kcluster …000001")


def test_a_screen_without_groups_says_how_to_create_one() -> None:
    assert "asking the brokers" in shown((80, 24), [], GroupWatch())
    empty = GroupWatch()
    empty.apply_fetched(FetchedGroups(0, [], {}, []), None)
    assert "kcluster consume TOPIC -g GROUP" in shown((100, 30), [], empty)


def test_a_group_that_was_deleted_says_so() -> None:
    async def run() -> str:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(80, 24)) as pilot:
            app.open(GroupDetailPage(app, group_examples.some(), StartedMembers(), "gone"))
            await pilot.press("down", "enter")
            await pilot.pause()
            return text_of(app)

    assert "does not exist any more" in asyncio.run(run())


@pytest.mark.extended
def test_every_row_fits_for_each_size() -> None:
    app = Top(examples.view_after_a_kill())
    groups = Groups(app)
    groups.watch = group_examples.some()
    pages: list[Page] = [groups]
    pages += [
        GroupDetailPage(app, groups.watch, groups.members, name) for name in groups.watch.groups
    ]
    for page in pages:
        for width in (60, 79, 100, 130, 200, 300):
            for height in (12, 16, 20, 33, 40, 70):
                lines = page.draw(width, height)
                assert len(lines) == height, (page.name, width, height)
                assert {width_of(plain_text(line)) for line in lines} == {width}


# --- actions ------------------------------------------------------------------------------


def after(keys: Sequence[str], watch: GroupWatch | None = None) -> Top:
    """The application after G and these keys, in a window that shows the last line and menus."""

    async def run() -> Top:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(120, 40)) as pilot:
            await pilot.press("G")
            assert isinstance(app.current_page, Groups)
            app.current_page.watch = watch or group_examples.some()
            await pilot.press(*keys)
            await pilot.pause()
        return app

    return asyncio.run(run())


@pytest.mark.parametrize(("key", "participle"), [("m", "reset"), ("d", "deleted")])
def test_a_group_with_members_can_be_neither_reset_nor_deleted(key: str, participle: str) -> None:
    for keys in ([key], ["enter", key]):
        dialog = after(keys).dialog
        assert isinstance(dialog, Menu)
        assert dialog.facts[0] == f"it has members, so it cannot be {participle}"
        assert dialog.facts[-1].endswith(" at 127.0.0.1")


@pytest.mark.extended
def test_a_reset_concerns_the_chosen_partition_or_all() -> None:
    assert "3 partitions" not in menu(after([*"/archive", "enter", "m"]))
    assert "audit-0" in menu(after([*"/archive", "enter", "enter", "down", "m"]))
    assert "1 partition" in menu(after([*"/archive", "enter", "enter", "down", "m", "a"]))


def menu(app: Top) -> str:
    assert isinstance(app.dialog, Menu)
    return app.dialog.title


@pytest.mark.extended
def test_a_reset_is_computed_shown_and_asked_for_before_it_happens(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    tp = TopicPartition("audit", 0)
    targets = []

    def work(self: Top, function: Callable[[], object], then: Callable[[object], object]) -> None:
        then(function())

    def compute(*args: object) -> dict[TopicPartition, int]:
        targets.append(args[-1])
        return {tp: 60}

    done: list[str] = []
    monkeypatch.setattr(Top, "run_in_thread", work)
    monkeypatch.setattr(Top, "perform_action", lambda self, action: done.append(action.command))
    monkeypatch.setattr("kcluster.tui.view.View.admin", lambda *_: contextlib.nullcontext())
    monkeypatch.setattr(actions, "compute_reset_offsets", compute)
    choose = [*"/archive", "enter", "enter", "down", "m"]
    app = after([*choose, "s"])
    assert isinstance(app.dialog, Menu)
    committed = 100_000 + 3 * group_examples.SECONDS - 51
    assert app.dialog.facts == [
        f"audit-0: {committed} → 60",
        f"{committed - 60:,} records will be read again",
    ]
    assert not done
    after([*choose, "s", "enter"])
    assert not done, "Enter alone changes nothing"
    after([*choose, "s", "y"])
    after([*choose, "o", *"-100", "enter", "enter", "y"])
    after([*choose, "o", "down", *"-100", "enter", "y"])
    assert [line.partition("kcluster ")[2] for line in done] == [
        "group reset archive --to start --topic audit:0",
        "group reset archive --to -100 --topic audit:0",
        "group reset archive --shift -100 --topic audit:0",
    ]
    assert targets[-3:] == [
        OffsetSpec(OffsetSpecType.START),
        OffsetSpec(OffsetSpecType.LAST, 100),
        -100,
    ]


def test_a_wrong_position_is_explained_in_the_form() -> None:
    app = after([*"/archive", "enter", "m", "o", *"soon", "enter", "enter"])
    assert isinstance(app.dialog, Form)
    assert "'soon' is not a position" in app.dialog.problem


def test_a_question_lists_a_few_partitions_and_sums_up_the_others() -> None:
    orders = group_examples.partitions("orders", 12)
    lines = actions.preview_reset(dict.fromkeys(orders[1:], 100), dict.fromkeys(orders, 90), {})
    assert lines[:2] == ["orders-0: no offset → 90", "orders-1: 100 → 90"]
    assert lines[8:] == ["and 4 other partitions", "110 records will be read again"]
    assert (
        actions.preview_reset({orders[0]: 5}, {orders[0]: 9}, {})[1] == "4 records will be skipped"
    )


@pytest.mark.extended
def test_a_group_is_deleted_after_a_question(monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[str] = []
    monkeypatch.setattr(Top, "perform_action", lambda self, action: done.append(action.command))
    after([*"/archive", "enter", "d", "enter"])
    assert not done
    after([*"/archive", "enter", "d", "y"])
    assert [line.partition("kcluster ")[2] for line in done] == ["group delete archive"]


def test_a_member_that_this_screen_has_not_started_stays() -> None:
    assert "has not started a member of billing" in after(["x"]).view.note
    assert "has not started this member" in after(["enter", "x"]).view.note


def test_members_are_started_for_the_topics_of_the_group(monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[tuple[str, list[str]]] = []

    class Started(StartedMembers):
        def start(self, cluster: str, group: str, arguments: Sequence[str]) -> None:
            started.append((group, list(arguments)))

    monkeypatch.setattr("kcluster.tui.pages.groups.StartedMembers", Started)
    after("aa")
    after("as")
    after([*"an", *"new", "enter", "enter", "enter"])
    orders = ["orders", "-g", "billing", "--from", "start"]
    assert started == [
        ("billing", orders),
        ("billing", [*orders, "--rate", "10"]),
        ("new", ["orders", "-g", "new", "--from", "start"]),
    ]


def test_the_name_of_each_group_is_measured_once_for_a_picture(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    page = Groups(Top(examples.view_after_a_kill()))
    page.watch = group_examples.some()
    measured: list[str] = []

    def measure(text: str) -> int:
        measured.append(text)
        return width_of(text)

    monkeypatch.setattr("kcluster.tui.pages.groups.width_of", measure)
    page.draw(120, 40)
    assert sorted(measured) == sorted(page.watch.groups)


def test_a_cursor_that_was_never_moved_stays_on_its_group_when_the_order_changes() -> None:
    page = Groups(Top(examples.view_after_a_kill()))
    page.watch = group_examples.some()
    page.draw(80, 24)
    selected = page.group
    page.watch.groups_by_urgency().reverse()
    assert page.group is selected is page.rows()[-1]


def test_the_picture_of_the_workers_of_connect() -> None:
    members = [group_examples.member(number, [], client="connect") for number in (1, 2)]
    workers = msgspec.structs.replace(
        group_examples.group("connect-cluster", members),
        protocol_type="connect",
        protocol="sessioned",
    )
    watch = group_examples.watched(group_examples.Reading(workers))
    assert_golden("group-connect-80x24", shown((80, 24), ["enter"], watch))
