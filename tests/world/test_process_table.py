"""Functions about other processes, and their fallbacks."""

from __future__ import annotations

import asyncio
import errno
import os
import select
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.world import process_table
from kcluster.world.process_table import ProcessExitWatcher
from tests.support.waiting import wait_until

native_and_portable = pytest.mark.parametrize("portable", [False, True])


class Kqueue:
    """Does for one process what kqueue(2) of macOS does with EVFILT_PROC and NOTE_EXIT."""

    is_early = False
    """Whether it has the event before the process has ended."""

    def __init__(self) -> None:
        self._fd = -1

    def control(self, changes: list[SimpleNamespace], max_events: int, timeout: float) -> None:
        [change] = changes
        assert (change.filter, change.fflags, max_events) == (-5, 0x80000000, 0)
        self._fd = os.pidfd_open(change.ident)
        if select.select([self._fd], [], [], 0)[0]:  # a zombie has ended, too
            raise ProcessLookupError(errno.ESRCH, "No such process")
        if self.is_early:
            os.close(self._fd)
            self._fd = os.eventfd(1)

    def fileno(self) -> int:
        return self._fd

    def close(self) -> None:
        os.close(self._fd)


@pytest.fixture(params=["pidfd", "kqueue", "polling"])
def portable(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> bool:
    """For each of the ways in which `ProcessExitWatcher` can learn of the end of a process."""
    if request.param == "kqueue" and not hasattr(select, "kqueue"):
        if not hasattr(os, "pidfd_open"):
            pytest.skip("kqueue is imitated with functions of Linux")
        have_kqueue(monkeypatch)
    return bool(request.param != "pidfd")


def have_kqueue(monkeypatch: pytest.MonkeyPatch) -> None:
    names = {"KQ_FILTER_PROC": -5, "KQ_EV_ADD": 1, "KQ_EV_ONESHOT": 16, "KQ_NOTE_EXIT": 0x80000000}
    for name, value in names.items():
        monkeypatch.setattr(select, name, value, raising=False)
    kevent = lambda ident, **rest: SimpleNamespace(ident=ident, **rest)  # noqa: E731
    monkeypatch.setattr(select, "kevent", kevent, raising=False)
    monkeypatch.setattr(select, "kqueue", Kqueue, raising=False)


def test_the_end_of_a_child_is_reported_with_its_status(
    loop: asyncio.AbstractEventLoop, portable: bool
) -> None:
    child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    exits: list[tuple[int, int]] = []

    def on_exit(pid: int, status: int) -> None:
        exits.append((pid, status))
        loop.stop()

    ProcessExitWatcher(loop, child.pid, on_exit, portable=portable)
    loop.call_soon(child.kill)
    loop.call_later(20, loop.stop)
    loop.run_forever()
    child.returncode = -9
    assert [(pid, os.waitstatus_to_exitcode(status)) for pid, status in exits] == [
        (child.pid, -signal.SIGKILL)
    ]


@pytest.mark.skipif(not hasattr(os, "pidfd_open"), reason="it imitates kqueue, for Linux")
def test_an_event_that_precedes_the_exit_status_is_kept_until_that_is_there(
    loop: asyncio.AbstractEventLoop, monkeypatch: pytest.MonkeyPatch
) -> None:
    have_kqueue(monkeypatch)
    monkeypatch.setattr(Kqueue, "is_early", True)
    child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    exits: list[int] = []

    def on_exit(pid: int, status: int) -> None:
        exits.append(status)
        loop.stop()

    ProcessExitWatcher(loop, child.pid, on_exit, portable=True)
    loop.call_later(0.01, child.kill)
    loop.call_later(20, loop.stop)
    loop.run_forever()
    child.returncode = -9
    assert exits == [signal.SIGKILL]


def test_the_end_of_a_process_that_is_no_child_is_reported(
    loop: asyncio.AbstractEventLoop, portable: bool
) -> None:
    # The grandchild keeps sleeping. Its parent prints the grandchild's pid and ends.
    script = (
        "import subprocess, sys; "
        "print(subprocess.Popen([sys.executable, '-c', 'import time; time.sleep(60)'],"
        " stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).pid)"
    )
    completed = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True
    )
    pid = int(completed.stdout)
    exits: list[int] = []

    def on_exit(pid: int, status: int) -> None:
        exits.append(status)
        loop.stop()

    ProcessExitWatcher(loop, pid, on_exit, portable=portable)
    loop.call_soon(os.kill, pid, signal.SIGKILL)
    loop.call_later(20, loop.stop)
    loop.run_forever()
    assert exits == [-1]


