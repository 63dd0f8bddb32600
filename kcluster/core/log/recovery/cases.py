"""The table of recovery: what the broker does about each finding, after each kind of restart.

The other files of this package find things, and this table decides whether the log is damaged or
copied again. They always do what CUT and REBUILD say. The columns:

    clean      The previous process has shut down, and has synced all files.
    crash      The process was killed. The operating system has kept everything that was written.
    lossy      The power has failed. Whatever is above the recovery point may be lost or garbled.
    warning    Whether the user is told what was rebuilt or is copied. A power failure explains all
               of that, so it causes no such warning unless the log is damaged too. Damage is always
               reported, and a cut unless the power has failed.

Recovery compares the segments with three other files:

    manifest         the size, first batch and transaction index of each segment, the snapshots, the
                     leader epochs, and both ends of the log; after a kill, it may be a little old
    leader epochs    where each leader epoch begins
    checkpoints      the recovery point, below which the log is synced, the high watermark, the log
                     start offset, and the end of the compacted part

First, segments that end at or below the log start offset, and files that belong to no segment, are
deleted without a warning. Then each case applies on its own. A missing manifest or checkpoint
confirms nothing, and contradicts nothing. An empty one counts as damaged.

The form follows `recovery_cases` in TigerBeetle's `src/vsr/journal.zig`.
"""

# Cases with the same actions are no aliases: see `Row`.
# ruff: noqa: PIE796

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import Final

from kcluster.basics.restart_kind import RestartKind


class Action(enum.Enum):
    TRUST = enum.auto()
    """The files are used as they are. Nothing is checked, changed or reported."""
    CHECK = enum.auto()
    """Each batch of the segment is checked, and all that follows from them is computed again: the
    segment's indexes, its leader epochs, and the state of the producers."""
    REBUILD = enum.auto()
    """Only this file is computed again, from the headers of the batches or from other files."""
    CUT = enum.auto()
    """The bytes from the finding on are deleted, and the log is not called damaged."""
    COPY = enum.auto()
    """The log keeps its records until another replica leads, and is then copied from that one."""
    DAMAGE = enum.auto()
    """The log is reported as damaged (`damage.py`), and is opened again to check all its batches.
    It keeps those before the first invalid one, and fetches the others from the leader."""


class Warn(enum.Enum):
    NEVER = enum.auto()
    IF_CLEAN = enum.auto()
    """A kill between two writes leaves this finding too, so it is unusual only after a shutdown."""
    ALWAYS = enum.auto()


@dataclass(frozen=True, slots=True, eq=False)
class Row:
    """Rows are compared by identity, so that two cases with the same actions stay two cases."""

    clean: Action
    crash: Action
    lossy: Action
    warning: Warn = Warn.NEVER


TRUST: Final = Action.TRUST
CHECK: Final = Action.CHECK
REBUILD: Final = Action.REBUILD
CUT: Final = Action.CUT
COPY: Final = Action.COPY
DAMAGE: Final = Action.DAMAGE


