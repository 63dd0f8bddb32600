"""Functions that use features of Linux, and their fallbacks."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from kcluster.world import platform
from kcluster.world.process_table import ProcessExitWatcher

ORPHAN = """
import os, sys
from kcluster.world import platform
assert platform.become_subreaper()
me = os.getpid()
read, write = os.pipe()
if os.fork() == 0:
    if os.fork() == 0:
        os.read(read, 1)
        while os.getppid() not in (me,):
            pass
        ok = platform.die_with_parent(me)
        platform.detach_from_terminal()
        print(os.getpid(), ok, os.getsid(0) == os.getpid(), flush=True)
        os.read(read, 1)
        os.read(read, 1)
    os._exit(0)
os.wait()
os.write(write, b"x")
sys.stdin.read()
os._exit(0)
"""


@pytest.mark.skipif(not platform.IS_LINUX, reason="only Linux has a subreaper")
def test_an_orphan_becomes_a_child_and_dies_with_its_parent(
    loop: asyncio.AbstractEventLoop,
) -> None:
    parent = subprocess.Popen(
        [sys.executable, "-c", ORPHAN],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    assert parent.stdout is not None and parent.stdin is not None
    pid, dies, leads = parent.stdout.readline().split()
    assert (dies, leads) == ("True", "True")
    ProcessExitWatcher(loop, int(pid), lambda pid, status: loop.stop())
    os.kill(int(pid), signal.SIGSTOP)
    parent.kill()
    parent.wait()
    failed: list[bool] = []
    loop.call_later(20, lambda: (failed.append(True), loop.stop()))
    loop.run_forever()
    assert not failed
    parent.stdout.close()
    parent.stdin.close()


def test_die_with_parent_returns_false_for_a_wrong_parent() -> None:
    script = (
        "import os; from kcluster.world import platform; "
        "print(platform.die_with_parent(os.getppid()), platform.die_with_parent(1 << 22))"
    )
    completed = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True
    )
    assert completed.stdout == f"{platform.IS_LINUX} False\n"


def test_a_process_with_threads_may_not_fork_servers() -> None:
    done = threading.Event()
    thread = threading.Thread(target=done.wait)
    thread.start()
    try:
        assert not platform.may_fork()
    finally:
        done.set()
        thread.join()


def test_the_boot_id_stays_the_same() -> None:
    first = platform.boot_id()
    platform.boot_id.cache_clear()
    assert platform.boot_id() == first
    if platform.IS_LINUX:
        assert len(platform.boot_id()) == 36


def test_a_file_system_without_full_syncs_uses_fsync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fcntl.F_FULLFSYNC", 1 << 20, raising=False)  # unknown, so EINVAL
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", synced.append)
    with (tmp_path / "file").open("wb") as file:
        platform.sync_file(file.fileno())
        assert synced == [file.fileno()]


def test_a_directory_is_locked_by_one_process_at_a_time(tmp_path: Path) -> None:
    lock = platform.lock_directory(tmp_path)
    assert lock is not None
    assert platform.lock_directory(tmp_path) is None
    os.close(lock)
    lock = platform.lock_directory(tmp_path)
    assert lock is not None
    os.close(lock)


F_OFD_GETLK = 36
F_OFD_SETLK = 37
"""These commands of fcntl(2) are from Linux's fcntl.h."""


def refuse_locks(monkeypatch: pytest.MonkeyPatch, commands: list[int], code: int) -> None:
    call = fcntl.fcntl

    def refuse(fd: int, command: int, argument: bytes) -> bytes:
        if command in commands:
            raise OSError(code, os.strerror(code))
        return call(fd, command, argument)

    monkeypatch.setattr(fcntl, "fcntl", refuse)


@pytest.mark.parametrize("is_claimed_outside", [False, True])
@pytest.mark.parametrize(
    ("commands", "code"),
    [
        ([F_OFD_GETLK, F_OFD_SETLK], errno.EINVAL),
        ([F_OFD_SETLK], errno.ENOLCK),
        ([F_OFD_GETLK], errno.EPERM),
    ],
)
def test_a_claim_counts_in_a_sandbox_without_open_file_description_locks(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    commands: list[int],
    code: int,
    is_claimed_outside: bool,
) -> None:
    claim = platform.claim_directory(tmp_path) if is_claimed_outside else None
    refuse_locks(monkeypatch, commands, code)
    claim = claim or platform.claim_directory(tmp_path)
    assert claim is not None
    assert platform.is_directory_claimed(tmp_path)
    assert platform.claim_directory(tmp_path) is None
    os.close(claim)
    assert not platform.is_directory_claimed(tmp_path)


