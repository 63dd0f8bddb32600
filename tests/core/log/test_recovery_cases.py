"""What the controller, a leader and clients get from a broker that restarts with changed files.

The table of recovery gives these tests only the names of its cases. The expected outcomes follow
from C2, C3, "Damaged and old files" and "What survives a crash or a power failure" in
docs/reference/guarantees.md, and from the invariants that are named below.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from kcluster.basics.restart_kind import RestartKind
from kcluster.core.log.checkpoints import (
    FIRST_DIRTY,
    HIGH_WATERMARKS,
    LOG_STARTS,
    RECOVERY_POINTS,
)
from kcluster.core.log.manifest import decode_manifest
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.recovery.cases import Action, Case
from tests.support.core.log.restarting import (
    EARLIEST,
    EPOCHS,
    LATEST,
    LOG_END,
    LOG_START,
    MANIFEST,
    Change,
    RestartedBroker,
    add_to_header,
    batch_at,
    checkpoint,
    checkpointed_up_to,
    delete,
    flip,
    in_manifest,
    lose_batches_from,
    overwrite,
    path_of,
    replace_batch,
    save_epochs,
    shorten,
    stop,
    stopped_cluster,
    write,
)

# Positions in the header of a batch. Its CRC covers neither field.
LENGTH = 8
LEADER_EPOCH = 12


@dataclass(frozen=True)
class Outcome:
    warning: str = ""
    """A part of the warning that says what was found, or "" if the user is not warned."""
    start: int = LOG_START
    end: int = LOG_END
    """The broker keeps the records from `start` up to this offset, which is exclusive."""
    is_damaged: bool = False
    """The controller is told so, and takes the replica out of the ISR and the ELR (INV-2)."""
    is_copied: bool = False
    """The leader sends the whole log, and not only the records from `end` on."""


INTACT = Outcome()


def repaired(warning: str) -> Outcome:
    return Outcome(warning)


def cut(end: int, warning: str = "") -> Outcome:
    """The kind of restart explains the loss, so the log does not count as damaged."""
    return Outcome(warning, end=end)


def damaged(end: int, warning: str) -> Outcome:
    return Outcome(warning, end=end, is_damaged=True)


def copied(warning: str = "", *, start: int = LOG_START, end: int = LOG_END) -> Outcome:
    return Outcome(warning, start, end, is_damaged=True, is_copied=True)


@dataclass(frozen=True)
class Story:
    """Changes that lead to a case, and their outcome after each kind of restart. A kind without an
    outcome has another story."""

    case: Case
    changes: list[Change]
    clean: Outcome | None = None
    crash: Outcome | None = None
    lossy: Outcome | None = None
    variant: str = ""
    log_start: int = LOG_START
    """The offset to which the log was trimmed before the brokers stopped."""

    def restart(self, restart: RestartKind) -> RestartedBroker:
        return RestartedBroker(stopped_cluster(self.log_start), self.changes, restart)


def always(case: Case, changes: list[Change], outcome: Outcome, variant: str = "") -> Story:
    return Story(case, changes, outcome, outcome, outcome, variant)


def warns_unless_lossy(case: Case, changes: list[Change], outcome: Outcome) -> Story:
    return Story(case, changes, outcome, outcome, replace(outcome, warning=""))


without_manifest = delete(MANIFEST)
with_old_epochs = save_epochs((1, 4), (2, 8))
with_old_snapshots = [
    overwrite(path_of(offset, "snapshot"), with_file=path_of(4, "snapshot")) for offset in (12, 16)
]

# A story also removes the other signs of its damage, such as the end in the manifest. Otherwise a
# second case would give the right outcome when the first one does not.
LOST_RECORDS = [
    # Neither a kill nor a power failure costs synced records (INV-18), so their loss is damage.
    always(
        Case.INVALID_SYNCED_BATCH,
        [shorten(path_of(8, "log"), 1)],
        damaged(11, path_of(8, "log")),
        "short",
    ),
    always(
        Case.INVALID_SYNCED_BATCH,
        [add_to_header(11, LENGTH, -4), in_manifest(log_end_offset=12)],
        damaged(11, path_of(8, "log")),
        "wrong-length",
    ),
    # Only the warning tells this case from that of a log which ends below its recovery point.
    always(Case.SYNCED_GAP, [delete(path_of(8, "log"))], damaged(8, "should begin at offset 8")),
    always(
        Case.END_BELOW_RECOVERY_POINT,
        [without_manifest, checkpoint(RECOVERY_POINTS, LOG_END), delete(path_of(12, "log"))],
        damaged(12, "ends at 12"),
    ),
    # A kill keeps every byte that was written, so it explains only a write that did not end. A
    # power failure may lose any part of what was not synced. A shutdown explains nothing.
    Story(
        Case.UNFINISHED_WRITE,
        [without_manifest, shorten(path_of(12, "log"), 1)],
        clean=damaged(15, path_of(12, "log")),
        crash=cut(15, "at offset 15"),
        lossy=cut(15),
    ),
    Story(
        Case.INVALID_UNSYNCED_BATCH,
        [without_manifest, flip(path_of(12, "log"), -2)],
        clean=damaged(15, path_of(12, "log")),
        crash=damaged(15, path_of(12, "log")),
        lossy=cut(15),
    ),
    Story(
        Case.UNSYNCED_SEGMENT,
        [flip(path_of(12, "log"), -2)],
        crash=damaged(15, path_of(12, "log")),
        lossy=cut(15),
    ),
    Story(
        Case.UNSYNCED_GAP,
        [without_manifest, checkpointed_up_to(8), delete(path_of(8, "log"))],
        clean=damaged(8, "should begin at offset 8"),
        crash=damaged(8, "should begin at offset 8"),
        lossy=cut(8),
    ),
    Story(
        Case.NO_SEGMENT,
        [
            without_manifest,
            checkpointed_up_to(0),
            delete(*(path_of(offset, "log") for offset in (4, 8, 12))),
        ],
        clean=damaged(LOG_START, "has no segment"),
        crash=damaged(LOG_START, "has no segment"),
        lossy=cut(LOG_START),
    ),
    Story(
        Case.LOST_FIRST_SEGMENT,
        [delete(path_of(4, "log"))],
        clean=copied("its log start offset is 4", start=8),
        crash=copied("its log start offset is 4", start=8),
        lossy=Outcome(start=8, is_copied=True),
    ),
    Story(
        Case.END_BELOW_HIGH_WATERMARK,
        [without_manifest, checkpoint(HIGH_WATERMARKS, LOG_END), lose_batches_from(13)],
        crash=damaged(13, "ends at 13"),
        lossy=cut(13),
    ),
    # After a kill, this is the "shortened log" of "What is not promised".
    Story(
        Case.END_BELOW_MANIFEST,
        [lose_batches_from(13)],
        clean=damaged(13, "ends at 13"),
        crash=cut(13),
        lossy=cut(13),
    ),
    # INV-3: an offset has the same leader epoch on all replicas.
    Story(
        Case.BATCH_OF_OTHER_EPOCH,
        [add_to_header(15, LEADER_EPOCH, 1)],
        clean=damaged(15, "has leader epoch 4"),
        crash=damaged(15, "has leader epoch 4"),
    ),
    # A truncation had deleted this segment, and only a shutdown is sure to complete that.
    Story(
        Case.OVERLAPPING_SEGMENT,
        [write(path_of(14, "log"), batch_at(0, base_offset=14, leader_epoch=0))],
        clean=damaged(LOG_END, path_of(14, "log")),
        crash=repaired("at offset 16"),
        lossy=INTACT,
    ),
]

# INV-22: these files never change what clients read, "also for a topic with one replica".
COMPUTED_FILES = [
    always(Case.SYNCED_SEGMENT, [], INTACT),
    Story(Case.UNSYNCED_SEGMENT, [], clean=INTACT),
    always(
        Case.UNLISTED_SEGMENT, [in_manifest(segments={}), delete(path_of(8, "txnindex"))], INTACT
    ),
    warns_unless_lossy(
        Case.WRONG_TRANSACTION_INDEX,
        [delete(path_of(8, "txnindex"))],
        repaired(path_of(8, "txnindex")),
    ),
    warns_unless_lossy(Case.DAMAGED_MANIFEST, [flip(MANIFEST, 20)], repaired(MANIFEST)),
    Story(
        Case.MISSING_INDEX,
        [delete(path_of(8, "timeindex"))],
        clean=repaired(path_of(8, "index")),
        crash=INTACT,
        lossy=INTACT,
    ),
    warns_unless_lossy(
        Case.WRONG_INDEX, [flip(path_of(8, "index"), -1)], repaired(path_of(8, "index"))
    ),
    warns_unless_lossy(Case.DAMAGED_EPOCHS, [flip(EPOCHS, 0)], repaired(EPOCHS)),
    Story(Case.OTHER_EPOCHS, [with_old_epochs], clean=repaired(EPOCHS), crash=INTACT, lossy=INTACT),
    Story(Case.BATCH_OF_OTHER_EPOCH, [without_manifest, with_old_epochs], lossy=INTACT),
    warns_unless_lossy(Case.WRONG_SNAPSHOT, with_old_snapshots, repaired(path_of(12, "snapshot"))),
    always(Case.UNLISTED_SNAPSHOT, [*with_old_snapshots, in_manifest(snapshots={})], INTACT),
    always(Case.FIRST_SNAPSHOT, [in_manifest(snapshots={})], INTACT),
    warns_unless_lossy(
        Case.DAMAGED_FIRST_SNAPSHOT,
        [write(path_of(4, "snapshot"), b"")],
        repaired(path_of(4, "snapshot")),
    ),
    Story(Case.END_BELOW_HIGH_WATERMARK, [checkpoint(HIGH_WATERMARKS, LOG_END + 1)], clean=INTACT),
    always(Case.UNLISTED_COMPACTION, [checkpoint(FIRST_DIRTY, 8)], INTACT),
    # INV-20: deleted records stay deleted, and no others are. After a power failure the checkpoint
    # counts, because DeleteRecords gets its response when that file is synced.
    Story(
        Case.MISSING_LOG_START,
        [delete(LOG_STARTS)],
        clean=Outcome("log start offset 5", start=5),
        crash=Outcome(start=5),
        lossy=Outcome(start=5),
        log_start=5,
    ),
    Story(
        Case.LOW_LOG_START,
        [checkpoint(LOG_STARTS, 4)],
        clean=Outcome("log start offset 5", start=5),
        crash=Outcome(start=5),
        lossy=Outcome(start=4),
        log_start=5,
    ),
    Story(
        Case.HIGH_LOG_START,
        [checkpoint(LOG_STARTS, 5)],
        clean=repaired("log start offset 4"),
        crash=repaired("log start offset 4"),
    ),
    Story(
        Case.HIGH_LOG_START,
        [in_manifest(log_start_offset=4), save_epochs((1, 4), (2, 8), (3, 12))],
        lossy=Outcome(start=5),
        log_start=5,
    ),
]

# INV-22: a log is copied again if its batches do not tell what it has to contain. That also holds
# after a power failure: catching up from the log end would not bring back what is missing.
COPIED_LOGS = [
    # INV-14: the producers of deleted records have to come from another replica.
    Story(
        Case.END_BELOW_LOG_START,
        [without_manifest, lose_batches_from(13)],
        clean=copied(start=14, end=14),
        crash=copied(start=14, end=14),
        lossy=copied(start=14, end=14),
        log_start=14,
    ),
    Story(
        Case.LOST_FIRST_SNAPSHOT,
        [delete(*(path_of(offset, "snapshot") for offset in (4, 8, 12, 16)))],
        clean=copied(path_of(4, "snapshot")),
        crash=copied(path_of(4, "snapshot")),
        lossy=copied(),
    ),
    # INV-3: these logs have a valid record that the leader does not have.
    warns_unless_lossy(Case.REPLACED_SEGMENT, [replace_batch(8)], copied(path_of(8, "log"))),
    always(Case.UNFINISHED_COPY, [replace_batch(9), in_manifest(needs_copy=True)], copied()),
]


def outcomes_of(stories: list[Story]) -> Iterator[tuple[Story, RestartKind, Outcome]]:
    for story in stories:
        for restart in RestartKind:
            if outcome := getattr(story, restart.value):
                yield story, restart, outcome


def for_each_outcome(stories: list[Story]) -> pytest.MarkDecorator:
    rows = list(outcomes_of(stories))
    ids = ["-".join(filter(None, (s.case.name, s.variant, restart))) for s, restart, _ in rows]
    return pytest.mark.parametrize(("story", "restart", "outcome"), rows, ids=ids)


STORIES = LOST_RECORDS + COMPUTED_FILES + COPIED_LOGS


def assert_serves(broker: RestartedBroker, start: int, end: int) -> None:
    """Assert that clients get what they got before the restart, from `start` up to `end`."""
    assert (broker.list_offset(EARLIEST), broker.list_offset(LATEST)) == (start, end)
    committed = [offset for offset in range(start, end) if offset % 4 < 2]
    assert broker.read_committed(start) == {at: b"record %d" % at for at in committed}, "TXN-4"
    for epoch in {offset // 4 for offset in range(start, end)}:
        assert broker.end_of_epoch(epoch) == min(4 * epoch + 4, end), "INV-8"
    for offset in range(1, end, 4):
        assert broker.produce(batch_at(offset)) == offset, "INV-14"
    assert broker.produce(batch_at(0)) == end, "INV-15"


@for_each_outcome(STORIES)
def test_a_restarted_replica_reports_its_log_truly_and_gets_what_it_lacks(
    story: Story, restart: RestartKind, outcome: Outcome
) -> None:
    broker = story.restart(restart)
    [log] = broker.registration.logs
    assert log.is_damaged == outcome.is_damaged
    assert (log.log_start_offset, log.log_end_offset) == (outcome.start, outcome.end)
    assert log.has_lost_start == (outcome.start > story.log_start)
    if outcome.warning:
        assert outcome.warning in "\n".join(broker.warnings)
    else:
        assert not broker.warnings

    first_sent = story.log_start if outcome.is_copied else outcome.end
    assert broker.follow() == list(range(first_sent, LOG_END))
    broker.lead()
    assert_serves(broker, story.log_start, LOG_END)


@for_each_outcome(LOST_RECORDS + COMPUTED_FILES)
def test_the_only_replica_serves_what_it_has_kept(
    story: Story, restart: RestartKind, outcome: Outcome
) -> None:
    broker = story.restart(restart)
    broker.lead()
    assert_serves(broker, outcome.start, outcome.end)


@for_each_outcome(COPIED_LOGS)
def test_a_log_keeps_its_records_until_another_replica_leads(
    story: Story, restart: RestartKind, outcome: Outcome
) -> None:
    broker = story.restart(restart)
    broker.lead()
    committed = [offset for offset in range(outcome.start, outcome.end) if offset % 4 < 2]
    assert list(broker.read_committed(outcome.start)) == committed
    assert broker.produce(batch_at(0)) == outcome.end, "INV-15"


@for_each_outcome([story for story in COMPUTED_FILES if story.log_start == LOG_START])
def test_computed_files_are_those_of_an_intact_replica(
    story: Story, restart: RestartKind, outcome: Outcome
) -> None:
    intact = stopped_cluster(LOG_START).files[1]
    files = stop(story.restart(restart).member)
    for path in filter(lambda path: path.endswith(("index", EPOCHS)), intact | files):
        assert files.get(path) == intact.get(path), path
    # A snapshot may be missing, but none may stay damaged.
    for path in filter(lambda path: path.endswith(".snapshot"), files):
        ProducerStates.decode(files[path])
    assert not decode_manifest(files[MANIFEST]).cleaned_end, "no compaction has run"


@pytest.mark.parametrize(
    ("segment", "restart"), [*((8, restart) for restart in RestartKind), (12, RestartKind.CLEAN)]
)
def test_a_changed_synced_record_is_found_when_it_is_read_and_not_at_the_start(
    segment: int, restart: RestartKind
) -> None:
    changes = [flip(path_of(segment, "log"), -2)]
    broker = RestartedBroker(stopped_cluster(LOG_START), changes, restart)
    assert not broker.warnings
    broker.lead()
    response = broker.fetch(segment + 3)
    assert response.error_code and not response.records


def test_the_stories_reach_each_case_after_each_kind_of_restart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    looked_up: set[Case] = set()
    action_after = Case.action_after

    def look_up(case: Case, restart: RestartKind) -> Action:
        looked_up.add(case)
        return action_after(case, restart)

    monkeypatch.setattr(Case, "action_after", look_up)
    reached = set()
    for story, restart, _ in outcomes_of(STORIES):
        looked_up.clear()
        story.restart(restart)
        assert story.case in looked_up, (story.case, restart)
        reached.add((story.case, restart))
    assert reached == {(case, restart) for case in Case for restart in RestartKind}
