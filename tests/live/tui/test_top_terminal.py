"""The real program in a real terminal: tmux types, and reads what stands there."""

from __future__ import annotations

import json
import os
import pty
import re
import select
import shlex
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kcluster.processes.network.ports import PortReservations
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.tui.terminal.background_colour import MARK_PASTES, QUERY
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.pseudo_terminal import Pty
from tests.support.live.terminals import COMMAND, SEEN_S, Terminal, terminal
from tests.support.waiting import wait_until

__all__ = ["terminal"]

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def test_a_broker_is_killed_and_started_by_keys(
    cluster: LiveCluster, topic: str, terminal: Callable[..., Terminal]
) -> None:
    screen = terminal("top", "-c", "live", TERM="xterm-256color")
    screen.until_seen("live  ● HEALTHY", "3/3 brokers up", "? help")
    screen.press("2", "k")
    screen.until_seen("SIGKILL")
    screen.press("y")
    screen.until_seen("kcluster kill-broker 2 -c live")
    screen.until_seen("2 ✗ KILLED", "ISR", " x ")
    screen.press("r")
    screen.until_seen("2 ● up", "HEALTHY")
    screen.run("resize-window", "-x", "80", "-y", "24")
    screen.until_seen("ID  STATE", "3/3 brokers up")
    screen.run("resize-window", "-x", "50", "-y", "10")
    screen.until_seen("terminal too small")
    screen.run("resize-window", "-x", "120", "-y", "40")
    screen.press("q")
    screen.until_seen("keep the cluster running")
    screen.press("q")
    screen.until_seen("cluster live is still running", "left with 0")
    assert cluster.status().is_healthy


@pytest.mark.extended
def test_who_leaves_under_load_is_told_its_verdict(
    cluster: LiveCluster, terminal: Callable[..., Terminal]
) -> None:
    screen = terminal("top", "-c", "live", TERM="xterm-256color")
    screen.until_seen("live  ● HEALTHY", "? help")
    screen.press("g")
    screen.until_seen("rec/s", "acknowledged")
    screen.press("q")
    screen.until_seen("end the load and print its result")
    screen.press("q")
    screen.until_seen("result of the load", "OK  lost 0")
    screen.press("q")
    screen.until_seen("lost 0  duplicated 0", "is there once, and in order", "left with 0")
    assert cluster.status().is_healthy


def test_records_are_text_for_the_terminal_and_can_be_copied(
    cluster: LiveCluster, topic: str, terminal: Callable[..., Terminal]
) -> None:
    hostile = "\x1b]2;taken over\x07\x1b[2J\x1b]52;c;ZXZpbA==\x07\u202e" + "text " * 9
    ok("produce", topic, hostile, "-k", hostile, "-H", f"a={hostile}", "-c", "live")
    screen = terminal("top", "-c", "live", TERM="xterm-256color")
    screen.run("set", "-g", "set-clipboard", "on")
    screen.until_seen("live  ● HEALTHY", "? help")
    screen.press("T", "/")
    screen.press("-l", topic)
    screen.press("Enter", "Enter")
    screen.until_seen("records of", "�]2;taken over��[2J")
    screen.press("Enter")
    screen.until_seen("leader epoch", "�]2;taken over��[2J")
    assert "taken over" not in screen.run("display-message", "-p", "#{pane_title}")
    screen.press("y")
    screen.until_seen("copied", "as JSON")
    copied = json.loads(screen.run("show-buffer"))
    assert (copied["value"], copied["key"], copied["headers"]) == (hostile, hostile, {"a": hostile})