@enum.unique
class Case(enum.Enum):
    # fmt: off
    # --- which segments are checked --   clean    crash    lossy    warning

    # The next segment begins at or below the recovery point. In a trusted segment, only the batch
    # headers after the last index entry are read, so a changed record is not found at the start.
    SYNCED_SEGMENT =                  Row(TRUST,   TRUST,   TRUST)
    # The segment is the last one, or reaches above the recovery point.
    UNSYNCED_SEGMENT =                Row(TRUST,   CHECK,   CHECK)
    # The manifest lacks the segment, or has another size for it. This overrules the above, also for
    # later segments. If the manifest or the file of the epochs is rebuilt, no segment is listed.
    UNLISTED_SEGMENT =                Row(CHECK,   CHECK,   CHECK)
    # The transaction index is not the one in the manifest. This too holds for all later segments.
    WRONG_TRANSACTION_INDEX =         Row(CHECK,   CHECK,   CHECK,   Warn.ALWAYS)

    # --- records ---------------------   clean    crash    lossy    warning

    # A batch below the recovery point is incomplete, or has a wrong CRC, offset or order of epochs.
    INVALID_SYNCED_BATCH =            Row(DAMAGE,  DAMAGE,  DAMAGE)
    # Above the recovery point, the last segment ends within a batch.
    UNFINISHED_WRITE =                Row(DAMAGE,  CUT,     CUT)
    # Any other batch above the recovery point is invalid.
    INVALID_UNSYNCED_BATCH =          Row(DAMAGE,  DAMAGE,  CUT)
    # A batch has another leader epoch than in the file of the epochs, which is not being rebuilt.
    BATCH_OF_OTHER_EPOCH =            Row(DAMAGE,  DAMAGE,  REBUILD)
    # Records are missing between two segments, below or above the recovery point.
    SYNCED_GAP =                      Row(DAMAGE,  DAMAGE,  DAMAGE)
    UNSYNCED_GAP =                    Row(DAMAGE,  DAMAGE,  CUT)
    # A segment begins before the previous one ends: a truncation had deleted it. Only this segment
    # is cut, because the previous one has newer records, which may be acknowledged.
    OVERLAPPING_SEGMENT =             Row(DAMAGE,  CUT,     CUT)
    # The first segment begins above the log start offset. The controller is told in each case.
    LOST_FIRST_SEGMENT =              Row(DAMAGE,  DAMAGE,  TRUST)
    # The directory has `partition.metadata`, but no segment. An empty one is created.
    NO_SEGMENT =                      Row(DAMAGE,  DAMAGE,  REBUILD)
    # The log ends below an offset that another file has, for example without its last segment.
    END_BELOW_RECOVERY_POINT =        Row(DAMAGE,  DAMAGE,  DAMAGE)
    END_BELOW_HIGH_WATERMARK =        Row(TRUST,   DAMAGE,  TRUST)
    END_BELOW_MANIFEST =              Row(DAMAGE,  TRUST,   TRUST)
    # As in Kafka, this log is emptied. Only the leader knows the producers up to the log start.
    END_BELOW_LOG_START =             Row(COPY,    COPY,    COPY)

    # --- files that can be computed --   clean    crash    lossy    warning

    # The manifest is damaged, or belongs to another topic. It then counts as missing.
    DAMAGED_MANIFEST =                Row(REBUILD, REBUILD, REBUILD, Warn.ALWAYS)
    # The offset index or time index of a segment with records is missing, or ends within an entry.
    MISSING_INDEX =                   Row(REBUILD, REBUILD, REBUILD, Warn.IF_CLEAN)
    # The offset index of a trusted segment lacks entries, or its last one leads to no such batch.
    # Other wrong entries of both indexes are found when they are used (`segment_indexes.py`).
    WRONG_INDEX =                     Row(REBUILD, REBUILD, REBUILD, Warn.ALWAYS)
    # The file of the leader epochs is damaged, or is missing although the manifest has epochs.
    DAMAGED_EPOCHS =                  Row(REBUILD, REBUILD, REBUILD, Warn.ALWAYS)
    # That file and the manifest have different epochs for a record. Either may be the old one.
    OTHER_EPOCHS =                    Row(REBUILD, REBUILD, REBUILD, Warn.IF_CLEAN)
    # The checksum in the header of a producer snapshot is not the one in the manifest. The file is
    # deleted, and the producers are computed from another snapshot and the batches after it.
    WRONG_SNAPSHOT =                  Row(REBUILD, REBUILD, REBUILD, Warn.ALWAYS)
    # The manifest lacks the snapshot. One that is missing, or whose content turns out not to fit
    # its checksum, is passed over without a warning too.
    UNLISTED_SNAPSHOT =               Row(REBUILD, REBUILD, REBUILD)
    # The checkpoint lacks the log start offset, which is then taken from the manifest.
    MISSING_LOG_START =               Row(REBUILD, REBUILD, REBUILD, Warn.IF_CLEAN)
    # The manifest and the log's first offset outvote the log start offset in the checkpoint. Only
    # the checkpoint is synced at each change, and it is written last.
    LOW_LOG_START =                   Row(REBUILD, REBUILD, TRUST,   Warn.IF_CLEAN)
    HIGH_LOG_START =                  Row(REBUILD, REBUILD, TRUST,   Warn.ALWAYS)
    # The checkpoint has a longer compacted part than the manifest. The compaction is repeated.
    UNLISTED_COMPACTION =             Row(REBUILD, REBUILD, REBUILD)

    # --- files that cannot be computed   clean    crash    lossy    warning

    # The snapshot at the start of the first segment has producers whose batches are deleted.
    # Nothing better can be computed, so it is used even if the manifest does not confirm it.
    FIRST_SNAPSHOT =                  Row(TRUST,   TRUST,   TRUST)
    # That snapshot cannot be read. It is deleted, and the next case may apply too.
    DAMAGED_FIRST_SNAPSHOT =          Row(REBUILD, REBUILD, REBUILD, Warn.ALWAYS)
    # The manifest lists that snapshot with producers, it is missing, old or damaged, and no later
    # snapshot of a trusted part of the log takes its place.
    LOST_FIRST_SNAPSHOT =             Row(COPY,    COPY,    COPY,    Warn.ALWAYS)
    # A compacted segment has another size than in the manifest, or a segment has another first
    # batch. It is a version from before a compaction, or from a deleted topic of the same name.
    REPLACED_SEGMENT =                Row(COPY,    COPY,    COPY,    Warn.ALWAYS)
    # The manifest says that the previous process was still waiting to copy the log.
    UNFINISHED_COPY =                 Row(COPY,    COPY,    COPY)
    # fmt: on

    def action_after(self, restart: RestartKind) -> Action:
        row: Row = self.value
        match restart:
            case RestartKind.CLEAN:
                return row.clean
            case RestartKind.CRASH:
                return row.crash
            case RestartKind.LOSSY:
                return row.lossy


@dataclass(frozen=True, slots=True)
class Finding:
    case: Case
    description: str = ""
    """The text of the warning or of the damage, if the case can lead to either."""
