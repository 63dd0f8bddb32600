"""Functions that use features of Linux, each with a fallback for other systems.

With `portable=True`, the fallback is used on Linux as well. Tests use this.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import functools
import mmap
import os
import signal
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from types import FrameType

from kcluster.basics import clock, open_files

IS_LINUX = sys.platform.startswith("linux")

DIRECTORY_SYNC_ERRORS = (errno.EINVAL, errno.ENOTSUP)
"""Some network and shared file systems cannot sync a directory: see EINVAL in fsync(2)."""

SYNC_THREADS = 8
"""How many files `write_out` syncs at once."""

# These are from Linux's fcntl.h. A Python that was built with old headers lacks the constants.
_F_OFD_GETLK = 36
_F_OFD_SETLK = 37
_FLOCK_STRUCT = struct.Struct("hhqqi0q")

CLAIM_PROBE_S = 0.2
"""How long a lock of flock(2) has to stay to count as a claim. Another process that tests for a
claim has its lock only for a moment."""

FILE_TABLE = 8192
"""The size of a server process's table of file descriptors: enough for connections and segments."""

BACKGROUND_NICENESS = 5
"""Each step lowers a process's weight in the scheduler by a fifth: 335 here, 1024 at niceness 0."""

AUTOGROUP_TRIES = 30
AUTOGROUP_PAUSE_S = 0.1
"""The kernel accepts only one change of an autogroup's niceness in 0.1 s, for all users
together."""

FREED_BYTES = 4 << 20
"""How much freed memory a server process keeps for its next messages, for each of the few threads
that allocate memory."""
MAPPED_BYTES = 4 << 20
"""Larger pieces of memory are returned to the system as soon as they are freed."""

_WRITE_AND_WAIT = 7
"""The flags SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER of sync_file_range(2)."""
_NO_WRITE_BACK = (errno.ENOSYS, errno.EPERM, errno.EINVAL, errno.EOPNOTSUPP)
"""The errors of kernels and sandboxes that do not offer sync_file_range(2)."""

SYSCTL = "/usr/sbin/sysctl"
"""The path of `sysctl` on macOS. The PATH of a program need not contain it."""

COPIED_BYTES = 16 << 20
"""How much of a file is copied with one system call, or read at a time without it."""

NOT_SUPPORTED = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL})
"""Errors of file systems that cannot do what was requested."""

_HAS_PWRITEV = hasattr(os, "pwritev")
_PR_SET_PDEATHSIG = 1
_PR_SET_TIMERSLACK = 29
_PR_SET_CHILD_SUBREAPER = 36
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3


# --- this process -------------------------------------------------------------------------


def become_subreaper() -> bool:
    """Make this process the parent of its descendants whose own parent has exited.

    Returns False when the system cannot do that."""
    return _prctl(_PR_SET_CHILD_SUBREAPER, 1)


def die_with_parent(parent: int, number: int = signal.SIGKILL) -> bool:
    """Let the kernel send this process a signal when its parent `parent` exits.

    By default, that kills the process, even a stopped one.

    Call it when `parent` is already the parent of this process. Returns False when the kernel
    cannot do that, or when `parent` has exited already. The caller then exits."""
    if not _prctl(_PR_SET_PDEATHSIG, number):
        return False
    # The parent may have ended before the request took effect.
    return os.getppid() == parent


def _prctl(option: int, value: int) -> bool:
    if not IS_LINUX:
        return False
    import ctypes  # noqa: PLC0415  (11 ms that only the zygote's children pay)

    libc = ctypes.CDLL(None, use_errno=True)
    return bool(libc.prctl(option, value, 0, 0, 0) == 0)


def may_fork() -> bool:
    """Whether a forked child of this process can continue without an exec.

    On macOS, it may crash when this process has ever had a second thread (objc-os.mm of Apple's
    objc4)."""
    import ctypes  # noqa: PLC0415  (see `_prctl`)

    is_threaded = getattr(ctypes.CDLL(None), "pthread_is_threaded_np", None)
    if is_threaded is None:
        return threading.active_count() == 1
    return not is_threaded()


def detach_from_terminal() -> None:
    """Leave the terminal's session, so that Ctrl-C does not reach this process."""
    # The error means that the process leads a process group, so it is not in the terminal's group.
    with contextlib.suppress(PermissionError):
        os.setsid()


