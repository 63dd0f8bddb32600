"""Commands on a terminal that stops reading, or that goes away without SIGHUP.

The terminal is not the controlling one of the command, so closing it sends no signal.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil
import pytest

from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.tools.learn import commands, lesson_files
from kcluster.tui.web import tab
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.pseudo_terminal import END_S, SEEN_S, Pty

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

COMMAND = [sys.executable, "-m", "kcluster.cli.main"]
LEAVE_ALTERNATE_SCREEN = b"\x1b[?1049l"
SIGNALS = [signal.SIGTERM, signal.SIGHUP, signal.SIGINT]
long = pytest.mark.long


Start = Callable[..., Pty]


@pytest.fixture
def start() -> Iterator[Start]:
    with contextlib.ExitStack() as stack:

        def start_command(*words: str, **environment: str) -> Pty:
            terminal = Pty([*COMMAND, *words], env=os.environ | environment)
            return stack.enter_context(contextlib.closing(terminal))

        yield start_command


@pytest.fixture
def top(cluster: LiveCluster, start: Start) -> Pty:
    top = start("top", "-c", "live")
    top.until_seen(b"\x1b[?2004h")  # the application has started
    top.until_seen(b"help")
    return top


def has_ended(process: psutil.Process) -> bool:
    deadline = time.monotonic() + END_S
    with contextlib.suppress(psutil.NoSuchProcess):
        while process.status() != psutil.STATUS_ZOMBIE:
            if time.monotonic() > deadline:
                process.kill()
                return False
            psutil.wait_procs([process], timeout=0.05)
    return True


# --- the TUI ------------------------------------------------------------------------------


@pytest.mark.extended
def test_the_tui_ends_when_its_terminal_is_gone(cluster: LiveCluster, top: Pty) -> None:
    top.hang_up()
    top.process.wait(END_S)
    assert cluster.status().is_healthy


@pytest.mark.extended
@pytest.mark.parametrize(
    "number",
    [SIGNALS[0], *(pytest.param(signal_number, marks=long) for signal_number in SIGNALS[1:])],
)
def test_a_signal_ends_the_tui_and_restores_a_terminal_that_does_not_read(
    top: Pty, number: int
) -> None:
    top.until_full(b"?")
    assert top.end(number) == 128 + number
    assert top.has_its_modes
    assert b"\x1b[?1003l" in top.until_seen(LEAVE_ALTERNATE_SCREEN)


@long
@pytest.mark.parametrize(("number", "code"), list(zip(SIGNALS, (0, 0, 130), strict=True)))
def test_a_signal_ends_the_tui_in_order(top: Pty, number: int, code: int) -> None:
    top.process.send_signal(number)
    top.until_seen(LEAVE_ALTERNATE_SCREEN)
    assert top.process.wait(END_S) == code
    assert top.has_its_modes


@long
def test_the_tui_works_while_its_terminal_is_stuck_and_draws_again_later(top: Pty) -> None:
    top.stall()
    top.press(b"?" * 100 + b"g")
    load = top.until_child("load")
    assert psutil.Process(top.process.pid).cpu_percent(interval=2) < 30
    top.resume()
    top.until_seen(b"acknowledged")
    top.stall()
    top.end(signal.SIGTERM)
    assert has_ended(load)


@long
def test_the_load_ends_with_a_tui_that_waits_for_its_verdict(top: Pty) -> None:
    top.press(b"g")
    load = top.until_child("load")
    top.until_seen(b"acknowledged")
    load.suspend()
    top.press(b"\x03\x03")
    top.until_seen(b"the load is ending")
    top.end(signal.SIGHUP)
    assert has_ended(load)


@long
def test_a_signal_ends_a_tui_that_waits_for_its_terminal_at_the_start(
    cluster: LiveCluster, start: Start
) -> None:
    top = start("top", "-c", "live")
    top.until_seen(b"\x1b[c")
    top.stall()
    top.end(signal.SIGTERM)
    assert top.has_its_modes


@long
@pytest.mark.parametrize("is_text", [False, True])
def test_the_commands_of_a_lesson_end_with_the_course(
    cluster: LiveCluster, start: Start, tmp_path: Path, is_text: bool
) -> None:
    shutil.copy(next(lesson_files.builtin_lessons_dir().glob("*-high-watermark.toml")), tmp_path)
    words = ["learn", "-c", "live", "--lessons", str(tmp_path)]
    if is_text:
        words.append("--text")
    course = start(*words, XDG_STATE_HOME=str(tmp_path))
    course.until_seen(b"guess" if is_text else b"0 of 1 done")
    course.press(b"1\n" if is_text else b"\r\r")
    consumer = course.until_child("consume", keys=b"x\n" if is_text else b"x")
    consumer.suspend()
    course.stall()
    course.process.terminate()
    commands_end_s = commands.END_S if is_text else 0
    course.process.wait(END_S + commands_end_s)
    assert has_ended(consumer)


@long
def test_the_process_of_a_tab_ends_although_nobody_reads_its_output(cluster: LiveCluster) -> None:
    our_end, its = os.pipe()
    with subprocess.Popen(
        [*COMMAND, "top", "-c", "live"],
        stdin=subprocess.PIPE,
        stdout=its,
        env={**os.environ, **tab.ENVIRONMENT, "COLUMNS": "200", "ROWS": "60"},
    ) as process:
        try:
            assert process.stdin is not None
            while select.select([], [its], [], 0.2)[1]:
                os.write(process.stdin.fileno(), b"D\0\0\0\1?")
                select.select([], [], [], 0.02)
            process.terminate()
            process.wait(END_S)
        finally:
            process.kill()
            os.close(our_end)
            os.close(its)


@long
def test_the_web_server_ends_on_a_terminal_that_does_not_read(
    cluster: LiveCluster, start: Start
) -> None:
    server = start("top", "--web", "-c", "live")
    server.stall()
    process = psutil.Process(server.process.pid)
    while not process.net_connections() or process.cpu_percent(interval=0.3):
        select.select([], [], [], 0.05)
    assert server.end(signal.SIGTERM) == 0


# --- up -----------------------------------------------------------------------------------


@pytest.fixture
def name(live_home: Path) -> Iterator[str]:
    yield "lost"
    kcluster("down", "-c", "lost", "--force")
    kcluster("purge", "-c", "lost", "--confirm", "lost")


@long
@pytest.mark.parametrize("lose", [Pty.stall, Pty.hang_up])
def test_sigterm_stops_a_cluster_in_the_foreground_without_a_terminal(
    name: str, start: Start, lose: Callable[[Pty], None]
) -> None:
    up = start("up", "-n", "1", "-c", name, "--any-port", "--no-tui")
    up.until_seen(b"Ctrl-C stops the cluster")
    ok("produce", "kept", "hello", "-c", name)
    lose(up)
    assert up.end(signal.SIGTERM) == 0
    assert lock_holder_pid(cluster_directory(name)) is None
    ok("up", "-d", "-c", name, "--any-port")
    assert "hello" in ok("consume", "kept", "--from", "start", "-e", "-c", name)


@long
def test_the_cluster_of_up_outlives_its_tui(name: str, start: Start) -> None:
    up = start("up", "-n", "1", "-c", name, "--any-port")
    up.until_seen(b"\x1b[?2004h")
    up.stall()
    up.end(signal.SIGINT)
    ok("status", "-c", name)


@long
def test_ctrl_c_stops_a_cluster_that_starts_in_the_background(name: str, start: Start) -> None:
    up = start("up", "-c", name, "--any-port", "--detach", "--topic", "slow:50")
    up.until_seen(b"coordinator")
    up.process.send_signal(signal.SIGINT)
    up.until_seen(b"stopping the cluster")
    assert up.process.wait(SEEN_S) == 130
    assert lock_holder_pid(cluster_directory(name)) is None


# --- commands that print until they are ended ---------------------------------------------


@long
@pytest.mark.parametrize("words", ["events -f", "logs -f", "consume TOPIC", "consume TOPIC -g g"])
def test_a_command_that_has_nothing_to_print_ends_when_its_terminal_is_gone(
    cluster: LiveCluster, topic: str, start: Start, words: str
) -> None:
    command = start(*words.replace("TOPIC", topic).split(), "-c", "live")
    command.until_seen(b"\n")
    command.until_quiet()
    command.hang_up()
    command.process.wait(END_S)


@long
def test_status_restores_the_terminal_after_sigterm(cluster: LiveCluster, start: Start) -> None:
    status = start("status", "--watch", "-c", "live")
    status.until_seen(b"\x1b[?1049h")
    status.until_seen(b"live")
    assert status.end(signal.SIGTERM) == -signal.SIGTERM
    status.until_seen(LEAVE_ALTERNATE_SCREEN)


@long
@pytest.mark.parametrize("number", SIGNALS)
def test_a_signal_ends_status_on_a_terminal_that_does_not_read(
    cluster: LiveCluster, start: Start, number: int
) -> None:
    status = start("status", "--watch", "-c", "live")
    status.until_full()
    status.end(number)


@long
def test_a_member_commits_no_record_that_its_stuck_terminal_did_not_take(
    cluster: LiveCluster, topic: str, start: Start
) -> None:
    group = ["-g", f"group-{topic}", "--from", "start", "-c", "live"]
    ok("produce", topic, "printed", "-c", "live")
    member = start("consume", topic, *group, PYTHONUNBUFFERED="1")
    member.until_seen(b"printed")
    ok("produce", topic, "x" * 100_000, "-c", "live")
    member.until_full()
    member.end(signal.SIGTERM)
    left = ok("consume", topic, *group, "-e", "-o", "jsonl").splitlines()
    assert [json.loads(line)["offset"] for line in left] == [1]
