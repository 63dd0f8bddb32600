"""Carries out the disk operations of a process.

**Open files.** A cache of limited size has the descriptors by path. A file may still be needed
after its path has changed or its entry was removed, for example by a response to a slow client or
by an fsync in a thread. Such users keep the `OpenFile`, and the descriptor is closed with the last
reference to it.

**Durability.** Written bytes survive when the process is killed. Only `Sync` and a durable
`Replace` survive a power failure. A new file name is durable only when its directory is synced,
too. So the first `Sync` of a file in this incarnation also syncs the directories above the file
(INV-18). So does the first `Sync` after the file was created or renamed.

**Threads.** An fsync waits for the device, so it runs in a thread. Everything else is done in the
loop's thread, because a write to the page cache is faster than a switch between threads. Deletions
that no operation waits for run in another thread, which also closes replaced files. A file that
waits for a thread keeps its descriptor. When too many wait, further syncs begin later, and the
loop's thread closes replaced files itself.

**Snapshots** (`processes/datadir/snapshot_files.py`) share files with this disk through hard links.
A file with several links is replaced by a copy before it is changed. A snapshot links no file that
may be appended to, so one check is enough: after a file was found to have one link, appends need no
further check until the file is truncated. Other operations replace a file or change only its name.
"""

from __future__ import annotations

import contextlib
import errno as errnos
import os
import stat
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kcluster.core.turn import (
    Append,
    Buffer,
    Delete,
    DiskOperation,
    Rename,
    Replace,
    Sync,
    SyncCompleted,
    Truncate,
    VolumeInfo,
)
from kcluster.errors import DiskError
from kcluster.world import platform
from kcluster.world.slow_work import raise_failure_in_loop

OPEN_FILES = 1000
"""How many files are kept open. The least recently used is closed first."""

SYNC_THREADS = 4

WRITE_BACK_BYTES = 8 << 20
"""A sync sends a large file to the device in pieces of this size, one after the other. A whole
segment would fill the device's queue, and the loop's thread would wait behind it for seconds when
it replaces a small file."""

BUFFERS_PER_WRITE = 1024
"""The most buffers that one pwritev accepts (IOV_MAX of Linux and macOS)."""

TEMPORARY = ".tmp"
"""The suffix of the temporary file that a `Replace` writes before it renames it."""


class OpenFile:
    """A file descriptor that is closed when there is no reference to it any more."""

    __slots__ = ("fd", "is_own", "written_back")

    def __init__(self, fd: int, *, is_own: bool = False) -> None:
        self.fd = fd
        self.is_own = is_own
        """Whether the file is known to have no other link."""
        self.written_back = 0
        """Up to this position, syncs have sent the file to the device in pieces. It only saves
        calls: a sync covers the whole file anyway."""

    def __del__(self) -> None:
        os.close(self.fd)


