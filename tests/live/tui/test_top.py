"""The TUI of a real cluster: keys that break it, and what is seen of it."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import time
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import groupby

import psutil
import pytest
from textual.pilot import Pilot

from kcluster import Cluster
from kcluster.basics.clock import format_time_of_day
from kcluster.basics.wording import pluralize
from kcluster.observe import watch as cluster_watch
from kcluster.observe.snapshot import ReplicaStatus
from kcluster.processes.datadir.journal import read_events
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.tui.app import Top
from kcluster.tui.pages.groups import Groups
from kcluster.tui.start import TuiLauncher
from kcluster.tui.view import EVENTS_BEFORE
from kcluster.tui.watch_feed import WatchFeed
from tests.support.commands import kcluster, program
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.tui.screens import text_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

SEEN_S = 30
STEP_S = 0.02

Story = Callable[["Screen"], Awaitable[None]]


def make_top(cluster: str, *, is_read_only: bool = False) -> Top:
    """Return the application for this cluster, without a terminal."""
    watch = WatchFeed(cluster)
    watch.start()
    return TuiLauncher(watch, is_read_only=is_read_only).create_app()


class Screen:
    """The application as a person has it, and who waits for what it shows."""

    def __init__(self, app: Top, pilot: Pilot[str]) -> None:
        self.app = app
        self.pilot = pilot

    @property
    def text(self) -> str:
        return text_of(self.app)

    async def press(self, *keys: str) -> None:
        """The pilot waits for an idle process after each key, which takes at least 40 ms. So the
        characters of a text are sent at once, in their order."""
        for is_text, same in groupby(keys, lambda key: len(key) == 1):
            if is_text:
                await asyncio.gather(*map(self.pilot.press, same))
            else:
                await self.pilot.press(*same)

    async def until(self, is_true: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + SEEN_S
        while not is_true():
            assert time.monotonic() < deadline, f"not seen in time: {what}\n{self.text}"
            await self.pilot.pause(STEP_S)

    async def until_seen(self, *words: str) -> None:
        await self.until(lambda: all(word in self.text for word in words), ", ".join(words))

    def replica(self, topic: str, broker: int) -> ReplicaStatus:
        assert self.app.view.snapshot is not None
        return next(
            replica
            for partition in self.app.view.snapshot.partitions
            if partition.topic == topic
            for replica in partition.replicas
            if replica.broker == broker
        )

    def row(self, topic: str) -> str:
        """Its line in the matrix; empty while it has none."""
        lines = [line for line in self.text.splitlines() if f"{topic}-0" in line]
        return next((line for line in lines if line.startswith("│")), "")


def play(story: Story, *, size: tuple[int, int] = (140, 40), is_read_only: bool = False) -> None:
    async def run() -> None:
        app = make_top("live", is_read_only=is_read_only)
        async with app.run_test(size=size) as pilot:
            screen = Screen(app, pilot)
            await screen.until(lambda: app.view.snapshot is not None, "the cluster")
            await story(screen)

    asyncio.run(run())


@pytest.fixture
def seen(cluster: LiveCluster) -> str:
    """A topic with a name that a row has room for."""
    return cluster.topic(f"seen{time.time_ns() % 10**6}")


def write(topic: str, records: int) -> None:
    lines = "".join(f"{number}\n" for number in range(records))
    command = [*program(), "produce", topic, "-c", "live"]
    subprocess.run(command, input=lines, text=True, check=True, capture_output=True, timeout=60)


@pytest.mark.extended
def test_a_kill_from_the_screen_is_seen_in_leader_isr_and_lag(
    cluster: LiveCluster, seen: str
) -> None:
    victim = cluster.leader(seen)
    write(seen, 10)

    async def story(screen: Screen) -> None:
        await screen.press("slash", *seen, "enter")
        await screen.until(lambda: "10" in screen.row(seen), "the records")
        assert screen.replica(seen, victim).role == "leader"
        await screen.press(str(victim), "k")
        assert f"kill broker {victim}" in screen.text
        await screen.press("9")
        await screen.until_seen(f"kcluster kill-broker {victim} -c live")
        await screen.until_seen("KILLED", "DEGRADED")
        await screen.until(
            lambda: screen.replica(seen, victim).role == "down" and " x " in screen.row(seen),
            "the broker down, in the matrix",
        )
        await screen.until(
            lambda: screen.app.current_page.selected_partition().leader not in (victim, -1),  # type: ignore[union-attr]
            "another leader",
        )
        partition = screen.app.current_page.selected_partition()
        assert partition is not None
        assert victim not in partition.isr
        await screen.until_seen("ISR", "ELECTION")
        await asyncio.to_thread(write, seen, 25)
        await screen.until(lambda: screen.replica(seen, victim).lag == 25, "its lag")
        await screen.until(lambda: " 25 " in screen.row(seen), "its lag in the matrix")
        await screen.press("enter")
        await screen.until_seen("leads since", "SIGKILL by kill-broker", f"broker {victim} killed")
        await screen.press("escape")
        await screen.press("r")
        await screen.until_seen(f"kcluster start-broker {victim} -c live")
        await screen.until(
            lambda: (
                screen.replica(seen, victim).role == "in-sync"
                and not screen.replica(seen, victim).lag
            ),
            "back in sync",
        )
        await screen.until_seen("HEALTHY")

    play(story)


def test_a_paused_broker_goes_on_when_p_is_pressed_again(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        await screen.press("3", "p")
        await screen.until_seen("kcluster pause-broker 3 -c live")
        await screen.until_seen("PAUSED")
        await screen.press("p")
        await screen.until_seen("kcluster resume-broker 3 -c live")
        await screen.until_seen("HEALTHY")

    play(story)


def test_the_coordinator_dies_and_comes_back_and_the_screen_lives(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        await screen.press("0", "k", "9")
        await screen.until_seen("kcluster kill-broker --coordinator -c live")
        await screen.until_seen("KILLED")
        await screen.press("r")
        await screen.until_seen("kcluster start-broker --coordinator -c live")
        await screen.until_seen("HEALTHY")

    play(story)


def test_each_kind_of_fault_is_in_the_header_and_on_its_brokers(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        await screen.until_seen("▲ FAULT ACTIVE", "4 faults: link 1-2, clients 2, disk 3, request")
        footers = next(line for line in screen.text.splitlines() if line.startswith("╰"))
        kinds = [re.findall("link|clients|disk|request", card) for card in footers.split("╯╰")]
        assert kinds == [["link", "request"], ["link", "clients", "request"], ["disk", "request"]]

    try:
        ok("fault", "link", "1-2", "--delay", "1ms", "-c", "live")
        ok("fault", "clients", "2", "-c", "live")
        ok("fault", "disk", "3", "--slow", "1ms", "-c", "live")
        ok("fault", "request", "--api", "Produce", "--delay", "1ms", "-c", "live")
        play(story, size=(140, 40))
    finally:
        ok("heal", "-c", "live")


@pytest.mark.extended
def test_the_steps_in_the_header_mend_three_faults_at_once(cluster: LiveCluster) -> None:
    ok("fault", "link", "1-3", "-c", "live")
    ok("pause-broker", "3", "-c", "live")
    ok("kill-broker", "2", "--coordinator", "-c", "live")

    async def story(screen: Screen) -> None:
        await screen.press("!")
        await screen.until_seen("broker 2 was killed", "broker 3 is paused", "link 1-3")
        for step in ("resume broker 3", "end fault", "start the coordinator, broker 2"):
            await screen.until_seen(f"press h to {step}")
            await screen.press("h")
        await screen.until_seen("HEALTHY")

    play(story, size=(80, 24))


@pytest.mark.extended
def test_a_load_that_ends_while_a_broker_is_down_says_why_it_is_incomplete(
    cluster: LiveCluster,
) -> None:
    async def story(screen: Screen) -> None:
        await screen.press("g")
        await screen.until(
            lambda: bool(re.search("acknowledged [1-9]", screen.text)), "acknowledged records"
        )
        await asyncio.to_thread(ok, "kill-broker", "2", "-c", "live")
        await screen.press("g")
        await screen.until_seen("INCOMPLETE  lost 0  broker 2 stayed down  r before g checks it")
        report = screen.app.view.load.report
        assert report is not None
        assert not [reason for reason in report.incomplete_reasons if "ISR" in reason], "it waited"
        await screen.press("r")
        await screen.until_seen("HEALTHY")

    play(story, size=(80, 24))


def test_the_menu_of_faults_carries_them_out(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        await screen.press("2", "c")
        assert "pause broker 2 for 5 s" in screen.text
        await screen.press("e")
        await screen.until_seen("kcluster elect-leaders")
        await screen.until_seen("preferred leaders lead their partitions")

    play(story)


def test_what_cannot_be_is_said_and_the_screen_goes_on(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        # The next snapshot selects a broker that exists, so nothing may come between these lines.
        screen.app.view.selected = 9
        screen.app.view.is_chosen = True
        screen.app.action_stop()
        await screen.until_seen("failed:")
        await screen.until_seen("HEALTHY")

    play(story)


@pytest.mark.extended
def test_pages_show_segments_logs_and_groups(cluster: LiveCluster, seen: str) -> None:
    write(seen, 10)
    ok("consume", seen, "-c", "live", "-g", f"group-{seen}", "--from", "start", "-n", "10")
    write(seen, 50)
    # The page shows the end of a log, and the group may have filled that with its own lines.
    newest = cluster.topic()

    async def story(screen: Screen) -> None:
        await screen.press("slash", *seen, "enter")
        await screen.until(lambda: screen.row(seen) != "", "the topic")
        await screen.press("enter")
        await screen.until_seen(f"{seen}-0", "leads since", "WHOLE LOG", "high watermark")
        await screen.press("1", "l")
        await screen.until_seen("log of broker-1", f" {newest}-0: ")
        await screen.press("G")
        await screen.until_seen(f"group-{seen}", "lag        50", "it has no members")
        await screen.press("O")
        await screen.until_seen("partitions 1 ")

    play(story)


@pytest.mark.extended
def test_members_join_read_and_leave_a_group_by_keys(cluster: LiveCluster) -> None:
    topic = cluster.topic(f"shared{time.time_ns() % 10**6}", num_partitions=2)
    group = f"team-{topic}"
    write(topic, 300)
    pids = []

    async def story(screen: Screen) -> None:
        async def until_running(count: int) -> None:
            page = screen.app.pages[0]
            assert isinstance(page, Groups)
            await screen.until(
                lambda: len(page.members.in_group(group)) == count, f"{count} running"
            )
            pids.extend(member.pid for member in page.members.in_group(group))

        await screen.press("G", "slash", *"none", "enter", "a")
        await screen.press(*group, "enter", *topic, "enter", "enter")
        await screen.until_seen(f"kcluster consume {topic} -g {group} --from start -c live")
        await screen.press("escape", "slash", *group, "enter")
        await screen.until_seen("stable", "1 member ", "2 partitions")
        await screen.press("enter", *"aaaa")
        await screen.until_seen("3 members", "idle", "2 partitions, so 1 of 3 members has none")
        await screen.until_seen("it has read everything")
        await until_running(3)
        await screen.press("m")
        await screen.until_seen("it has members, so it cannot be reset")
        await screen.press("escape")
        for left in (2, 1, 0):
            await screen.press("home", "x", "x")
            await screen.until_seen(f"   {pluralize(left, 'member')}   group coordinator")
        await screen.press("home", "m", "s")
        await screen.until_seen(": 300 → 0", "300 records will be read again")
        await screen.press("y")
        await screen.until_seen("lag        300")
        commands = [
            event.text for event in screen.app.view.recent_events if event.type == "command"
        ]
        assert f"kcluster group reset {group} --to start -c live" in commands[-1]
        await screen.press("a", "a")
        await screen.until_seen("1 member ", "it has read everything")
        await screen.press("home", "x", "k")
        await screen.until_seen("was killed")
        await screen.press("a", "a")
        await until_running(1)

    play(story)
    members = [process for process in psutil.process_iter() if process.pid in pids]
    assert not psutil.wait_procs(members, timeout=SEEN_S)[1], "a member outlives the screen"


@pytest.mark.extended
def test_a_load_runs_from_the_screen_and_is_judged(cluster: LiveCluster) -> None:
    async def story(screen: Screen) -> None:
        await screen.press("g")
        await screen.until_seen("kcluster load --duration 0")
        await screen.until_seen("rec/s", "p99")

        def has_acknowledged_records() -> bool:
            figures = screen.app.view.load.figures
            return figures is not None and figures.acknowledged > 0

        await screen.until(has_acknowledged_records, "acknowledged records")
        await screen.press("g")
        await screen.until_seen("lost 0", "duplicated 0")

    play(story)


@pytest.mark.extended
def test_the_load_stays_out_of_a_users_topic(own_cluster: Callable[..., LiveCluster]) -> None:
    own_cluster("trucks", brokers=1)
    with Cluster.attach("trucks") as attached:
        load = attached.topic("load")
        load.send("truck 1")

        async def run() -> None:
            app = make_top("trucks")
            async with app.run_test(size=(160, 40)) as pilot:
                screen = Screen(app, pilot)
                await screen.until_seen("load-0")
                await screen.press("g")
                await screen.until_seen(
                    "load --topic kcluster-load", "the load uses topic", "rec/s"
                )
                await screen.press("g")
                await screen.until_seen("lost 0")

        asyncio.run(run())
        assert [record.value for record in load.records()] == [b"truck 1"]


def test_a_load_that_cannot_start_says_why(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kcluster.tui.feeds.TOPIC", "bad/name")

    async def story(screen: Screen) -> None:
        await screen.press("g")
        await screen.until(lambda: screen.app.view.load.phase == "failed", "the failure")
        assert "error" in screen.text

    play(story)


@pytest.mark.extended
def test_a_supervisor_that_ends_leaves_a_screen_that_says_so(
    own_cluster: Callable[..., LiveCluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = own_cluster("brief", brokers=1)

    async def run() -> None:
        app = make_top("brief")
        async with app.run_test(size=(100, 30)) as pilot:
            screen = Screen(app, pilot)
            await screen.until_seen("HEALTHY")
            await asyncio.to_thread(ok, "down", "-c", "brief")
            # The supervisor stays a zombie of this process, so only its silence shows its end.
            monkeypatch.setattr("kcluster.observe.watch.SILENT_S", 1.0)
            await screen.until_seen("NO RESPONSE")
            await screen.press("q")
            assert app.return_value == "running"

    asyncio.run(run())
    assert cluster


@pytest.mark.extended
def test_a_topic_lives_and_dies_by_keys_alone(cluster: LiveCluster, seen: str) -> None:
    name = f"keys-{seen}"

    async def story(screen: Screen) -> None:
        await screen.press("T", "a", *name, "enter", *"2", "ctrl+s")
        await screen.until_seen(f"{name} was created")
        await screen.until_seen(f"▸ {name}")
        for number in range(3):
            await screen.press("w", *"user-7", "enter", *f'{{"order": {number}}}', "ctrl+s")
            await screen.until_seen(f"written to {name}-", f"at offset {number}")
        await screen.press("enter")
        await screen.until_seen("live", '{"order":0}', '{"order":2}')
        await screen.press("w", "down", *"as it arrives", "ctrl+s")
        await screen.until(
            lambda: any("▸" in row and "as it arrives" in row for row in screen.text.splitlines()),
            "the new record under the cursor",
        )
        await screen.press("enter")
        await screen.until_seen("user-7", "as it arrives", "leader epoch")
        await screen.press("escape", "escape", "t", *"end", "ctrl+s")
        await screen.until_seen(f"delete 4 records of {name}?")
        await screen.press("y")
        await screen.until_seen(f"4 records of {name} were deleted")
        await screen.press("enter")
        await screen.until_seen("no records; w writes one")
        await screen.press("escape", "x")
        await screen.until_seen(f"{name}-0: ", "deleted")
        await screen.press("d", "y")
        await screen.until_seen(f"{name} was deleted")
        await screen.until(lambda: f"▸ {name}" not in screen.text, "the list without it")
        await screen.press("e")
        for command in ("create", "trim", "delete"):
            assert f"kcluster topic {command} {name}" in screen.text

    play(story)


@pytest.mark.extended
def test_a_tui_that_is_opened_long_after_a_kill_agrees_with_status_and_the_journal(
    cluster: LiveCluster, seen: str
) -> None:
    victim = cluster.leader(seen)
    write(seen, 50)
    ok("kill-broker", str(victim), "--wait", "elected", "-c", "live")
    write(seen, 50)
    ok("topic", "trim", f"{seen}-0", "--before", "80", "-c", "live")
    # These partitions cause many events after those of the kill.
    ok("topic", "create", f"{seen}x", "-p", "300", "-r", "2", "-c", "live")
    ok("topic", "delete", f"{seen}x", "-c", "live")
    logs = cluster_directory("live") / "logs"
    kill = [event for event in read_events(logs) if event.event == "Signalled"][-1]
    wait_until(
        lambda: list(read_events(logs))[-1].seq - kill.seq > EVENTS_BEFORE,
        "the journal has more events after the kill than a TUI begins with",
    )
    status = json.loads(kcluster("status", "-o", "json", "-c", "live").stdout)
    [partition] = [partition for partition in status["partitions"] if partition["topic"] == seen]
    [leader] = [replica for replica in partition["replicas"] if replica["role"] == "leader"]

    async def story(screen: Screen) -> None:
        await screen.press("slash", *seen, "enter")
        await screen.until_seen(f"{status['health'].upper()}  2/3 brokers up")
        isr = ",".join(map(str, partition["isr"]))
        row = rf"{seen}-0 +({partition['leader']} +)?{isr} +{leader['high_watermark']} "
        await screen.until(lambda: bool(re.search(row, screen.row(seen))), row)
        await screen.press("enter")
        log_start = rf"log start .* {leader['log_start']} *│"
        await screen.until(lambda: bool(re.search(log_start, screen.text)), log_start)
        await screen.press("F")
        time_of_kill = format_time_of_day(kill.at_ms, with_ms=False)
        await screen.until_seen(f"{time_of_kill} ▲ broker {victim} killed", "leader", "still down")

    play(story)


@pytest.mark.extended
def test_a_watch_goes_on_after_its_leases_have_ended(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That happens while the TUI is suspended. Here, each lease ends before it is renewed."""
    monkeypatch.setattr(cluster_watch, "LEASE_MS", 300)
    monkeypatch.setattr(cluster_watch, "RENEW_S", 1.0)
    with cluster_watch.watch("live", interval_ms=50) as watched:

        def has_topic(name: str) -> bool:
            return watched.next_update().snapshot.partition(name, 0) is not None

        for _ in range(3):
            wait_until(partial(has_topic, cluster.topic()), "the watch has the new topic")
