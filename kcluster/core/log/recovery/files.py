"""The files of a log's directory at a restart: completes compactions, and deletes leftovers."""

from __future__ import annotations

from kcluster.basics.entry_names import Entry, is_file_name
from kcluster.core.log.compaction.job_files import CLEANED, SWAP
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import DELETED, INDEX, LOG, TIME_INDEX, TXN_INDEX, file_name
from kcluster.core.turn import Delete, DiskOperation, Files, Rename, VolumeInfo
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_header import last_offset_of

LEFTOVERS = (DELETED, ".tmp", CLEANED, SWAP)
OFFSET_DIGITS = 20


class LogFiles:
    """The files of one log, as they will be when `operations` have been carried out."""

    def __init__(self, disk: Files, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self.names = set(disk.list(directory))
        self.operations: list[DiskOperation] = []
        self._renamed: dict[str, str] = {}
        """{path after this turn: current path} of renamed files. An empty current path means that
        the file is deleted."""
        self.contents: Files = RenamedFilesView(disk, self._renamed)
        """Reads each file by its new name."""

    def path(self, name: str) -> str:
        return f"{self._directory}/{name}"

    def offsets_in_names(self, suffix: str) -> list[int]:
        """Return the offsets in the names of the files with this suffix, ascending."""
        stems = (name[: -len(suffix)] for name in self.names if name.endswith(suffix))
        return sorted(int(stem) for stem in stems if len(stem) == OFFSET_DIGITS and stem.isdigit())

    def delete(self, name: str) -> None:
        """Schedule the deletion of a file, if it exists."""
        if name in self.names:
            self.names.discard(name)
            self.operations.append(Delete(self.path(name)))

    def delete_segment(self, base_offset: int) -> None:
        """Schedule the deletion of a segment's files. The log file is the last, because the indexes
        refer to it."""
        for suffix in (INDEX, TIME_INDEX, TXN_INDEX, LOG):
            self.delete(file_name(base_offset, suffix))

    def delete_indexes(self, base_offset: int) -> None:
        for suffix in (INDEX, TIME_INDEX):
            self.delete(file_name(base_offset, suffix))

    def delete_leftovers(self) -> None:
        for name in sorted(self.names):
            if name.endswith(LEFTOVERS) and is_file_name(name, Entry.PARTITION_FILE):
                self.delete(name)

    def complete_compactions(self) -> None:
        """Put in place the compacted segments that a crash has left as `*.swap` (see
        `SegmentSwap`)."""
        for base_offset in self.offsets_in_names(LOG + SWAP):
            name = file_name(base_offset, LOG)
            path = self.path(name)
            end_offset = self._end_of_swap(path + SWAP, base_offset)
            if end_offset < 0:
                # The file is incomplete. It was synced before its sources were touched, so the
                # sources are still complete. Otherwise the checks of the segments will find the
                # damage.
                self.delete(name + SWAP)
                continue
            for other in self.offsets_in_names(LOG):
                if base_offset < other < end_offset:
                    # The compacted file replaces this segment. Rename the segment first, as
                    # `SegmentSwap.replace_files` does.
                    self._rename(file_name(other, LOG), file_name(other, LOG) + DELETED)
                    self.delete(file_name(other, LOG) + DELETED)
            # The indexes may belong to the old or to the new segment, so they are rebuilt. A
            # compacted segment has no transaction index.
            self.delete_indexes(base_offset)
            self.delete(file_name(base_offset, TXN_INDEX))
            for suffix in (INDEX, TIME_INDEX):
                self._renamed[self.path(file_name(base_offset, suffix))] = ""
            self._rename(name + SWAP, name)
            self._renamed[path] = path + SWAP

    def _end_of_swap(self, path: str, base_offset: int) -> int:
        """Return the exclusive end offset of a compacted file, or -1 if the file is incomplete."""
        end_offset = -1
        try:
            span = 0, self._disk.size(path)
            for _, header in checked_batches(self._disk, path, span, base_offset):
                end_offset = last_offset_of(header) + 1
        except CorruptLogError:
            return -1
        return end_offset

    def _rename(self, source: str, target: str) -> None:
        self.operations.append(Rename(self.path(source), self.path(target)))
        self.names.discard(source)
        self.names.add(target)


class RenamedFilesView:
    """A view of `Files` as they will be after the renames in `moved`, {new path: current path}. An
    empty current path means that the file will be deleted."""

    def __init__(self, files: Files, moved: dict[str, str]) -> None:
        self._files = files
        self._moved = moved

    def read(self, path: str, position: int, size: int) -> bytes:
        path = self._moved.get(path, path)
        return self._files.read(path, position, size) if path else b""

    def size(self, path: str) -> int:
        path = self._moved.get(path, path)
        return self._files.size(path) if path else -1

    def list(self, directory: str) -> list[str]:
        return self._files.list(directory)

    def volume(self) -> VolumeInfo:
        return self._files.volume()