def is_open_terminal(fd: int) -> bool:
    """Whether the descriptor belongs to a terminal that has not been closed.

    On Linux, a closed terminal fails `isatty`. On macOS, it passes until the leader of its session
    exits, but refuses even an empty write (xnu: FIODTYPE in vfs_vnops.c, `ptswrite` in tty_dev.c).
    Linux gets no such write, because it would wait for another one that is blocked."""
    if not os.isatty(fd):
        return False
    if not IS_LINUX:
        try:
            os.write(fd, b"")
        except OSError as error:
            return error.errno != errno.EIO  # The descriptor may be open only for reading.
    return True


def lower_priority() -> None:
    """Lower the priority of this process, so that it gets about a third of the processor time that
    others get.

    It uses the batch class, in which a process never interrupts another when it wakes up. In
    Linux's idle class, it would get less than 1 % of a processor beside a few busy programs. A
    kernel with autogroups (sched(7)) first divides the time between sessions, so the niceness is
    also set for the session."""
    with contextlib.suppress(OSError):
        os.nice(BACKGROUND_NICENESS)
    set_scheduler = getattr(os, "sched_setscheduler", None)
    if set_scheduler is not None and hasattr(os, "SCHED_BATCH"):
        with contextlib.suppress(OSError):
            set_scheduler(0, os.SCHED_BATCH, os.sched_param(0))
    with contextlib.suppress(OSError):
        for _ in range(AUTOGROUP_TRIES):
            with contextlib.suppress(BlockingIOError):
                Path("/proc/self/autogroup").write_text(str(BACKGROUND_NICENESS), "ascii")
                return
            time.sleep(AUTOGROUP_PAUSE_S)


@contextlib.contextmanager
def run_with_pauses(work_s: float, rest_s: float, longest_s: float) -> Iterator[None]:
    """Run a block with pauses: the main thread sleeps for `rest_s` after each `work_s`.

    So other processes wait at most `work_s` for the processor, whatever the scheduler does. A
    single long call into C is not interrupted. The function uses SIGALRM and its timer.

    On a busy machine, other processes may use the processor for much longer than `rest_s`. The
    block then runs for as long as it has waited, up to `longest_s`. Otherwise it would hardly make
    any progress."""

    def sleep_briefly(signum: int, frame: FrameType | None) -> None:
        start_s = time.monotonic()
        time.sleep(rest_s)
        waited_s = time.monotonic() - start_s
        next_work_s = max(work_s, waited_s)
        signal.setitimer(signal.ITIMER_REAL, min(next_work_s, longest_s))

    # Without this setting, the kernel makes each sleep 50 us longer.
    _prctl(_PR_SET_TIMERSLACK, 1)
    signal.signal(signal.SIGALRM, sleep_briefly)
    signal.setitimer(signal.ITIMER_REAL, work_s)
    try:
        yield
    finally:
        # `sleep_briefly` would restart the timer. With SIG_IGN, a pending signal logs a traceback.
        signal.signal(signal.SIGALRM, lambda signum, frame: None)
        signal.setitimer(signal.ITIMER_REAL, 0)


def name_process(name: str) -> None:
    """Set the name that `ps` and `top` show for this process, if the system supports it."""
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(name[:15], "ascii")


def preallocate_fd_table(count: int = FILE_TABLE) -> None:
    """Enlarge the kernel's table of this process's file descriptors to `count`, or to the limit if
    that is lower.

    Call it before any thread starts. In a process with threads, the call that opens the 256th file,
    the 512th and so on takes 8 to 17 ms, because Linux waits until all processors use the larger
    table."""
    last = min(count, open_files.limit()) - 1
    with contextlib.suppress(OSError), Path(os.devnull).open("rb") as file:
        os.close(fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, last))


def keep_freed_memory() -> bool:
    """Let malloc keep freed memory for the next messages (mallopt(3)).

    Returns False on systems without glibc.

    By default, glibc returns the memory of each large message to the system, and the kernel has to
    clear new pages for the next one. That is a tenth of the processor time of a message of 1 MB."""
    if not IS_LINUX:
        return False
    import ctypes  # noqa: PLC0415  (see `_prctl`)

    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    return (
        mallopt is not None
        and mallopt(_M_MMAP_THRESHOLD, MAPPED_BYTES) == 1
        and mallopt(_M_TRIM_THRESHOLD, FREED_BYTES) == 1
    )


def reserve_address_space(size: int) -> mmap.mmap | None:
    """Reserve addresses for `size` bytes.

    They take memory only when they are written, page by page. Returns None when the system does not
    allow that."""
    try:
        reserved = mmap.mmap(-1, size)
        if hasattr(mmap, "MADV_NOHUGEPAGE"):
            # With huge pages, the first byte may take two megabytes.
            reserved.madvise(mmap.MADV_NOHUGEPAGE)
    except OSError:
        return None
    return reserved


