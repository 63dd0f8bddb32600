"""A simulated disk in memory, which can lose unsynced bytes as in a power failure.

It has the same operations as `world/disk.py`, and passes the same tests (tests/conformance). There
are two views of its files:

    files     what processes see (the page cache)                survives a kill
    durable   names and contents on the device                   survives a power failure

A sync makes the content and the name of a file durable, and the deletions in its directory. After a
power failure, any part of the newer changes may be there: pages of 4 KiB in any order, pages that
are partly written in sectors of 512 bytes, new names, deletions, and the first few renames.
"""

from __future__ import annotations

import errno as errnos
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Literal

from kcluster.core.turn import (
    Append,
    Buffer,
    Delete,
    DiskOperation,
    Rename,
    Replace,
    Sync,
    Truncate,
    VolumeInfo,
)

PAGE_BYTES = 4096
SECTOR_BYTES = 512

Names = list[str]

Operation = Literal["sync", "roll", "replace", "truncate", "rename", "delete"]
"""Kinds of operations that can be made to fail. "roll" is the first append to a segment's file."""


@dataclass(slots=True)
class SimFile:
    """A file: its current content, and the content at the last sync."""

    data: bytearray = field(default_factory=bytearray)
    synced: bytes | None = None
    """The content at the last sync; None if the file was never synced."""
    stable: int = 0
    """Below this position `data` and `synced` are the same."""

    def sync(self, content: bytes) -> None:
        """Make `content` durable: what the file had when the sync began. Newer bytes are not."""
        self.synced = content
        self.stable = len(content) if self.data.startswith(content) else 0


@dataclass(frozen=True, slots=True)
class PendingSync:
    """A running sync, with what will be durable when it ends."""

    path: str
    file: SimFile
    content: bytes
    gone: tuple[tuple[str, SimFile], ...] = ()
    """Files that were deleted in the same directory. Their deletion becomes durable, too."""


