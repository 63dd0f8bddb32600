"""Draws the properties of a simulation from its seed: the cluster, its load, and its faults.

This is swarm testing: each seed leaves out many features, so that the others are combined more
often. One seed has a single kind of fault, another nearly all. Each part has its own random
numbers, so that a change of one part does not change the others.

Source: Groce et al., "Swarm Testing" (ISSTA 2012).
"""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from typing import Final

from kcluster.config import RACK_AWARE_SELECTOR
from kcluster.sim.clients.group_members import GROUP_SETTINGS
from kcluster.sim.cluster import seeded_random
from kcluster.sim.disk_faults import CORRUPT, POWER
from kcluster.sim.faults import KILL_COMPACTOR, KINDS
from kcluster.sim.file_faults import ON_FILES
from kcluster.sim.leader_faults import ON_ROLES
from kcluster.sim.network import NetworkConditions
from kcluster.sim.state_machines import SELECTOR

SETTINGS: Final = {
    "min.insync.replicas": "2",
    "replica.lag.time.max.ms": "2000",
    "broker.session.timeout.ms": "1500",
    "broker.heartbeat.interval.ms": "500",
    "leader.imbalance.check.interval.seconds": "3",
    "replica.high.watermark.checkpoint.interval.ms": "1000",
    "log.flush.offset.checkpoint.interval.ms": "2000",
    "log.retention.check.interval.ms": "300",
    "offsets.topic.num.partitions": "4",
    **GROUP_SETTINGS,
}

CHANGES: Final = {
    "topic": "a topic is created, read to its end, deleted, and created again",
    "partitions": "a partition is added",
    "config": "min.insync.replicas, segment.ms, retention and cleanup.policy change",
    "records": "records are deleted with DeleteRecords",
    "churn": "a topic is created and deleted while producers write to it",
    "reassign": "partitions move to other replicas, or a reassignment is cancelled",
}
"""The administrative changes that a simulation may have, with a description."""

QUOTAS: Final = "quotas"
"""A further change, drawn separately: quotas of clients and of their user change."""

BATCHES: Final = "batches"
"""A further change, drawn separately: a topic with many partitions is created and deleted."""

CLOCK: Final = "clock"
"""A further change, drawn separately: the clock of the cluster is moved forward."""

SEPARATE_CHANGES: Final = {
    QUOTAS: ("client quotas", 0.15),
    BATCHES: ("batches", 0.05),
    CLOCK: ("jumps", 0.15),
}
"""For each of these changes, the name of its random numbers and the fraction of seeds with it."""
RACK_SEEDS: Final = 0.2
"""The fraction of seeds with racks, in which consumers read from followers in their rack."""
GARBLED_SEEDS: Final = 0.1
"""The fraction of seeds in which bits of replicated records change on the network."""
SMALL_CREDIT_SEEDS: Final = 0.1
"""The fraction of seeds in which followers have a credit of SMALL_CREDIT_BYTES. The few records of
a simulation never use up the real credit."""
SMALL_CREDIT_BYTES: Final = 500
RISKY_CANCEL_SEEDS: Final = 0.3
"""The fraction of seeds with risky cancellations, among those with five brokers. These
cancellations need two brokers without a replica."""
FILE_FAULT_SEEDS: Final = 0.3
"""The fraction of seeds with deleted and old files, among those in which a broker may lose data."""
LIVENESS_SEEDS: Final = 0.3
"""The fraction of seeds that end with a disk that stays slow (`liveness_phase`)."""
OLD_LEADER: Final = "an old leader"
UNCLEAN_ELECTIONS: Final = "unclean elections"
LOSS_RUNS: Final = (OLD_LEADER, UNCLEAN_ELECTIONS, "", "", "")
"""Each seed draws one of these: a short run in which records may be lost, or none."""
DESTRUCTION: Final = "destructive faults"
"""A further loss run, drawn separately."""
DESTRUCTION_SEEDS: Final = 1 / 3
"""The fraction of seeds with that run, among those without another loss run."""
COMPACTED_SEEDS: Final = 0.3
RETENTION_SEEDS: Final = 0.2
KEEPS_TOMBSTONES_MS: Final = 24 * 3_600_000
"""Longer than all jumps of the clocks together, so that no tombstone expires."""
SHORT_PAUSES_MS: Final = (10, 300)