def test_the_test_of_another_process_does_not_count_as_a_claim(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refuse_locks(monkeypatch, [F_OFD_GETLK, F_OFD_SETLK], errno.EINVAL)
    other = platform.lock_directory(tmp_path)
    assert other is not None
    flock = fcntl.flock

    def lock_and_end_other_test(fd: int, mode: int) -> None:
        try:
            flock(fd, mode)
        finally:
            flock(other, fcntl.LOCK_UN)

    monkeypatch.setattr(fcntl, "flock", lock_and_end_other_test)
    assert not platform.is_directory_claimed(tmp_path)
    os.close(other)


def words_of(program: str) -> list[str]:
    """Run code in a new process, and return what it prints."""
    command = [sys.executable, "-c", program]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()


@pytest.mark.skipif(not platform.IS_LINUX, reason="only Linux tells how large it is")
def test_the_table_of_file_descriptors_is_enlarged_once() -> None:
    """This needs a new process, because the table never becomes smaller."""
    code = (
        "from kcluster.world import platform; from pathlib import Path; import os\n"
        "before = os.listdir('/proc/self/fd')\n"
        "platform.open_files.raise_limit(); platform.preallocate_fd_table(600)\n"
        "assert os.listdir('/proc/self/fd') == before\n"
        "print(Path('/proc/self/status').read_text().partition('FDSize:')[2].split()[0])"
    )
    completed = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True
    )
    assert int(completed.stdout) >= 600


def test_freed_memory_is_kept_for_the_next_messages() -> None:
    program = (
        "import resource; from kcluster.world import platform\n"
        "kept = platform.keep_freed_memory()\n"
        "def faults(): return resource.getrusage(resource.RUSAGE_SELF).ru_minflt\n"
        "before = faults()\n"
        "for _ in range(50): messages = [bytes([1]) * 1_000_000 for _ in range(3)]; del messages\n"
        "print(kept, faults() - before)"
    )
    is_kept, faults = words_of(program)
    pages = 3 * 1_000_000 // 4096
    assert is_kept == "False" or int(faults) < 5 * pages


def test_give_way_lowers_the_priority_but_not_to_the_idle_class() -> None:
    program = (
        "import os; from kcluster.world import platform; os.setsid(); platform.lower_priority();"
        "print(os.getpriority(os.PRIO_PROCESS, 0));"
        "print(not hasattr(os, 'SCHED_BATCH') or os.sched_getscheduler(0) == os.SCHED_BATCH)"
    )
    assert words_of(program) == ["5", "True"]


@pytest.mark.skipif(not Path("/proc/self/autogroup").exists(), reason="no autogroups here")
def test_give_way_also_lowers_the_priority_of_the_session() -> None:
    program = (
        "import os; from kcluster.world import platform; os.setsid(); platform.lower_priority();"
        "print(open('/proc/self/autogroup').read())"
    )
    assert words_of(program)[-1] == "5"


def test_work_in_slices_pauses_in_between_but_not_after_its_end() -> None:
    program = (
        "import signal; from kcluster.world import platform; rests = [];"
        "platform.time.sleep = rests.append\n"
        "with platform.run_with_pauses(0.001, 0.002, 0.003):\n"
        "    while len(rests) < 3: sum(range(100))\n"
        "signal.raise_signal(signal.SIGALRM)\n"  # A late signal must not set the timer again.
        "print(set(rests), signal.getitimer(signal.ITIMER_REAL))"
    )
    assert words_of(program) == ["{0.002}", "(0.0,", "0.0)"]


def test_a_signal_at_the_end_of_the_pauses_causes_no_traceback() -> None:
    """The blocks are so short that some signals arrive while their handler is being replaced."""
    program = (
        "import sys; from kcluster.world import platform; errors = []\n"
        "sys.unraisablehook = errors.append\n"
        "for number in range(5000):\n"
        "    with platform.run_with_pauses((1 + number % 30) / 1e6, 0.0001, 1): pass\n"
        "print(len(errors))"
    )
    assert words_of(program) == ["0"]


def test_a_slice_is_as_long_as_the_wait_before_it_up_to_a_bound() -> None:
    program = (
        "import signal; from kcluster.world import platform\n"
        "now, waits, slices = 0.0, [0.0001, 0.002, 1.0, 0.0001], []\n"
        "def sleep(rest_s):\n"
        "    global now; now += waits.pop(0)\n"
        "platform.time.sleep, platform.time.monotonic = sleep, lambda: now\n"
        "arm = signal.setitimer\n"
        "def setitimer(which, seconds):\n"
        "    slices.append(round(seconds, 4)); arm(which, min(seconds, 0.001))\n"
        "signal.setitimer = setitimer\n"
        "with platform.run_with_pauses(0.001, 0.0001, 0.003):\n"
        "    while waits: sum(range(100))\n"
        "print(*slices[1:4])"
    )
    assert words_of(program) == ["0.001", "0.002", "0.003"]


def test_whether_names_ignore_case_is_found_out_and_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ignores_case = Path(tmp_path, "a").touch() or Path(tmp_path, "A").exists()
    assert platform.ignores_case(tmp_path) == ignores_case
    assert [file.name for file in tmp_path.iterdir()] == ["a"]