class SimDisk:
    """The in-memory disk of one simulated process. A state machine reads it as `Files`, and
    `run_turn` writes to it with `perform`."""

    def __init__(self, capacity_bytes: int = -1) -> None:
        self.files: dict[str, SimFile] = {}
        self.durable: dict[str, SimFile] = {}
        self.deleted: set[str] = set()
        """Deleted files whose deletion is not durable yet."""
        self.moves: list[tuple[str, str]] = []
        """Renames that are not durable yet, the oldest first."""
        self.fail_next: dict[str, int] = {}
        """By path, the errno with which the next operation on it fails."""
        self.fail_kind: dict[Operation, int] = {}
        """By kind, the errno with which the next operation fails."""
        self.short_next: dict[str, tuple[int, int]] = {}
        """By path, (bytes, errno): the next append writes only this number of bytes, and fails. A
        full disk does the same."""
        self.failures = 0
        """How many operations failed because of `fail_kind`."""
        self.capacity_bytes = capacity_bytes
        """Writes beyond this size fail with ENOSPC; -1 for no limit."""

    # --- reading --------------------------------------------------------------------------

    def read(self, path: str, position: int, size: int) -> bytes:
        file = self.files.get(path)
        return bytes(file.data[position : position + size]) if file is not None else b""

    def size(self, path: str) -> int:
        file = self.files.get(path)
        return len(file.data) if file is not None else -1

    def list(self, directory: str) -> Names:
        prefix = directory.rstrip("/") + "/" if directory not in ("", ".") else ""
        inside = (path.removeprefix(prefix) for path in self.files if path.startswith(prefix))
        return sorted({path.partition("/")[0] for path in inside})

    def volume(self) -> VolumeInfo:
        total = self.capacity_bytes
        return VolumeInfo("/sim", total, total - self.used_bytes() if total >= 0 else -1)

    def used_bytes(self) -> int:
        return sum(len(file.data) for file in self.files.values())

    # --- operations -----------------------------------------------------------------------

    def perform(self, operation: DiskOperation) -> int:
        """Carry out an operation. Returns 0 or an errno. A `Sync` is completed at once, and the
        caller has to post its event. `begin_sync` and `end_sync` make a sync that takes time."""
        match operation:
            case Append(path, position, _, buffers, _):
                return self._append(path, position, buffers)
            case Replace(path, data, durable):
                if code := self._take_injected_errno(path, "replace"):
                    return code
                # The temporary file is synced before the rename only when asked to.
                file = SimFile(bytearray(data))
                self.files[path] = file
                if durable:
                    self.end_sync(PendingSync(path, file, bytes(data)))
            case Truncate(path, size):
                file_ = self.files.get(path)
                if file_ is None:
                    return errnos.ENOENT
                if code := self._take_injected_errno(path, "truncate"):
                    return code
                del file_.data[size:]
                file_.stable = min(file_.stable, size)
            case Rename(source, target):
                return self._rename(source, target)
            case Delete(path):
                if code := self._take_injected_errno(path, "delete"):
                    return code
                for name in _paths_under(self.files, path):
                    del self.files[name]
                    if name in self.durable:
                        self.deleted.add(name)
            case Sync(path, _, beside):
                for synced_path in (*beside, path):
                    syncing = self.begin_sync(synced_path)
                    if isinstance(syncing, int):
                        return syncing
                    self.end_sync(syncing)
        return 0

    def _append(self, path: str, position: int, buffers: Sequence[Buffer]) -> int:
        is_roll = position == 0 and path.endswith(".log")
        if code := self._take_injected_errno(path, "roll" if is_roll else None):
            return code
        data = b"".join(buffers)
        file = self.files.setdefault(path, SimFile())
        assert position <= len(file.data), "an append must not leave a hole"
        room, code = self.short_next.pop(path, (len(data), 0))
        if self.capacity_bytes >= 0:
            free = self.capacity_bytes - self.used_bytes()
            if free < len(data) and free < room:
                room = max(free, 0)
                code = errnos.ENOSPC
        room = min(room, len(data))
        file.data[position : position + room] = data[:room]
        file.stable = min(file.stable, position)
        return code

    def _rename(self, source: str, target: str) -> int:
        moved = _paths_under(self.files, source)
        if not moved:
            return errnos.ENOENT
        if code := self._take_injected_errno(source, "rename"):
            return code
        if source not in self.files and self.list(target):
            return errnos.ENOTEMPTY
        for path in moved:
            self.files[target + path[len(source) :]] = self.files.pop(path)
        self.moves.append((source, target))
        return 0

    def _take_injected_errno(self, path: str, kind: Operation | None) -> int:
        if kind is not None and kind in self.fail_kind:
            self.failures += 1
            return self.fail_kind.pop(kind)
        return self.fail_next.pop(path, 0)

    def begin_sync(self, path: str) -> PendingSync | int:
        """Start a sync. Returns what it will make durable, or the errno of its failure.

        After a failure, the kernel drops the pages, and a later sync does not write them either. So
        a state machine must never repeat a failed sync."""
        file = self.files.get(path)
        if file is None:
            return errnos.ENOENT
        if code := self._take_injected_errno(path, "sync"):
            return code
        return PendingSync(path, file, bytes(file.data), self._unsynced_deletions_in_dir(path))

    def _unsynced_deletions_in_dir(self, path: str) -> tuple[tuple[str, SimFile], ...]:
        directory = path.rpartition("/")[0]
        deleted_names = [
            name for name in self.deleted if name in self.durable and name not in self.files
        ]
        siblings = sorted(name for name in deleted_names if name.rpartition("/")[0] == directory)
        return tuple((name, self.durable[name]) for name in siblings)

    def end_sync(self, pending_sync: PendingSync) -> None:
        """Complete a sync that `begin_sync` has started: make the content durable, and also the
        file's name unless the name has changed meanwhile."""
        pending_sync.file.sync(pending_sync.content)
        for name, file in pending_sync.gone:
            self.deleted.discard(name)
            if self.durable.get(name) is file:
                del self.durable[name]
        path = pending_sync.path
        if self.files.get(path) is not pending_sync.file:
            return
        if self.moves:
            self._persist_renames(path)
        if self.durable.get(path) is pending_sync.file:
            # The name is durable already.
            return
        for name in [name for name, file in self.durable.items() if file is pending_sync.file]:
            del self.durable[name]
        self.durable[path] = pending_sync.file

    def _persist_renames(self, path: str) -> None:
        """Make renames from or to `path` durable, together with all earlier renames."""
        moved = [at for at, names in enumerate(self.moves) if _is_within_any(path, names)]
        last = max(moved, default=-1)
        for source, target in self.moves[: last + 1]:
            self._persist_rename(source, target)
        del self.moves[: last + 1]

    def _persist_rename(self, source: str, target: str) -> None:
        for name in _paths_under(self.durable, source):
            self.durable[target + name[len(source) :]] = self.durable.pop(name)

    # --- faults ---------------------------------------------------------------------------

    def lose_power(self, random: Random | None = None) -> None:
        """Simulate a power failure.

        With `random`, any part of the unsynced changes survives. Without `random`, no unsynced
        change survives."""
        after: dict[str, SimFile] = {}
        if random is None:
            names = dict(self.durable)
        else:
            count = random.randint(0, len(self.moves))
            for source, target in self.moves[:count]:
                self._persist_rename(source, target)
            # A rename must have survived before its old name can be used again, by a new file or by
            # the new directory of a file.
            moved_sources = [source for source, _ in self.moves[count:]]
            names = {}
            homes = {id(file): path for path, file in self.durable.items()}
            for path in sorted(self.durable.keys() | self.files.keys()):
                old = self.durable.get(path)
                new = self.files.get(path)
                # The order of renames is kept, so a durable file always has exactly one name.
                if homes.get(id(new), path) != path or _is_within_any(path, moved_sources):
                    new = old
                takes_new = old is None or (new is not old and random.random() < 0.5)
                surviving = new if takes_new else old
                if old is None and random.random() < 0.5:
                    surviving = None
                if surviving is not None:
                    names[path] = surviving
        for path, file in names.items():
            synced = file.synced or b""
            content = synced if random is None else _torn_content(file, random)
            after[path] = SimFile(bytearray(content), content, len(content))
        self.files = after
        self.durable = dict(after)
        self.deleted.clear()
        self.moves.clear()
        self._cancel_next_failures()

    def clear_faults(self) -> None:
        """Remove all faults."""
        self.capacity_bytes = -1
        self._cancel_next_failures()

    def _cancel_next_failures(self) -> None:
        self.fail_next.clear()
        self.fail_kind.clear()
        self.short_next.clear()

    def remove_durably(self, path: str) -> None:
        """Delete a file permanently, without an operation of the process."""
        self.files.pop(path, None)
        self.durable.pop(path, None)

    def write_durably(self, path: str, data: bytes) -> None:
        """Create or replace a file permanently, without an operation of the process."""
        self.files[path] = self.durable[path] = SimFile(bytearray(data), data, len(data))
        self.deleted.discard(path)

    def replace_all_durably(self, contents: Mapping[str, bytes]) -> None:
        """Let the disk have exactly these files, by path, as if they were copied onto it."""
        self.files.clear()
        self.durable.clear()
        self.deleted.clear()
        self.moves.clear()
        for path, data in contents.items():
            self.write_durably(path, data)