@dataclass(frozen=True, slots=True, kw_only=True)
class SimOptions:
    """The cluster, load and faults of a simulation, as chosen at random from its seed."""

    brokers: int
    partitions: int
    min_isr: int
    """The lowest value that min.insync.replicas ever has."""
    flushes: bool
    """Whether flush.messages is 1."""
    faults: dict[str, int]
    """The weight of each kind of fault. Kinds that this seed does not have are missing."""
    pause_ms: tuple[int, int]
    """The range of the pause between two faults."""
    victims: int
    """The number of brokers that may lose synced or unsynced bytes."""
    conditions: NetworkConditions
    """How the network behaves between faults."""
    sync_us: tuple[int, int]
    supervisor_us: tuple[int, int]
    silent_share: float
    """The share of the kills of brokers that are silent."""
    has_small_credit: bool
    """Whether a leader stops pushing to a follower after a few unacknowledged batches."""
    compactor_us: tuple[int, int]
    groups: int
    consumer_groups: int
    """The number of groups of the consumer protocol. `groups` counts classic groups."""
    transactions: int
    """The number of transactional ids."""
    share_groups: int
    streams_groups: int
    session_consumers: int
    """The number of consumers that use fetch sessions."""
    keys: int
    """The number of different keys; 0 when records have no key."""
    is_compacted: bool
    keeps_tombstones: bool
    retention_ms: int
    """The topics' retention time; -1 for no limit, as in `retention_bytes`."""
    retention_bytes: int
    changes: tuple[str, ...]
    has_risky_cancellations: bool
    """Whether reassignments are cancelled while none of the original replicas runs."""
    loss_run: str
    """The loss run with which the simulation begins, on a cluster of its own; empty for none."""
    has_liveness_phase: bool
    snapshot_records: int
    """The number of metadata records between two snapshots; 0 for the controller's default."""
    settings: dict[str, str] = field(default_factory=dict)

    @property
    def weighted_fault_kinds(self) -> tuple[str, ...]:
        """All kinds of faults, each as often as its weight."""
        return tuple(kind for kind, weight in self.faults.items() for _ in range(weight))

    def __str__(self) -> str:
        changed = [
            f"{name}={value}"
            for name, value in self.settings.items()
            if SETTINGS.get(name) != value and name != "min.insync.replicas"
        ]
        faults = [f"{kind} x{weight}" for kind, weight in self.faults.items()]
        conditions = self.conditions
        calm = NetworkConditions()
        parts = [
            f"{self.brokers} brokers, {self.partitions} partitions, min ISR {self.min_isr}",
            f"a fault every {self.pause_ms[0]}-{self.pause_ms[1]} ms: {', '.join(faults)}",
            f"{self.victims} victims" if {POWER, CORRUPT, *ON_FILES} & set(self.faults) else "",
            f"weather {_format_network_conditions(conditions)}" if conditions != calm else "",
            f"fsync {self.sync_us[0]}-{self.sync_us[1]} us",
            f"supervisor {self.supervisor_us[0]}-{self.supervisor_us[1]} us",
            f"{self.silent_share:.0%} of kills silent" if self.silent_share else "",
            f"a credit of {SMALL_CREDIT_BYTES} bytes" if self.has_small_credit else "",
            f"{self.groups} groups" if self.groups else "",
            f"{self.consumer_groups} groups of consumers" if self.consumer_groups else "",
            f"{self.transactions} transactional ids" if self.transactions else "",
            f"{self.share_groups} share groups" if self.share_groups else "",
            f"{self.streams_groups} streams groups" if self.streams_groups else "",
            f"{self.session_consumers} consumers with sessions" if self.session_consumers else "",
            f"{self.keys} keys" if self.keys else "",
            f"changes: {', '.join(self.changes)}" if self.changes else "",
            "risky cancellations" if self.has_risky_cancellations else "",
            f"first a run with {self.loss_run}" if self.loss_run else "",
            "at last a disk that stays slow" if self.has_liveness_phase else "",
            f"a snapshot every {self.snapshot_records}" if self.snapshot_records else "",
            " ".join(changed),
        ]
        return "; ".join(part for part in parts if part)


def _format_network_conditions(conditions: NetworkConditions) -> str:
    rates = ("drop", "duplicate", "reorder", "slow", "garble")
    others = [f"{name} {rate}" for name in rates if (rate := getattr(conditions, name))]
    return " ".join([f"{conditions.delay_us[0]}-{conditions.delay_us[1]} us", *others])


