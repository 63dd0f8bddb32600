"""After a power failure, the records of a follower's log all come from one history.

Random leaders follow each other, and each one's log differs from the others from some offset on.
The follower truncates there, waits until that is synced, and appends the new leader's records.
Syncs end after random times."""

from __future__ import annotations

from random import Random

import pytest

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Append, Sync, SyncCompleted
from kcluster.sim.disk import PendingSync
from kcluster.wire.records.batches import iter_batches
from tests.support.core.log.harness import LogHarness, batch
from tests.support.seeds import quick_first

LIVES = 750
GROUPS = 6
BACK_MAX = 8
"""Maximum number of records that a new leader lacks of the earlier leader's log."""

Epochs = list[int]
"""The epoch of the record at each offset. Offset and epoch together identify a record."""


class Life(LogHarness):
    def __init__(self, random: Random) -> None:
        self.random = random
        self.on_their_way: list[tuple[Sync, PendingSync | None]] = []
        """Unfinished syncs. None stands for one that waits for another sync of the same file."""
        super().__init__(LogConfig(segment_bytes=random.choice([300, 400, 700, 1500])))
        self.epoch = 0
        self.leader: Epochs = []
        self.leaders: list[Epochs] = [self.leader]
        self.follower: Epochs = []

    def commit(self, *, synced: bool = False) -> None:
        operations = self.turn.disk
        self.turn.disk = []
        for operation in operations:
            if type(operation) is Sync:
                self.on_their_way.append((operation, self._begun(operation.path)))
                continue
            assert not self.disk.perform(operation)
            if type(operation) is Append:
                operation.owner.on_written(self.turn, operation)
        assert not self.turn.disk
        self.turn.clear()

    def _begun(self, path: str) -> PendingSync | None:
        if any(sync.path == path for sync, _ in self.on_their_way):
            return None
        syncing = self.disk.begin_sync(path)
        assert isinstance(syncing, PendingSync)
        return syncing

    def end_some_syncs(self) -> None:
        chance = self.random.random()
        waiting = self.on_their_way
        self.on_their_way = []
        for sync, syncing in waiting:
            if syncing is None and self.disk.size(sync.path) >= 0:
                syncing = self._begun(sync.path)
            if syncing is None or self.random.random() < chance:
                if syncing is not None:
                    self.disk.end_sync(syncing)
                    self.log.syncs.on_synced(SyncCompleted(sync.path, sync.token))
            else:
                self.on_their_way.append((sync, syncing))
        self.commit()

    def elect(self) -> None:
        random = self.random
        self.epoch += random.randint(1, 2)
        origin = random.choice([*self.leaders[-4:], self.follower, self.follower])
        self.leader = origin[: random.randint(max(0, len(origin) - BACK_MAX), len(origin))]
        self.leader += [self.epoch] * random.choice([0, 1, 3, 6])
        self.leaders.append(self.leader)
        common = 0
        for follower_batch, leader_batch in zip(self.follower, self.leader, strict=False):
            if follower_batch != leader_batch:
                break
            common += 1
        if common < len(self.follower):
            self.log.truncate_to(self.turn, common)
            self.follower = self.follower[:common]
            self.commit()

    def replicate_some(self) -> None:
        if len(self.follower) >= len(self.leader) and self.random.random() < 0.7:
            self.leader += [self.epoch] * self.random.randint(1, 4)
        for _ in range(self.random.randint(1, 5)):
            offset = len(self.follower)
            if self.log.syncs.of_truncation or offset == len(self.leader):
                break
            self.replicate(record(offset, self.leader[offset]))
            self.follower = [*self.follower, self.leader[offset]]
            if self.random.random() < 0.5:
                self.commit()
        self.commit()

    def checkpoint_all(self) -> None:
        self.recovery_point = self.log.flushed_end
        self.log.save_indexes(self.turn)
        self.commit()

    def restart(self, restart: RestartKind) -> None:
        flushed = self.follower[: self.log.flushed_end]
        self.recovery_point = min(self.recovery_point, len(flushed))
        self.on_their_way.clear()
        if restart is RestartKind.LOSSY:
            self.disk.lose_power(self.random)
        log = self.reopen(restart)
        content = self.content()
        start = log.log_start_offset
        leader_epochs = [header.leader_epoch for _, header in iter_batches(content)]
        assert content == b"".join(
            record(start + n, epoch) for n, epoch in enumerate(leader_epochs)
        )
        if restart is RestartKind.CRASH:
            assert leader_epochs == self.follower
            return
        assert any(
            leader_epochs == leader[start : start + len(leader_epochs)] for leader in self.leaders
        ), leader_epochs
        assert leader_epochs[: len(flushed)] == flushed
        if start:
            # The first segment was never synced, and is lost. The leader starts this log again.
            self.log.truncate_fully(self.turn, 0)
            leader_epochs = []
            self.commit()
        self.follower = leader_epochs

    def live(self) -> None:
        for _ in range(self.random.randint(10, 60)):
            chance = self.random.random()
            if chance < 0.3:
                self.elect()
            elif chance < 0.65:
                self.replicate_some()
            elif chance < 0.72:
                self.log.syncs.flush(self.turn)
                self.commit()
            elif chance < 0.9:
                self.end_some_syncs()
            elif chance < 0.95:
                self.checkpoint_all()
            else:
                self.restart(
                    self.random.choice([RestartKind.CRASH, RestartKind.LOSSY, RestartKind.LOSSY])
                )
                self.elect()


def record(offset: int, epoch: int) -> bytes:
    size = Random(offset * 1_000_003 + epoch).choice([10, 50, 100, 250, 300])
    return bytes(batch(size=size, base_offset=offset, leader_epoch=epoch))


@pytest.mark.extended
@pytest.mark.parametrize("group", quick_first(range(GROUPS), 1))
def test_a_log_after_power_failures_has_only_one_history(group: int) -> None:
    for seed in range(group * LIVES, (group + 1) * LIVES):
        life = Life(Random(seed))
        try:
            life.live()
        except BaseException as error:
            error.add_note(f"life {seed}")
            raise
