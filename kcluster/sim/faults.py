"""Injects the faults of a simulation, as drawn from its seed.

Each fault has a number, a time and a kind, and ends after a while. `heal` ends all faults and
starts all processes. In traces and JSON, a fault is called a strike.

Faults stay within what the guarantees cover (C2, C3): bytes may be lost on at most
`min.insync.replicas - 1` replicas. So only the brokers in `victims` have power failures or damaged
files. With `flush.messages=1`, every broker may have power failures. The coordinator may always
have power failures, because it syncs its log before it responds.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final

from kcluster.basics.process_ids import COORDINATOR
from kcluster.sim import disk_faults
from kcluster.sim.cluster import SimCluster
from kcluster.sim.disk import Operation
from kcluster.sim.disk_faults import ON_DISKS
from kcluster.sim.file_faults import ON_FILES, FileFaultInjector
from kcluster.sim.leader_faults import ON_ROLES, LeaderFaultInjector
from kcluster.sim.network import NetworkConditions
from kcluster.sim.scheduler import MS

KILL_COMPACTOR: Final = "kill compactor"

KINDS: Final = {
    "kill": "a broker is killed with SIGKILL",
    "kill in turn": "a process is killed between two operations of a turn",
    "kill pair": "two processes are killed at the same time",
    "coordinator": "the coordinator is killed or has a power failure",
    KILL_COMPACTOR: "all compactors are killed",
    "pause": "a process is paused with SIGSTOP and later resumed",
    "stop": "a broker has a controlled shutdown",
    "cut": "messages from one process to another are lost, in one direction",
    "isolate": "a broker is cut off from all other processes",
    "split": "the processes are split into two groups that cannot reach each other",
    "weather": "messages are delayed, lost, repeated or reordered",
    "hang up": "client connections close, and their requests or responses are lost",
    "clock jump": "the wall clock of a process jumps forward or back",
    **ON_DISKS,
    **ON_ROLES,
    **ON_FILES,
}
"""All kinds of faults, with a description."""

CLOCK_JUMP_MAX_MS: Final = 25 * 60_000
"""How far a clock may differ from the true time. Two clocks then differ by less than an hour, which
is the limit for timestamps in the future (`message.timestamp.after.max.ms`)."""


@dataclass(frozen=True, slots=True)
class ScheduledFault:
    """One fault of a simulation. Each has its own random numbers, so that the others stay the same
    when it is skipped."""

    number: int
    """The position in the order of time, from 0."""
    at_ms: int
    kind: str


def fault_method_name(kind: str) -> str:
    return "do_" + kind.replace(" ", "_")


class SimFaultInjector:
    """Chooses faults at random and injects them, until `heal`.

    `LeaderFaultInjector` causes the kinds of `ON_ROLES`. Each other kind has a method here, such as
    `do_full_disk` for "full disk". It gets the fault's random numbers, a random broker, and the
    time after which the fault ends."""

    def __init__(
        self,
        cluster: SimCluster,
        *,
        kinds: Sequence[str] = tuple(KINDS),
        pause_ms: tuple[int, int] | None = None,
        victims: int = 1,
        anyone_loses_power: bool = False,
        has_blocking_writes: bool = True,
        skipped: Container[int] = (),
    ) -> None:
        """Prepare to inject faults of `kinds`, which contains each kind as often as its weight.
        `skipped` has the numbers of faults that are drawn but not injected. Between faults, the
        network returns to its current conditions."""
        self.cluster = cluster
        self.kinds = tuple(kinds)
        self.anyone_loses_power = anyone_loses_power
        self.has_blocking_writes = has_blocking_writes
        self.random = cluster.named_random("faults")
        self.pause_ms = pause_ms or self.random.choice([(100, 1500), (100, 1500), (10, 300)])
        self.victims = sorted(self.random.sample(cluster.broker_ids, victims))
        self.skipped = skipped
        self.done: list[ScheduledFault] = []
        """The faults that were carried out so far."""
        self._drawn = 0
        self._normal_conditions = cluster.network.conditions
        self._stopping: set[int] = set()
        self._failed_disks: set[int] = set()
        """The processes whose disk has to be repaired."""
        self.is_over = False
        self._heals = 0
        """How often all running faults were ended. That cancels their remaining steps."""
        self._leader_faults = LeaderFaultInjector(cluster, self._schedule)
        self._file_faults = FileFaultInjector(cluster, self.victims, self._schedule, self._stopping)

    def start_injecting(self) -> None:
        if not ON_FILES.keys().isdisjoint(self.kinds):
            self._file_faults.start_copying()
        self._schedule(self.random.randint(*self.pause_ms), self._inject_next)

    def _schedule(self, delay_ms: int, action: Callable[[], None]) -> None:
        heals = self._heals

        def run_unless_healed() -> None:
            if not self.is_over and heals == self._heals:
                action()

        self.cluster.scheduler.call_later(delay_ms * MS, run_unless_healed)

    def _inject_next(self) -> None:
        fault = ScheduledFault(self._drawn, self.cluster.now_ms, self.random.choice(self.kinds))
        self._drawn += 1
        if fault.number not in self.skipped and not self._file_faults.is_restarting_cluster:
            self.done.append(fault)
            self.cluster.log_line(f"strike {fault.number}: {fault.kind}")
            self._inject_fault(fault)
        self._schedule(self.random.randint(*self.pause_ms), self._inject_next)

    def _inject_fault(self, fault: ScheduledFault) -> None:
        random = self.cluster.named_random(f"strike {fault.number}")
        id = random.choice(self.cluster.broker_ids)
        back_ms = random.choice([random.randint(10, 500), random.randint(100, 5000)])
        if fault.kind in ON_ROLES:
            self._leader_faults.inject(fault.kind, random, id, back_ms)
        else:
            getattr(self, fault_method_name(fault.kind))(random, id, back_ms)

    def _pick_broker_or_controller(self, random: Random, id: int) -> int:
        """The broker `id` or, in one of three cases, the coordinator."""
        return random.choice([id, id, COORDINATOR])

    # --- processes ------------------------------------------------------------------------

    def _restart_later(self, delay_ms: int, id: int) -> None:
        self._schedule(delay_ms, lambda: self.cluster.start(id))

    def do_kill(self, random: Random, id: int, duration_ms: int) -> None:
        self.cluster.kill(id)
        self._restart_later(duration_ms, id)

    def do_kill_in_turn(self, random: Random, id: int, duration_ms: int) -> None:
        id = random.choice([id, COORDINATOR])
        self.cluster.kill_after_operations(id, random.randint(1, 12))
        self._restart_later(duration_ms, id)

    def do_kill_pair(self, random: Random, id: int, duration_ms: int) -> None:
        for victim in random.sample([COORDINATOR, *self.cluster.broker_ids], 2):
            self.cluster.kill(victim)
            self._restart_later(random.randint(1, duration_ms), victim)

    def do_coordinator(self, random: Random, id: int, duration_ms: int) -> None:
        """Kill the controller or cut its power, and restart it later."""
        lose = random.random() < 0.4
        (self.cluster.lose_power if lose else self.cluster.kill)(COORDINATOR)
        self._restart_later(duration_ms, COORDINATOR)

    def do_kill_compactor(self, random: Random, id: int, duration_ms: int) -> None:
        for broker in self.cluster.broker_ids:
            self.cluster.compactors.kill(broker)

    def do_pause(self, random: Random, id: int, duration_ms: int) -> None:
        id = self._pick_broker_or_controller(random, id)
        self.cluster.pause(id)
        self._schedule(duration_ms, lambda: self.cluster.resume(id))

    def do_stop(self, random: Random, id: int, duration_ms: int) -> None:
        self.cluster.stop(id)
        self._stopping.add(id)
        self._schedule(duration_ms + 2000, lambda: self._force_restart(id))

    def _force_restart(self, id: int) -> None:
        """Kill a broker that has not stopped in time, as the supervisor does, and start it
        again."""
        self._stopping.discard(id)
        self.cluster.kill(id)
        self.cluster.start(id)

    # --- the network ----------------------------------------------------------------------

    def _cut_links(self, links: Sequence[tuple[int, int]], duration_ms: int) -> None:
        for source, target in links:
            self.cluster.cut_link(source, target)

        def restore_links() -> None:
            self.cluster.log_fault(f"mend {len(links)} links")
            self.cluster.network.cuts.difference_update(links)

        self._schedule(duration_ms, restore_links)

    def do_cut(self, random: Random, id: int, duration_ms: int) -> None:
        source, target = random.sample([COORDINATOR, *self.cluster.broker_ids], 2)
        self._cut_links([(source, target)], duration_ms)

    def do_isolate(self, random: Random, id: int, duration_ms: int) -> None:
        others = [other for other in self.cluster.processes if other != id]
        self._cut_between([id], others, duration_ms)

    def do_split(self, random: Random, id: int, duration_ms: int) -> None:
        process_ids = list(self.cluster.processes)
        side = random.sample(process_ids, random.randint(2, len(process_ids) - 2))
        self._cut_between(side, [other for other in process_ids if other not in side], duration_ms)

    def _cut_between(self, side: Sequence[int], other: Sequence[int], duration_ms: int) -> None:
        pairs = [(source, target) for source in side for target in other]
        self._cut_links([*pairs, *((target, source) for source, target in pairs)], duration_ms)

    def do_weather(self, random: Random, id: int, duration_ms: int) -> None:
        """Make the network delay, drop, duplicate or reorder messages."""
        network = self.cluster.network
        network.conditions = NetworkConditions(
            delay_us=random.choice([(100, 300), (500, 20_000)]),
            drop=random.choice([0.0, 0.02, 0.2]),
            duplicate=random.choice([0.0, 0.1]),
            reorder=random.choice([0.0, 0.1]),
            slow=random.choice([0.0, 0.02]),
        )
        if random.random() < 0.5:
            self._schedule(
                duration_ms, lambda: setattr(network, "conditions", self._normal_conditions)
            )

    def do_hang_up(self, random: Random, id: int, duration_ms: int) -> None:
        self.cluster.connections.break_random_connections(id, random)

    def do_clock_jump(self, random: Random, id: int, duration_ms: int) -> None:
        far = random.randint(-CLOCK_JUMP_MAX_MS, CLOCK_JUMP_MAX_MS)
        id = self._pick_broker_or_controller(random, id)
        self.cluster.set_clock_skew(id, random.choice([0, far, far // 1000]))

    # --- disks ----------------------------------------------------------------------------

    def do_corrupt(self, random: Random, id: int, duration_ms: int) -> None:
        id = random.choice(self.victims)
        self.cluster.kill(id)
        disk_faults.corrupt_random_file(self.cluster, id, random)
        self._restart_later(duration_ms, id)

    def do_side_files(self, random: Random, id: int, duration_ms: int) -> None:
        self._file_faults.change_side_files(random, duration_ms)

    def do_long_absence(self, random: Random, id: int, duration_ms: int) -> None:
        self._file_faults.keep_away(random)

    def do_old_copy(self, random: Random, id: int, duration_ms: int) -> None:
        self._end_running_faults()
        self._leader_faults = LeaderFaultInjector(self.cluster, self._schedule)
        self.cluster.network.conditions = self._normal_conditions
        self._file_faults.restart_with_old_files(random)

    def do_full_disk(self, random: Random, id: int, duration_ms: int) -> None:
        disk_faults.fill_disk(self.cluster, id, random)
        self._repair_later(duration_ms, id)

    def do_torn_write(self, random: Random, id: int, duration_ms: int) -> None:
        if disk_faults.tear_next_write(self.cluster, id, random):
            self._repair_later(duration_ms, id)

    def do_failed_fsync(self, random: Random, id: int, duration_ms: int) -> None:
        self._fail_next_operation(self._pick_broker_or_controller(random, id), "sync", duration_ms)

    def do_failed_roll(self, random: Random, id: int, duration_ms: int) -> None:
        self._fail_next_operation(id, "roll", duration_ms)

    def do_failed_operation(self, random: Random, id: int, duration_ms: int) -> None:
        id = self._pick_broker_or_controller(random, id)
        self._fail_next_operation(id, random.choice(disk_faults.OPERATIONS), duration_ms)

    def do_slow_disk(self, random: Random, id: int, duration_ms: int) -> None:
        id = self._pick_broker_or_controller(random, id)
        self.cluster.set_fsync_latency(id, disk_faults.SLOW_SYNC_US)
        self._schedule(duration_ms, lambda: self.cluster.set_fsync_latency(id, None))
        if id != COORDINATOR and self.has_blocking_writes:
            self.cluster.set_write_delay(id, random.choice(disk_faults.SLOW_WRITE_US))
            self._schedule(duration_ms, lambda: self.cluster.set_write_delay(id, 0))

    def _fail_next_operation(self, id: int, operation: Operation, duration_ms: int) -> None:
        """Make the next operation of a kind fail, whatever its file is."""
        self.cluster.log_fault(f"failed {operation} {id}")
        self.cluster.processes[id].disk.fail_kind[operation] = errno.EIO
        self._repair_later(duration_ms, id)

    def _repair_later(self, delay_ms: int, id: int) -> None:
        self._failed_disks.add(id)
        self._schedule(delay_ms + 500, lambda: self._repair_disk(id))

    def _repair_disk(self, id: int) -> None:
        """Repair a failed disk, and restart its process, whose logs are offline until then."""
        if id in self._failed_disks:
            self._failed_disks.remove(id)
            self.cluster.processes[id].disk.clear_faults()
            self.cluster.kill(id)
            self.cluster.start(id)

    def do_power(self, random: Random, id: int, duration_ms: int) -> None:
        """Simulate a power failure of one broker or of the whole machine, and restart the processes
        later."""
        dark = [id if self.anyone_loses_power else random.choice(self.victims)]
        if self.anyone_loses_power and random.random() < 0.5:
            # With flush.messages=1, the whole machine may have a power failure.
            dark = [COORDINATOR, *self.cluster.broker_ids]
        for victim in dark:
            self.cluster.lose_power(victim)
            self._restart_later(duration_ms, victim)

    # --- the end --------------------------------------------------------------------------

    def heal(self) -> None:
        self.is_over = True
        self._end_running_faults()

    def _end_running_faults(self) -> None:
        cluster = self.cluster
        self._heals += 1
        cluster.heal_network()
        cluster.network.losses.clear()
        for id in sorted(self._stopping):
            cluster.kill(id)
        self._stopping.clear()
        for id in sorted(self._failed_disks):
            self._repair_disk(id)
        for id, process in cluster.processes.items():
            if process.world is not None:
                process.world.kill_at = -1
            process.disk.clear_faults()
            cluster.set_fsync_latency(id, None)
            cluster.set_write_delay(id, 0)
            cluster.set_clock_skew(id, 0)
            cluster.resume(id)
            cluster.start(id)