def draw_options(seed: int) -> SimOptions:
    """Choose all options of a simulation at random from its seed."""
    choice = seeded_random(seed, "options")
    settings = dict(SETTINGS)
    flushes = choice.random() < 0.3
    if flushes:
        settings["log.flush.interval.messages"] = "1"
    if choice.random() < 0.4:
        # Smaller segments than users may configure, so that logs roll all the time.
        settings["log.segment.bytes"] = choice.choice(["1000", "5000"])
        settings["log.index.interval.bytes"] = "100"
    min_isr = choice.choice([2, 2, 2, 1, 3])
    settings["min.insync.replicas"] = str(min_isr)
    compaction = seeded_random(seed, "compaction")
    is_compacted = compaction.random() < COMPACTED_SEEDS
    keeps_tombstones = compaction.random() < 0.5
    keys = compaction.choice([3, 20, 200])
    compactor_us = compaction.choice([(20, 400), (1_000, 80_000)])
    if is_compacted:
        settings.update(_draw_compaction_settings(compaction, keeps_tombstones))
    retention = seeded_random(seed, "retention")
    retention_ms = -1
    retention_bytes = -1
    if not is_compacted and retention.random() < RETENTION_SEEDS:
        retention_ms = retention.choice([-1, 500, 3_000])
        retention_bytes = retention.choice([-1, 1_500, 6_000])
        settings["log.retention.ms"] = str(retention_ms)
        settings["log.retention.bytes"] = str(retention_bytes)
        settings["log.segment.bytes"] = retention.choice(["1000", "5000"])
        settings["log.segment.delete.delay.ms"] = retention.choice(["0", "1000"])
    changes = _draw_admin_changes(seeded_random(seed, "changes"))
    for change, (stream, fraction) in SEPARATE_CHANGES.items():
        if seeded_random(seed, stream).random() < fraction:
            changes = (*changes, change)
    if "config" in changes:
        settings["log.segment.delete.delay.ms"] = "1000"
        # A change may lower min.insync.replicas, and the lowest value decides how many brokers may
        # lose bytes.
        min_isr = min(min_isr, 2)
    if seeded_random(seed, "replica selector").random() < RACK_SEEDS:
        settings[SELECTOR] = RACK_AWARE_SELECTOR
    sessions = seeded_random(seed, "fetch sessions")
    session_consumers = sessions.choice([0, 0, 0, 2, 3])
    if session_consumers and sessions.random() < 0.5:
        settings["max.incremental.fetch.session.cache.slots"] = sessions.choice(["1", "2"])
    garble = 0.02 if seeded_random(seed, "noise").random() < GARBLED_SEEDS else 0.0
    faults = _draw_fault_kinds(seeded_random(seed, "kinds"), min_isr, flushes, is_compacted)
    faults = _mix_in_leader_faults(seeded_random(seed, "kinds of roles"), faults)
    if min_isr > 1:
        faults = _mix_in_file_faults(seeded_random(seed, "kinds of files"), faults)
    brokers = choice.choice([3, 3, 3, 4, 5])
    if "reassign" in changes:
        # Reassignments need brokers without a replica.
        brokers = max(brokers, seeded_random(seed, "reassignment").choice([4, 5]))
    wants_risky_cancellations = (
        seeded_random(seed, "risky cancellations").random() < RISKY_CANCEL_SEEDS
    )
    may_be_compacted = is_compacted or "config" in changes
    return SimOptions(
        brokers=brokers,
        partitions=choice.choice([1, 2]),
        min_isr=min_isr,
        flushes=flushes,
        faults=faults,
        pause_ms=choice.choice([(100, 1500), (100, 1500), SHORT_PAUSES_MS, (500, 4000)]),
        victims=max(min_isr - 1, 1),
        conditions=_draw_network_conditions(choice, garble),
        sync_us=choice.choice([(200, 3000), (200, 3000), (5_000, 80_000)]),
        supervisor_us=choice.choice([(200, 2000), (200, 2000), (1_000, 3_000_000)]),
        silent_share=seeded_random(seed, "silent kills").choice([0, 0, 0, 0.5, 1]),
        has_small_credit=seeded_random(seed, "push credits").random() < SMALL_CREDIT_SEEDS,
        compactor_us=compactor_us,
        groups=seeded_random(seed, "groups").choice([0, 1, 1, 2]),
        consumer_groups=seeded_random(seed, "consumer groups").choice([0, 0, 0, 1]),
        transactions=seeded_random(seed, "transactions").choice([0, 0, 0, 0, 1, 1, 2]),
        share_groups=_draw_share_group_count(seeded_random(seed, "share groups")),
        streams_groups=seeded_random(seed, "streams groups").choice([0, 0, 0, 0, 0, 1]),
        session_consumers=session_consumers,
        keys=keys if may_be_compacted else 0,
        is_compacted=is_compacted,
        keeps_tombstones=keeps_tombstones,
        retention_ms=retention_ms,
        retention_bytes=retention_bytes,
        changes=changes,
        has_risky_cancellations=wants_risky_cancellations and brokers == 5,
        loss_run=_draw_loss_run(seed),
        has_liveness_phase=seeded_random(seed, "liveness phase").random() < LIVENESS_SEEDS,
        snapshot_records=choice.choice([0, 20, 100]),
        settings=settings,
    )