# --- files --------------------------------------------------------------------------------


def lock_directory(path: str | Path) -> int | None:
    """Lock a directory for this process.

    Returns a file descriptor that must stay open, or None when another process has the lock.

    The kernel releases the lock when the last copy of the descriptor is closed, also when the
    process is killed.
    """
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(fd)
        return None
    return fd


def claim_directory(path: str | Path) -> int | None:
    """Lock a directory as `lock_directory` does, but let other programs use flock(2) on it.

    A claim is an open file description lock (fcntl_locking(2)), which Linux keeps apart from those
    of flock. It is a read lock, because a directory cannot be opened for writing. So two processes
    can set it at once, and then both give way.

    Other systems use `lock_directory`, and so does a kernel or a sandbox that refuses such locks.
    A process that has such locks takes that claim for the lock of another program."""
    if not IS_LINUX:
        return lock_directory(path)
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _request_lock(fd, _F_OFD_SETLK, fcntl.F_RDLCK)
        is_taken = _is_claimed_by_others(fd)
    except OSError:
        os.close(fd)
        return lock_directory(path)
    if is_taken:
        os.close(fd)
        return None
    with contextlib.suppress(OSError):
        # systemd-tmpfiles deletes old files, except below a locked directory (tmpfiles.d(5)).
        # This lock also shows the claim to a process that has only flock.
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    return fd


def is_directory_claimed(path: str | Path) -> bool:
    """Whether a process has claimed the directory. It is False if that cannot be opened."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        if not IS_LINUX:
            return _stays_locked(fd, fcntl.LOCK_SH)
        with contextlib.suppress(OSError):
            _request_lock(fd, _F_OFD_SETLK, fcntl.F_UNLCK)  # It fails where claims use flock.
            return _is_claimed_by_others(fd)
        # A supervisor outside of this sandbox has only a shared lock, so every lock has to count.
        return _stays_locked(fd, fcntl.LOCK_EX)
    finally:
        os.close(fd)


def _stays_locked(fd: int, mode: int) -> bool:
    """Whether other locks keep flock(2) from giving this one for `CLAIM_PROBE_S`."""
    for _ in clock.attempts_within(CLAIM_PROBE_S, pause_s=0.005):
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(fd, mode | fcntl.LOCK_NB)
            return False
    return True


def _is_claimed_by_others(fd: int) -> bool:
    return _request_lock(fd, _F_OFD_GETLK, fcntl.F_WRLCK) != fcntl.F_UNLCK


def _request_lock(fd: int, command: int, lock_type: int) -> int:
    """Call fcntl(2) for the whole file, and return the type of lock that the kernel reports."""
    request = _FLOCK_STRUCT.pack(lock_type, os.SEEK_SET, 0, 0, 0)
    return int(_FLOCK_STRUCT.unpack(fcntl.fcntl(fd, command, request))[0])


def ignores_case(directory: str | Path) -> bool:
    """Whether names in this directory that differ only in case are the same, as by default on
    macOS. On Linux, directories of ext4 (chattr +F) and mounted volumes can do that, too.

    A file is created to find out, because such a property may differ between a directory and the
    one above it. When that fails, the result is False."""
    probe = Path(directory, "case.tmp")
    try:
        probe.touch()
        is_same = probe.with_name("CASE.TMP").exists()
        probe.unlink()
    except OSError:
        return False
    return is_same


_is_data_ephemeral = False


def skip_syncs() -> None:
    """From now on, let the syncs of this process succeed without a system call.

    The processes of an ephemeral cluster call this, because its data never outlive a reboot."""
    global _is_data_ephemeral  # noqa: PLW0603 - it holds for all files of the process
    _is_data_ephemeral = True


def sync_data(fd: int, *, portable: bool = False) -> None:
    """Sync a file's data to disk."""
    if _is_data_ephemeral:
        return
    if not portable and hasattr(os, "fdatasync"):
        os.fdatasync(fd)
    else:
        sync_file(fd)