@pytest.mark.extended
def test_a_tui_that_is_opened_after_a_kill_shows_the_dead_broker_and_copies_the_address(
    cluster: LiveCluster, terminal: Callable[..., Terminal]
) -> None:
    topic = cluster.topic()
    ok("produce", topic, "before", "-p", "0", "-c", "live")
    ok("kill-broker", "2", "--wait", "elected", "-c", "live")
    for _ in range(3):
        ok("produce", topic, "after", "-p", "0", "-c", "live")
    screen = terminal("top", "-c", "live", size=(80, 24), TERM="xterm-256color")
    screen.run("set", "-g", "set-clipboard", "on")
    screen.until_seen("2   ✗ KILLED", "? help")
    # The filter hides all other partitions, so that none takes the room for the bars.
    screen.press("/")
    screen.press("-l", f"{topic}-0")
    screen.press("Enter")
    row = re.compile(rf"{topic}-0 [^│]*│[^│]*│ x +\S*▁ +3 *│")
    wait_until(
        lambda: row.search(screen.text),
        lambda: f"a bar and a lag of 3 for broker 2 in\n{screen.text}",
        SEEN_S,
    )
    screen.press("b")
    screen.until_seen("copied")
    assert screen.run("show-buffer") == cluster.status().bootstrap
    ok("start-broker", "2", "-c", "live")


@pytest.mark.extended
def test_up_says_inside_the_tui_that_the_cluster_has_other_ports(
    live_home: Path, terminal: Callable[..., Terminal]
) -> None:
    try:
        address = ok("up", "-d", "-n", "1", "-c", "moved", "--any-port").strip()
        ok("down", "-c", "moved")
        with closing(PortReservations()) as ports:
            ports.reserve(int(address.rpartition(":")[2]))  # Another cluster may have it by now.
            screen = terminal("up", "-c", "moved", "--any-port", TERM="xterm-256color")
            screen.until_seen("moved  ● HEALTHY", "a port was in use")
    finally:
        kcluster("purge", "-c", "moved", "--confirm", "moved")


def test_up_opens_the_screen_and_leaving_it_stops_the_cluster(
    live_home: Path, terminal: Callable[..., Terminal]
) -> None:
    try:
        screen = terminal("up", "-n", "1", "-c", "shown", "--any-port", TERM="xterm-256color")
        screen.until_seen("shown  ● HEALTHY")
        screen.press("q")
        screen.until_seen("keep the cluster running")
        screen.press("s")
        screen.until_seen("cluster shown is down", "left with 0")
        assert lock_holder_pid(cluster_directory("shown")) is None
        # Its port may be another cluster's by now: one that a test beside this one has started.
        screen = terminal("up", "-c", "shown", "--no-tui", "--any-port", TERM="xterm-256color")
        screen.until_seen("Ctrl-C stops the cluster")
        screen.press("C-c")
        screen.until_seen("cluster shown is down", "left with 0")
    finally:
        kcluster("purge", "-c", "shown", "--confirm", "shown")


@pytest.mark.parametrize("options", [["--ascii"], ["--read-only"]])
def test_plain_terminals_have_it_too(
    cluster: LiveCluster, terminal: Callable[..., Terminal], options: list[str]
) -> None:
    screen = terminal("top", "-c", "live", *options, size=(80, 24), TERM="vt100", NO_COLOR="1")
    text = screen.until_seen("HEALTHY", "? help")
    assert ("k kill" in text) == (options == ["--ascii"])
    coloured = screen.run("capture-pane", "-p", "-e")
    assert not [code for code in ("[31", "[32", "[33", "[34", "[36") if code in coloured]


# --- where there can be no screen ---------------------------------------------------------


def test_off_a_terminal_it_says_what_to_use_instead(cluster: LiveCluster) -> None:
    result = kcluster("top", "-c", "live")
    assert result.returncode == 1
    assert result.stderr.splitlines()[0] == "error: the TUI needs a terminal"
    assert result.stderr.splitlines()[-1] == "try: kcluster status --watch -c live"


def test_a_dumb_terminal_is_refused(cluster: LiveCluster) -> None:
    our_end, its = pty.openpty()
    try:
        result = subprocess.run(
            [*COMMAND, "top", "-c", "live"],
            stdin=its,
            stdout=its,
            stderr=its,
            check=False,
            env={**os.environ, "TERM": "dumb"},
            timeout=60,
        )
        printed = os.read(our_end, 10_000).decode()
    finally:
        os.close(our_end)
        os.close(its)
    assert result.returncode == 1
    assert "TERM is not set, or is dumb" in printed
    assert "kcluster status --watch" in printed