def test_a_process_that_has_ended_before_is_reported_from_the_loop(
    loop: asyncio.AbstractEventLoop, portable: bool
) -> None:
    child = subprocess.Popen([sys.executable, "-c", ""])
    child.wait()
    exits: list[int] = []

    def on_exit(pid: int, status: int) -> None:
        exits.append(status)
        loop.stop()

    ProcessExitWatcher(loop, child.pid, on_exit, portable=portable)
    assert exits == []
    loop.call_later(20, loop.stop)
    loop.run_forever()
    assert exits == [-1]


def test_a_closed_watch_reports_nothing(loop: asyncio.AbstractEventLoop) -> None:
    child = subprocess.Popen([sys.executable, "-c", ""])
    exits: list[int] = []
    watch = ProcessExitWatcher(loop, child.pid, lambda pid, status: exits.append(pid))
    watch.close()
    watch.close()
    assert child.wait() == 0
    loop.call_soon(loop.stop)
    loop.run_forever()
    assert exits == []


@native_and_portable
def test_resident_memory_is_known_until_the_process_has_ended(portable: bool) -> None:
    assert 1 << 20 < process_table.rss_bytes(os.getpid(), portable=portable) < (1 << 32)
    child = subprocess.Popen([sys.executable, "-c", ""])
    child.wait()
    assert process_table.rss_bytes(child.pid, portable=portable) == 0


HOLDS = """
import fcntl, sys
file = open(sys.argv[1])
fcntl.flock(file, fcntl.LOCK_EX)
print(flush=True)
sys.stdin.read()
"""


@native_and_portable
def test_a_process_is_killed_only_if_it_has_the_file_open(tmp_path: Path, portable: bool) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    held = tmp_path / "link" / "held"
    other = tmp_path / "other"
    held.touch()
    other.touch()
    command = [sys.executable, "-c", HOLDS, held]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        child.stdout.readline()
        assert not process_table.is_suspended(child.pid, portable=portable)
        child.send_signal(signal.SIGSTOP)
        process_table.await_suspended(child.pid)
        assert process_table.is_suspended(child.pid, portable=portable)
        assert not process_table.kill_if_holding_file(child.pid, other, portable=portable)
        assert process_table.kill_if_holding_file(child.pid, held, portable=portable)
        assert child.wait() == -signal.SIGKILL
    assert not process_table.kill_if_holding_file(child.pid, held, portable=portable)
    assert not process_table.is_suspended(child.pid, portable=portable)


def test_a_process_that_is_no_child_is_awaited_until_it_is_stopped() -> None:
    script = (
        "import subprocess, sys; "
        "child = subprocess.Popen([sys.executable, '-c', 'while True: pass']); "
        "print(child.pid, flush=True); sys.stdin.read(); child.kill()"
    )
    command = [sys.executable, "-c", script]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        pid = int(parent.stdout.readline())
        os.kill(pid, signal.SIGSTOP)
        process_table.await_suspended(pid)
        assert process_table.is_suspended(pid)


BLOCKS_ITS_MAIN_THREAD = """
import os, sys, threading
threading.Thread(target=sys.stdin.read).start()
# As after vfork(2), the caller waits for the exec of its child, and takes no SIGSTOP meanwhile.
opens_fifo = (os.POSIX_SPAWN_OPEN, 0, sys.argv[1], os.O_RDONLY, 0)
print(flush=True)
os.posix_spawn(sys.executable, [sys.executable, "-c", ""], {}, file_actions=[opens_fifo])
"""


@pytest.mark.skipif(not process_table.IS_LINUX, reason="macOS suspends all threads at once")
def test_a_pause_stops_the_other_threads_while_the_main_thread_is_blocked(tmp_path: Path) -> None:
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    command = [sys.executable, "-c", BLOCKS_ITS_MAIN_THREAD, fifo]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:

        def states() -> list[str]:
            threads = Path(f"/proc/{child.pid}/task").iterdir()
            lines = [(thread / "stat").read_text() for thread in threads]
            return sorted(line.rpartition(")")[2].split()[0] for line in lines)

        try:
            child.stdout.readline()
            wait_until(lambda: states() == ["D", "S"], "the main thread is blocked")
            process_table.send_signal(child.pid, signal.SIGSTOP)
            wait_until(lambda: states() == ["D", "T"], "the other thread is stopped")
            assert not process_table.await_suspended(child.pid, timeout_s=0.01)
        finally:
            os.kill(child.pid, signal.SIGCONT)
            fifo.write_bytes(b"")
    assert child.returncode == 0, "no thread has kept a SIGSTOP for later"