class RealDisk:
    """The files below one data directory.

    A state machine reads them as `Files`, and `run_turn` writes to them with `perform`."""

    def __init__(
        self,
        root: str,
        *,
        call_in_loop: Callable[..., Any] | None = None,
        open_files_max: int = OPEN_FILES,
        waiting_files_max: int = OPEN_FILES,
        portable: bool = False,
    ) -> None:
        """All paths are relative to `root`, which is created if it is missing.

        `call_in_loop` is `loop.call_soon_threadsafe`. Without it, a `Sync` runs at once in the
        caller's thread. `portable` avoids functions that only Linux has."""
        self.root = root
        self.on_synced: Callable[[SyncCompleted], None] | None = None
        """Called in the loop's thread when a `Sync` has ended."""
        self._prefix = os.path.join(root, "")
        self._call_in_loop = call_in_loop
        self._portable = portable
        self._files: dict[str, OpenFile] = {}
        """The open files by path, the least recently used first."""
        self._open_files_max = open_files_max
        self._waiting_files_max = waiting_files_max
        self._durable_names: set[str] = set()
        self._below: dict[str, set[str]] = {}
        """For each directory, the paths in it that `_files` or `_durable_names` may have."""
        self._deleted_in: set[str] = set()
        """The directories with deletions that may not be durable yet."""
        self._name_changes = 0
        """The number of creations, renames and deletions. If one of them happens during a
        `Sync`, the `Sync` makes no name durable."""
        self._syncs: dict[str, deque[Sync]] = {}
        """The syncs of each file. Only the first one may run, and the others wait for it."""
        self._ready_syncs: deque[Sync] = deque()
        """The first syncs of files that have not begun, because too many files wait for threads."""
        self._syncing_files = 0
        """The number of files that started syncs keep open."""
        self._threads: ThreadPoolExecutor | None = None
        self._deleter: ThreadPoolExecutor | None = None
        """One thread, for deletions that no operation waits for, and for closing replaced files."""
        self._replaced: list[OpenFile] = []
        """The replaced files that the thread will close."""
        os.makedirs(root, exist_ok=True)

    # --- Files ----------------------------------------------------------------------------

    def read(self, path: str, position: int, size: int) -> bytes:
        """Read up to `size` bytes; none if the file is missing.

        Raises DiskError when the disk fails."""
        try:
            file = self.open(path)
            return os.pread(file.fd, size, position)
        except FileNotFoundError, NotADirectoryError:
            return b""
        except OSError as error:
            raise DiskError(error.errno or errnos.EIO, path, "read") from error

    def size(self, path: str) -> int:
        try:
            status = os.stat(self._prefix + path)
        except FileNotFoundError, NotADirectoryError:
            return -1
        except OSError as error:
            raise DiskError(error.errno or errnos.EIO, path, "stat") from error
        return status.st_size if stat.S_ISREG(status.st_mode) else -1

    def list(self, directory: str) -> list[str]:
        """The names in a directory, also temporary files (`*.tmp`) that an earlier process left."""
        try:
            return sorted(os.listdir(self._prefix + directory))
        except FileNotFoundError, NotADirectoryError:
            return []
        except OSError as error:
            raise DiskError(error.errno or errnos.EIO, directory, "list") from error

    def volume(self) -> VolumeInfo:
        try:
            status = os.statvfs(self.root)
        except OSError:
            return VolumeInfo(os.path.abspath(self.root), -1, -1)
        block = status.f_frsize
        return VolumeInfo(
            os.path.abspath(self.root), status.f_blocks * block, status.f_bavail * block
        )

    def open(self, path: str) -> OpenFile:
        """Open the file for reading and writing. Raises FileNotFoundError and other OSErrors."""
        file = self._files.pop(path, None)
        if file is None:
            file = OpenFile(os.open(self._prefix + path, os.O_RDWR | os.O_CLOEXEC))
            self._cache_open_file(path, file)
        else:
            self._files[path] = file
        return file

    # --- operations -----------------------------------------------------------------------

    def perform(self, operation: DiskOperation) -> int:
        """Carry out an operation.

        Returns 0, or the errno of the failure. A `Sync` is only started.

        Every change of a file goes through this method, so `FaultyDisk` injects faults here.
        """
        try:
            if type(operation) is Append:
                self._append(operation.path, operation.position, operation.buffers, operation.size)
                return 0
            match operation:
                case Replace(path, data, durable):
                    self._replace(path, data, durable)
                case Truncate(path, size):
                    self._truncate(path, size)
                case Rename(source, target):
                    self._rename(source, target)
                case Delete(path, is_unhurried):
                    self._delete(path, is_unhurried)
                case Sync(path, _):
                    self._sync(operation)
        except OSError as error:
            return error.errno or errnos.EIO
        return 0

    def end_turn(self) -> None:
        """Note that the event loop has handled the events that it had read. Only a disk with
        injected faults needs to know."""

    def close(self) -> None:
        """Wait for the syncs that have begun, then close all files. May be called twice. Nobody
        learns of the end of a sync any more, so those that wait for a thread are dropped."""
        if self._threads is not None:
            self._threads.shutdown(wait=True, cancel_futures=True)
            self._threads = None
        if self._deleter is not None:
            self._deleter.shutdown(wait=True, cancel_futures=True)
            self._deleter = None
        self._replaced.clear()
        self._files.clear()

    def _append(self, path: str, position: int, buffers: Sequence[Buffer], size: int) -> None:
        try:
            file = self.open(path)
        except FileNotFoundError:
            file = self._create(path)
        if not file.is_own:
            file = self._copy_if_hard_linked(path, file)
        first_buffers = (
            buffers if len(buffers) <= BUFFERS_PER_WRITE else buffers[:BUFFERS_PER_WRITE]
        )
        written = (
            platform.write_at(file.fd, first_buffers, position, portable=self._portable)
            if first_buffers
            else 0
        )
        if written < size:
            self._write_all(file.fd, buffers, position, written)

    def _write_all(self, fd: int, buffers: Sequence[Buffer], position: int, done: int) -> None:
        """Write everything after the first `done` bytes.

        When the kernel writes less than requested, only the next write returns the reason, such as
        a full disk. So this writes again."""
        pending_buffers = deque(memoryview(buffer) for buffer in buffers)
        total = sum(len(buffer) for buffer in buffers)
        position += done
        skip = done
        while done < total:
            while skip >= len(pending_buffers[0]):
                skip -= len(pending_buffers.popleft())
            if skip:
                pending_buffers[0] = pending_buffers[0][skip:]
            next_buffers = [
                pending_buffers[n] for n in range(min(len(pending_buffers), BUFFERS_PER_WRITE))
            ]
            skip = platform.write_at(fd, next_buffers, position, portable=self._portable)
            if skip == 0:
                raise OSError(errnos.ENOSPC, "the disk takes no more bytes")
            done += skip
            position += skip

    def _truncate(self, path: str, size: int) -> None:
        file = self.open(path)
        status = os.fstat(file.fd)
        if status.st_nlink > 1:
            self._replace_with_copy(path, file, min(size, status.st_size))
        elif status.st_size > size:
            os.ftruncate(file.fd, size)
            file.written_back = min(file.written_back, size)

    def _copy_if_hard_linked(self, path: str, file: OpenFile) -> OpenFile:
        """Return the file, after replacing it by a copy if it has another hard link."""
        status = os.fstat(file.fd)
        if status.st_nlink > 1:
            return self._replace_with_copy(path, file, status.st_size)
        file.is_own = True
        return file

    def _replace_with_copy(self, path: str, file: OpenFile, size: int) -> OpenFile:
        """Replace a hard-linked file by a copy of its first `size` bytes.

        The copy is synced, because the original may have been durable already."""
        try:
            self._replace_atomically(
                path, lambda fd: platform.copy_bytes(file.fd, fd, size), durable=True
            )
        except OSError:
            with contextlib.suppress(OSError):
                os.unlink(self._prefix + path + TEMPORARY)
            raise
        return self._files[path]

    def _replace(self, path: str, data: Buffer, durable: bool) -> None:
        self._replace_atomically(path, lambda fd: self._write_all(fd, [data], 0, 0), durable)

    def _replace_atomically(self, path: str, write: Callable[[int], None], durable: bool) -> None:
        """Replace a file by a new one. `write` writes its content to a file descriptor."""
        temporary = path + TEMPORARY
        file = self._create(temporary, os.O_TRUNC)
        try:
            write(file.fd)
            if durable:
                platform.sync_file(file.fd)
            os.rename(self._prefix + temporary, self._prefix + path)
        except OSError:
            self._forget_file(temporary)
            raise
        self._close_replaced(path)
        self._forget_file(path)
        self._files.pop(temporary, None)
        self._cache_open_file(path, file)
        if durable:
            for name in _unsynced_dir_entries(path, self._durable_names):
                self._sync_directory_of(name)
                self._durable_names.add(name)

    def _close_replaced(self, path: str) -> None:
        """Close the file that had this path, in a thread.

        The kernel deletes it then, and waits until its last pages are written, which takes seconds
        when gigabytes wait for the disk."""
        has_room = len(self._replaced) < self._waiting_files_max
        if self._call_in_loop is not None and path in self._files and has_room:
            # The list has the only reference, so the thread closes the file.
            self._replaced.append(self._files.pop(path))
            if len(self._replaced) == 1:
                self._run_in_delete_thread(self._replaced.clear)

    def _rename(self, source: str, target: str) -> None:
        try:
            os.rename(self._prefix + source, self._prefix + target)
        except FileNotFoundError:
            if not os.path.lexists(self._prefix + source):
                raise
            os.makedirs(os.path.dirname(self._prefix + target), exist_ok=True)
            os.rename(self._prefix + source, self._prefix + target)
        if not os.path.isdir(self._prefix + target):
            # Compaction and retention rename hundreds of files, so handle a file without looking at
            # all known names.
            self._forget_file(target)
            file = self._files.pop(source, None)
            if file is not None:
                self._cache_open_file(target, file)
            self._forget_file(source)
            return
        # The previous target no longer exists, and all paths below the source have moved.
        self._forget_tree(target)
        for path in self._known_paths_below(source):
            file = self._files.pop(path, None)
            if file is not None:
                self._cache_open_file(target + path[len(source) :], file)
        self._forget_tree(source)

    def _delete(self, path: str, in_background: bool) -> None:
        self._forget_tree(path)
        if not os.path.isdir(self._prefix + path):
            self._deleted_in.add(os.path.dirname(path))
        if not in_background or self._call_in_loop is None:
            delete_tree(self._prefix + path)
            return
        self._run_in_delete_thread(self._delete_in_thread, path, self._call_in_loop)

    def _run_in_delete_thread(self, work: Callable[..., object], *args: Any) -> None:
        if self._deleter is None:
            self._deleter = ThreadPoolExecutor(1, "delete")
        assert self._call_in_loop is not None
        raise_failure_in_loop(self._deleter.submit(work, *args), self._call_in_loop)

    def _delete_in_thread(self, path: str, call_in_loop: Callable[..., Any]) -> None:
        """Delete a file or directory.

        On a busy disk a directory takes milliseconds, and there may be thousands, so the loop does
        not wait."""
        try:
            delete_tree(self._prefix + path)
        except OSError as error:
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                call_in_loop(self._notify_synced, SyncCompleted(path, 0, error.errno or errnos.EIO))

    def _notify_synced(self, event: SyncCompleted) -> None:
        if self.on_synced is not None:
            self.on_synced(event)

    def _create(self, path: str, flags: int = 0) -> OpenFile:
        full_path = self._prefix + path
        flags |= os.O_RDWR | os.O_CREAT | os.O_CLOEXEC
        try:
            fd = os.open(full_path, flags, 0o644)
        except FileNotFoundError:
            os.makedirs(os.path.dirname(full_path), exist_ok=True)
            fd = os.open(full_path, flags, 0o644)
        file = OpenFile(fd, is_own=True)
        self._name_changes += 1
        self._durable_names.discard(path)
        self._cache_open_file(path, file)
        return file

    def _cache_open_file(self, path: str, file: OpenFile) -> None:
        while len(self._files) >= self._open_files_max:
            del self._files[next(iter(self._files))]
        self._files[path] = file
        self._register_known_path(path)

    def _register_known_path(self, path: str) -> None:
        """Add this path and the directories above it to the index of known paths.

        The index finds the cache entries of a directory when it is renamed or deleted."""
        while directory := os.path.dirname(path):
            names = self._below.setdefault(directory, set())
            if path in names:
                return
            names.add(path)
            path = directory

    def _known_paths_below(self, path: str) -> Sequence[str]:
        names = sorted(self._below.get(path, ()))
        return names + [below for name in names for below in self._known_paths_below(name)]

    def _forget_file(self, path: str) -> None:
        """Forget the path of a file that was renamed, replaced or deleted."""
        self._name_changes += 1
        self._files.pop(path, None)
        self._durable_names.discard(path)
        self._below.get(os.path.dirname(path), set()).discard(path)

    def _forget_tree(self, path: str) -> None:
        """Forget a path and all paths below it."""
        for name in [*self._known_paths_below(path), path]:
            self._forget_file(name)
            self._below.pop(name, None)

    # --- syncs ----------------------------------------------------------------------------

    def _sync(self, operation: Sync) -> None:
        for path in (operation.path, *operation.beside):
            self.open(path)  # A missing file fails before any sync has begun.
        queue = self._syncs.setdefault(operation.path, deque())
        queue.append(operation)
        if len(queue) == 1:
            self._ready_syncs.append(operation)
            self._start_ready_syncs()

    def _start_ready_syncs(self) -> None:
        while self._ready_syncs and self._syncing_files < max(self._waiting_files_max, 1):
            operation = self._ready_syncs.popleft()
            try:
                self._start_sync(operation)
            except OSError as error:
                self._end_sync(operation, error.errno or errnos.EIO)

    def _start_sync(self, operation: Sync) -> None:
        """Raises OSError if a file cannot be opened."""
        file = self.open(operation.path)
        beside = {path: self.open(path) for path in operation.beside}
        self._syncing_files += 1 + len(operation.beside)
        names = _unsynced_dir_entries(operation.path, self._durable_names)
        if not names and (beside or os.path.dirname(operation.path) in self._deleted_in):
            names = [operation.path]
        changes = self._name_changes

        def sync_files() -> int:
            for path, other_file in beside.items():
                if errno := self._sync_now(path, other_file, ()):
                    return errno
            return self._sync_now(operation.path, file, names)

        if self._call_in_loop is None:
            self._on_sync_done(operation, names, changes, sync_files())
            return
        call_in_loop = self._call_in_loop

        def sync_and_report() -> None:
            errno = sync_files()
            with contextlib.suppress(RuntimeError):  # The loop was closed during the fsync.
                call_in_loop(self._on_sync_done, operation, names, changes, errno)

        if self._threads is None:
            self._threads = ThreadPoolExecutor(SYNC_THREADS, "sync")
        raise_failure_in_loop(self._threads.submit(sync_and_report), call_in_loop)

    def _sync_now(self, path: str, file: OpenFile, names: Sequence[str]) -> int:
        """Sync the file `path` and the directories of `names`.

        Runs in a thread, so it must not change any state of this object."""
        try:
            self._write_back_in_pieces(file)
            platform.sync_data(file.fd, portable=self._portable)
            for name in names:
                self._sync_directory_of(name)
        except OSError as error:
            return error.errno or errnos.EIO
        return 0

    def _write_back_in_pieces(self, file: OpenFile) -> None:
        size = os.fstat(file.fd).st_size
        while file.written_back + WRITE_BACK_BYTES <= size:
            position = file.written_back
            platform.write_back(file.fd, position, WRITE_BACK_BYTES, portable=self._portable)
            file.written_back = position + WRITE_BACK_BYTES

    def _on_sync_done(
        self, operation: Sync, names: Sequence[str], changes: int, errno: int
    ) -> None:
        if not errno and changes == self._name_changes:
            self._durable_names.update(names)
            self._deleted_in.discard(os.path.dirname(operation.path))
        self._syncing_files -= 1 + len(operation.beside)
        self._end_sync(operation, errno)
        self._start_ready_syncs()

    def _end_sync(self, operation: Sync, errno: int) -> None:
        """Report the end of a sync, and make the next sync of its file ready."""
        queue = self._syncs[operation.path]
        queue.popleft()
        if queue:
            self._ready_syncs.append(queue[0])
        else:
            del self._syncs[operation.path]
        self._notify_synced(SyncCompleted(operation.path, operation.token, errno))

    def _sync_directory_of(self, name: str) -> None:
        platform.sync_directory(os.path.dirname(self._prefix + name))


def _unsynced_dir_entries(path: str, durable: set[str]) -> Sequence[str]:
    """`path` and the directories above it whose names may not be durable yet."""
    names = []
    while path and path not in durable:
        names.append(path)
        path = os.path.dirname(path)
    return names


def delete_tree(path: str) -> None:
    """Delete a file or a directory with its content. It is no error if it is missing."""
    try:
        os.unlink(path)
        return
    except FileNotFoundError:
        return
    except IsADirectoryError, PermissionError:
        # macOS returns EPERM for a directory.
        if not os.path.isdir(path):
            raise
    with contextlib.suppress(FileNotFoundError):
        with os.scandir(path) as entries:
            child_paths = [entry.path for entry in entries]
        for child_path in child_paths:
            delete_tree(child_path)
        os.rmdir(path)