def test_without_a_cluster_it_says_how_to_start_one(
    live_home: Path, terminal: Callable[..., Terminal]
) -> None:
    screen = terminal("top", "-c", "nowhere", TERM="xterm-256color")
    screen.until_seen("there is no cluster nowhere", "kcluster up -c nowhere", "left with 3")


def test_a_refresh_that_makes_no_sense_is_refused() -> None:
    assert kcluster("top", "--refresh", "1ms").returncode == 2
    assert kcluster("top", "--refresh", "often").returncode == 2


@pytest.mark.extended
def test_learn_starts_a_cluster_for_the_course_when_there_is_none(
    terminal: Callable[..., Terminal], tmp_path: Path
) -> None:
    screen = terminal(
        "learn",
        size=(80, 24),
        TERM="xterm-256color",
        KCLUSTER_HOME=str(tmp_path / "home"),
        XDG_STATE_HOME=str(tmp_path),
    )
    screen.until_seen("learn  ● HEALTHY", "of 18, 0 done")
    screen.press("Enter")
    screen.until_seen("What does the next consumer get?", "learn-first-0")
    screen.press("q")
    screen.until_seen("keep the cluster running")
    screen.press("s")
    printed = screen.until_seen("cluster learn is down", "left with 0")
    assert "starting a cluster of 3 brokers for the course: learn" in printed


@pytest.mark.extended
def test_ctrl_z_suspends_the_tui_and_fg_draws_all_of_it_again(
    cluster: LiveCluster, terminal: Callable[..., Terminal]
) -> None:
    screen = terminal("top", "-c", "live", TERM="xterm-256color")

    def open_help() -> None:
        """The first picture takes no keys, so only another page shows that the TUI has loaded."""
        screen.until_seen("live  ● HEALTHY")
        screen.press("?")
        screen.until_seen("on this page")

    open_help()
    screen.press("C-z")
    screen.until_seen("no shell could bring the TUI back")
    screen.run("new-window", "bash --norc")
    screen.press(shlex.join([*COMMAND, "top", "-c", "live"]), "Enter")
    open_help()
    screen.press("C-z")
    screen.until_seen("Stopped")
    screen.press("fg", "Enter")
    screen.until_seen("Overview  Topics", "on this page")


@pytest.mark.extended
def test_text_that_is_pasted_while_the_tui_loads_presses_no_key(cluster: LiveCluster) -> None:
    ours, theirs = pty.openpty()
    command = [*COMMAND, "top", "-c", "live"]
    environment = os.environ | {"TERM": "xterm-256color"}
    top = subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment)

    def read_until(text: bytes) -> bytes:
        seen = b""
        while text not in seen:
            assert select.select([ours], [], [], SEEN_S)[0], seen
            seen += os.read(ours, 65_536)
        return seen

    try:
        assert MARK_PASTES in read_until(QUERY)
        pasted = b"\x1b[200~" + b"2ky sky " * 200 + b"\x1b[201~"
        os.write(ours, b"\x1b[?62c" + pasted + b"?")
        read_until(b"on this page")
        assert {state.state for state in cluster.states()} == {"running"}
    finally:
        top.kill()
        top.wait()
        os.close(ours)
        os.close(theirs)


def test_the_tui_takes_keys_from_a_terminal_that_is_open_only_for_reading(
    cluster: LiveCluster,
) -> None:
    """A script opens its terminal like this with `</dev/tty`."""
    line = f'exec {shlex.join(COMMAND)} top -c live <"$(tty)"'
    with closing(Pty(["sh", "-c", line], env=os.environ)) as top:
        top.until_seen(b"Overview")
        top.press(b"?")
        top.until_seen(b"on this page")