def _draw_loss_run(seed: int) -> str:
    is_destructive = seeded_random(seed, "destructive run").random() < DESTRUCTION_SEEDS
    loss_run = seeded_random(seed, "loss run").choice(LOSS_RUNS)
    return loss_run or (DESTRUCTION if is_destructive else "")


def _draw_share_group_count(random: Random) -> int:
    """Choose at random how many share groups the simulation has, from 0 to 3. The third group has a
    dead-letter topic."""
    count = random.choice([0, 0, 0, 0, 1, 1, 2])
    return count + (count == 2 and random.random() < 0.5)


def _draw_compaction_settings(random: Random, keeps_tombstones: bool) -> dict[str, str]:
    """Settings with which logs roll and are compacted all the time."""
    return {
        "log.cleanup.policy": "compact",
        "log.segment.bytes": random.choice(["700", "2000"]),
        "log.index.interval.bytes": "100",
        "log.cleaner.backoff.ms": random.choice(["50", "300"]),
        "log.cleaner.min.cleanable.ratio": random.choice(["0", "0.3"]),
        "log.cleaner.min.compaction.lag.ms": random.choice(["0", "0", "500"]),
        "log.cleaner.delete.retention.ms": str(KEEPS_TOMBSTONES_MS) if keeps_tombstones else "200",
        "log.cleaner.dedupe.buffer.size": random.choice(["1000", "1000000"]),
        "log.segment.delete.delay.ms": random.choice(["0", "1000"]),
    }


def _draw_admin_changes(random: Random) -> tuple[str, ...]:
    """Choose the administrative changes of a simulation. A third of all seeds has none."""
    rate = random.choice([0.0, 0.25, 0.6])
    return tuple(change for change in CHANGES if random.random() < rate)


def _draw_fault_kinds(
    random: Random, min_isr: int, flushes: bool, is_compacted: bool
) -> dict[str, int]:
    allowed = [
        kind
        for kind in KINDS
        if kind not in (*ON_ROLES, *ON_FILES)
        and not (kind == POWER and min_isr == 1 and not flushes)
        and not (kind == CORRUPT and min_isr == 1)
        and not (kind == KILL_COMPACTOR and not is_compacted)
    ]
    rate = random.choice([0.0, 0.2, 0.4, 0.4, 0.9])
    return _draw_weighted_kinds(random, allowed, rate)


def _draw_weighted_kinds(random: Random, allowed: list[str], rate: float) -> dict[str, int]:
    """Draw each kind of fault at this rate, but at least one, and give each a weight."""
    kinds = [kind for kind in allowed if random.random() < rate] or [random.choice(allowed)]
    return {kind: random.choice([1, 1, 2, 4]) for kind in kinds}


def _mix_in_leader_faults(random: Random, faults: dict[str, int]) -> dict[str, int]:
    """Decide at random whether the faults aimed at leaders and followers (`leader_faults`) are
    added to `faults`, replace them, or are not used, and return the resulting weights. The draw of
    the other faults does not depend on this."""
    mode = random.choice(["none", "none", "beside", "beside", "instead"])
    if mode == "none":
        return faults
    rate = random.choice([0.2, 0.4, 0.9])
    if len(faults) > (len(KINDS) - len(ON_ROLES) - len(ON_FILES)) / 2:
        # This seed has nearly all other faults, so let it have nearly all leader faults too.
        mode = "beside"
        rate = 0.9
    drawn_kinds = _draw_weighted_kinds(random, list(ON_ROLES), rate)
    return drawn_kinds if mode == "instead" else {**faults, **drawn_kinds}


def _mix_in_file_faults(random: Random, faults: dict[str, int]) -> dict[str, int]:
    """Decide at random whether deleted and old files (`file_faults`) are added to `faults`. A seed
    with a single kind of fault keeps that, and one with nearly all kinds gets these too."""
    is_drawn = random.random() < FILE_FAULT_SEEDS and len(faults) > 1
    if is_drawn or len(faults) > len(KINDS) / 2:
        return faults | _draw_weighted_kinds(random, list(ON_FILES), 0.6)
    return faults


def _draw_network_conditions(random: Random, garble: float) -> NetworkConditions:
    """Choose how the network behaves between faults. In most seeds it loses and reorders
    nothing."""
    if random.random() < 0.7:
        return NetworkConditions(garble=garble)
    return NetworkConditions(
        delay_us=random.choice([(100, 300), (500, 20_000)]),
        drop=random.choice([0.0, 0.01]),
        duplicate=random.choice([0.0, 0.05]),
        reorder=random.choice([0.0, 0.05]),
        slow=random.choice([0.0, 0.01]),
        garble=garble,
    )