def write_back(fd: int, position: int, size: int, *, portable: bool = False) -> None:
    """Send a range of a file to the device, and wait for it. That makes nothing durable, but leaves
    less for the next sync. The fallback does nothing.

    Raises OSError when the write fails. The next sync does not report that failure again."""
    if _is_data_ephemeral or portable or not IS_LINUX:
        return
    import ctypes  # noqa: PLC0415  (see `_prctl`)

    sync_file_range = getattr(ctypes.CDLL(None, use_errno=True), "sync_file_range", None)
    span = ctypes.c_int64(position), ctypes.c_int64(size)
    if sync_file_range is not None and sync_file_range(fd, *span, _WRITE_AND_WAIT):
        code = ctypes.get_errno()
        if code not in _NO_WRITE_BACK:
            raise OSError(code, os.strerror(code))


def sync_file(fd: int) -> None:
    """Sync a file or a directory to disk, with its size and names.

    On macOS, fsync does not wait for the device (fsync(2) there), so F_FULLFSYNC is used. Some file
    systems refuse that."""
    if _is_data_ephemeral:
        return
    command = getattr(fcntl, "F_FULLFSYNC", None)
    if command is not None:
        try:
            fcntl.fcntl(fd, command)
            return
        except OSError as error:
            if error.errno not in NOT_SUPPORTED:
                raise
    os.fsync(fd)


def sync_directory(directory: str | Path) -> None:
    """Make the names in a directory durable, if its file system can do that."""
    fd = os.open(directory, os.O_RDONLY | os.O_CLOEXEC)
    try:
        sync_file(fd)
    except OSError as error:
        if error.errno not in DIRECTORY_SYNC_ERRORS:
            raise
    finally:
        os.close(fd)


def write_out(paths: Iterable[Path]) -> None:
    """Wait until these files and directories have been sent to the device. The next
    `sync_file` on that device makes them durable (F_FULLFSYNC in fcntl(2) of macOS).

    Each file gets an fsync, because sync(2) would also wait for the data of all other programs.
    Several are synced at once, so that the file system can commit them together."""
    from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415 - only snapshots need it

    with ThreadPoolExecutor(SYNC_THREADS) as threads:
        list(threads.map(_write_out_one, paths))


def _write_out_one(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    except OSError as error:
        if error.errno not in DIRECTORY_SYNC_ERRORS or not path.is_dir():
            raise
    finally:
        os.close(fd)


def write_at(
    fd: int,
    buffers: Sequence[bytes | bytearray | memoryview],
    position: int,
    *,
    portable: bool = False,
) -> int:
    """Write up to IOV_MAX buffers with one pwritev, or the first one with pwrite.

    Returns the number of bytes written, which may be less than requested."""
    if _HAS_PWRITEV and not portable:
        return os.pwritev(fd, buffers, position)
    return os.pwrite(fd, buffers[0], position)


def copy_bytes(source: int, target: int, size: int) -> None:
    """Copy the first `size` bytes of a file to the current position of another file.

    Both are file descriptors. It is no error when the file is shorter."""
    position = 0
    while position < size:
        count = min(size - position, COPIED_BYTES)
        copied = _copy_range(source, target, position, count)
        if not copied:
            data = os.pread(source, count, position)
            copied = len(data)
            while data:
                data = data[os.write(target, data) :]
            if not copied:
                return
        position += copied


def _copy_range(source: int, target: int, position: int, count: int) -> int:
    """Copy up to `count` bytes with copy_file_range(2).

    Returns the number of copied bytes. That number is 0 where the call is not supported, or when
    the disk is full."""
    if not hasattr(os, "copy_file_range"):
        return 0
    try:
        return int(os.copy_file_range(source, target, count, position))
    except OSError:  # not for all file systems
        return 0


def copy_file(source: Path | str, target: Path | str) -> None:
    """Copy a file to a new one. Raises FileExistsError and other OSErrors."""
    reader = os.open(source, os.O_RDONLY | os.O_CLOEXEC)
    try:
        writer = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644)
        try:
            copy_bytes(reader, writer, os.fstat(reader).st_size)
        finally:
            os.close(writer)
    finally:
        os.close(reader)


# --- the machine --------------------------------------------------------------------------


@functools.cache
def boot_id(*, portable: bool = False) -> str:
    """An id that changes with every boot.

    It shows whether only a process has crashed, or the whole machine. Empty when it is unknown,
    which counts as another boot."""
    if not portable:
        with contextlib.suppress(OSError):
            return Path("/proc/sys/kernel/random/boot_id").read_text("ascii").strip()
    try:
        # kern.boottime would change whenever somebody sets the clock.
        completed = subprocess.run(
            [SYSCTL, "-n", "kern.bootsessionuuid"],
            capture_output=True,
            text=True,
            check=True,
            timeout=5,
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return completed.stdout.strip()


def usable_cpu_count() -> int:
    """The number of processors that this process may use."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1