def _is_within_any(path: str, names: Sequence[str]) -> bool:
    """Whether `path` is one of these files or directories, or lies in one of the directories."""
    return any(path == name or path.startswith(name + "/") for name in names)


def _paths_under(files: dict[str, SimFile], path: str) -> list[str]:
    """`path` itself, or the files in it if it is a directory. There are no nested directories."""
    if path in files or "/" in path:
        return [path] if path in files else []
    return [name for name in files if name.startswith(path + "/")]


def _torn_content(file: SimFile, random: Random) -> bytes:
    """The content of a file after a power failure: the synced content, with any part of the newer
    bytes. Each page is old, new, partly written, or was never written (zeros)."""
    old = file.synced or b""
    new = bytes(file.data)
    if len(old) == len(new) == file.stable:
        return old
    lengths = len(old), len(new)
    length = max(random.choice([*lengths, random.randint(*sorted(lengths))]), file.stable)
    out = bytearray(old[: file.stable])
    while len(out) < length:
        start = len(out)
        end = min((start // PAGE_BYTES + 1) * PAGE_BYTES, length)
        zeros = bytes(end - start)
        page_old = (old[start:end] + zeros)[: end - start]
        page_new = (new[start:end] + zeros)[: end - start]
        chance = random.random()
        if chance < 0.5:
            out += page_new
        elif chance < 0.8:
            out += page_old
        else:
            tear = random.randrange(end - start + 1) // SECTOR_BYTES * SECTOR_BYTES
            out += page_new[:tear] + page_old[tear:]
    return bytes(out)
