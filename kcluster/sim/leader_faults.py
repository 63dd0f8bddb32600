"""Faults that are aimed at leaders and followers, and replace leaders several times in a row.

Many historical bugs of replication need a certain sequence: a leader's records reach only some
followers, and several leaders follow one another before all replicas know it. Random faults seldom
cause such a sequence. Each fault here is such a sequence, with random details. It consists of
faults that C1 covers: messages are lost, and brokers are killed, paused or cut off.

    rotation      A leads, and B gets no records. Then B leads, and C gets no records. Then C leads.
                  All three have different records.
    failback      A leads. Then B leads, and its records reach no other broker. Then A leads again.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from random import Random
from typing import Final

import msgspec

from kcluster.basics.partitions import (
    OFFSETS_TOPIC,
    SHARE_STATE_TOPIC,
    TRANSACTIONS_TOPIC,
    TopicPartition,
)
from kcluster.basics.process_ids import COORDINATOR
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.sim_client import SimClient, SimRequest
from kcluster.sim.cluster import SimCluster
from kcluster.sim.network import MessageLoss
from kcluster.wire.messages.elect_leaders import ElectLeadersRequest

LOST: Final = "lost kind"
LATE: Final = "late kind"
UNACKNOWLEDGED: Final = "lost acks"
ELECT: Final = "preferred election"
DEPOSE: Final = "depose"
ALONE: Final = "alone"
TWICE: Final = "come back twice"

ON_ROLES: Final = {
    LOST: "one kind of message is lost on some links",
    LATE: "one kind of message is delayed on some links, so that later ones arrive first",
    UNACKNOWLEDGED: "followers' acknowledgements are lost, and client connections may close",
    ELECT: "the preferred replicas of all partitions are elected",
    DEPOSE: "a running leader is replaced, and perhaps its successors as well",
    ALONE: "leaders are replaced in a row, and some followers do not get their records",
    TWICE: "a follower restarts twice while its leader's ISR changes are lost",
}

KINDS_OF_MESSAGES: Final = (
    "Push", "Ack", "Open", "Diverge", "Refuse", "MetadataDelta", "Heartbeat", "HeartbeatReply",
    "AlterPartition", "PartitionAltered", "Register", "Registered", "Forward", "Forwarded",
    "AreYouThere", "HereIAm",
)  # fmt: skip
BETWEEN_BROKERS: Final = ("KafkaRequest", "KafkaResponse")
"""Transaction coordinators and leaders exchange these messages."""
OF_SHARES: Final = ("ShareRequest", "ShareResponse") * 4
"""Share coordinators exchange these with other brokers. They are chosen more often than others."""
DATA: Final = ("Push", "Diverge")
"""The messages through which a leader changes the log of a follower."""

KILLED: Final = ("kill",)
LIVING: Final = ("pause", "cut", "election")
"""Ways to replace a leader: by killing it, or while its process keeps running."""

POLL_MS: Final = 10
DEPOSED_WITHIN_MS: Final = 2500
"""How long a sequence waits for a new leader: longer than a session. It continues in any case."""
FULL_WITHIN_MS: Final = 3000
WRITES_WITHIN_MS: Final = 800

FaultSteps = Generator[int]
"""A sequence of faults. It yields how many ms to wait before the next step."""


def _wait_until(condition: Callable[[], bool], within_ms: int) -> FaultSteps:
    """Wait until the condition holds, or until `within_ms` have passed."""
    for _ in range(within_ms // POLL_MS):
        if condition():
            return
        yield POLL_MS


class LeaderFaultInjector(msgspec.Struct, eq=False):
    """Injects the fault sequences that are aimed at the leader and followers of a partition."""

    cluster: SimCluster
    _later: Callable[[int, Callable[[], None]], None]
    """`_later(ms, action)` calls the action after `ms`, unless the faults have ended."""
    _elector: SimClient | None = None
    _is_under_way: bool = False
    """Whether leaders are being replaced. Only one such sequence runs at a time, because
    several would disturb each other."""

    def inject(self, kind: str, random: Random, id: int, duration_ms: int) -> None:
        if kind in (LOST, LATE):
            self._drop_or_delay_message_type(random, id, duration_ms, is_lost=kind == LOST)
        elif kind == ELECT:
            self._elect_preferred_leaders()
        elif (tp := self._random_partition(random)) is not None:
            self._run_sequence(self._fault_sequence(kind, random, tp))

    def _run_sequence(self, sequence: FaultSteps) -> None:
        delay_ms = next(sequence, None)
        if delay_ms is not None:
            self._later(delay_ms, lambda: self._run_sequence(sequence))

    def _fault_sequence(self, kind: str, random: Random, tp: TopicPartition) -> FaultSteps:
        match kind:
            case "lost acks":
                yield from self._drop_follower_acks(random, tp)
            case "come back twice":
                yield from self._restart_follower_twice(random, tp)
            case "depose" | "alone" if not self._is_under_way:
                self._is_under_way = True
                yield from self._replace_leaders(random, tp, is_replicated=kind == DEPOSE)
                self._is_under_way = False
            case "depose" | "alone":
                self.cluster.log_fault("one is under way")
            case _:
                raise AssertionError(f"no method causes the fault {kind!r}")

    # --- leaders and followers ------------------------------------------------------------

    def _current_leaders(self) -> dict[TopicPartition, tuple[int, int]]:
        """The newest running leader of each partition: (leader epoch, broker)."""
        leaders: dict[TopicPartition, tuple[int, int]] = {}
        for process in self.cluster.live_processes():
            if process.id != COORDINATOR:
                for tp, replica in process.broker.replicas.items():
                    if replica.leader is not None:
                        claim = replica.leader.leader_epoch, process.id
                        leaders[tp] = max(claim, leaders.get(tp, claim))
        return leaders

    def _random_partition(self, random: Random) -> TopicPartition | None:
        """A partition with a leader. Group coordinators are chosen only where there are share
        groups, whose states they create and reset."""
        leaders = self._current_leaders()
        has_shares = self._has_leader_for_topic(SHARE_STATE_TOPIC)
        led = sorted(leaders)
        eligible = [
            tp
            for tp in led
            if tp.topic != OFFSETS_TOPIC
            or (has_shares and self._log_end_offset(tp, leaders[tp][1]))
        ]
        return random.choice(eligible or led) if led else None

    def _has_leader_for_topic(self, topic: str) -> bool:
        return any(tp.topic == topic for tp in self._current_leaders())

    def _epoch_and_leader(self, tp: TopicPartition) -> tuple[int, int]:
        return self._current_leaders().get(tp, (-1, COORDINATOR))

    def _followers(self, tp: TopicPartition, leader: int) -> list[int]:
        """The followers of a partition, in the order in which the controller elects them."""
        replica = self.cluster.processes[leader].replica(tp)
        if replica is None or replica.leader is None:
            return []
        return [broker for broker in replica.leader.replicas if broker != leader]

    def _log_end_offset(self, tp: TopicPartition, broker: int) -> int:
        """The end of a broker's log; 0 when the broker does not run."""
        replica = self.cluster.processes[broker].replica(tp)
        if replica is None:
            return 0
        return replica.log.written_end

    def _await_log_growth(self, tp: TopicPartition, broker: int, end: int) -> FaultSteps:
        """Wait until a broker's log is longer than `end`, or until WRITES_WITHIN_MS have passed."""
        return _wait_until(lambda: self._log_end_offset(tp, broker) > end, WRITES_WITHIN_MS)

    def _has_full_isr(self, tp: TopicPartition) -> bool:
        _, leader = self._epoch_and_leader(tp)
        replica = self.cluster.processes[leader].replica(tp)
        state = replica.leader if replica is not None else None
        return state is not None and len(state.isr) == len(state.replicas)

    # --- messages -------------------------------------------------------------------------

    def _start_message_loss(
        self,
        kinds: tuple[str, ...],
        source: int | None,
        target: int | None,
        late_us: tuple[int, int] | None = None,
    ) -> MessageLoss:
        loss = MessageLoss(kinds, source, target, late_us)
        self.cluster.log_fault(f"{loss}")
        self.cluster.network.losses.append(loss)
        return loss

    def _block_replication(self, leader: int | None, followers: list[int]) -> list[MessageLoss]:
        """Keep the records of `leader` from reaching these followers.

        None stands for any leader."""
        return [self._start_message_loss(DATA, leader, follower) for follower in followers]

    def _end_message_losses(self, losses: list[MessageLoss]) -> None:
        network = self.cluster.network
        network.losses[:] = [loss for loss in network.losses if loss not in losses]
        losses.clear()

    def _drop_or_delay_message_type(
        self, random: Random, id: int, duration_ms: int, *, is_lost: bool
    ) -> None:
        kinds = KINDS_OF_MESSAGES + BETWEEN_BROKERS * self._has_leader_for_topic(TRANSACTIONS_TOPIC)
        kind = random.choice(kinds + OF_SHARES * self._has_leader_for_topic(SHARE_STATE_TOPIC))
        other = random.choice([peer for peer in self.cluster.processes if peer != id])
        source, target = random.choice([(id, other), (other, id), (id, None), (None, id)])
        late_us = None if is_lost else (1000, random.choice([50_000, 500_000, 2_000_000]))
        loss = self._start_message_loss((kind,), source, target, late_us)
        self._later(duration_ms, lambda: self._end_message_losses([loss]))

    def _drop_follower_acks(self, random: Random, tp: TopicPartition) -> FaultSteps:
        _, leader = self._epoch_and_leader(tp)
        losses = [self._start_message_loss(("Ack",), None, leader)]
        if random.random() < 0.5:
            # The ISR cannot change in the meantime.
            losses.append(self._start_message_loss(("AlterPartition",), leader, COORDINATOR))
        for _ in range(random.randint(0, 3)):
            yield random.randint(20, 300)
            self.cluster.connections.break_random_connections(leader, random)
        yield random.choice([random.randint(10, 500), random.randint(500, 2500)])
        self._end_message_losses(losses)

    # --- elections ------------------------------------------------------------------------

    def _elect_preferred_leaders(self) -> None:
        if self._elector is None:
            self._elector = SimClient(self.cluster, "elector", ClientHistory())
        elector = self._elector
        self.cluster.log_fault("preferred election")

        request = ElectLeadersRequest(election_type=0, topic_partitions=None, timeout_ms=1000)
        sim_request = SimRequest(elector.random_broker(), request, 2, 2000)
        elector.send_request(sim_request, lambda response: None)

    def _replace_leaders(
        self, random: Random, tp: TopicPartition, *, is_replicated: bool
    ) -> FaultSteps:
        """Force several leader changes of a partition in a row. Unless `is_replicated`, some
        followers do not get the records of each leader."""
        losses: list[MessageLoss] = []
        if random.random() < 0.3:
            # One broker gets no new metadata during the sequence.
            uninformed = random.choice(self.cluster.broker_ids)
            losses.append(self._start_message_loss(("MetadataDelta",), COORDINATOR, uninformed))
        plot = random.choice([self._rotate_leaders, self._fail_over_and_back])
        may_kill = plot == self._rotate_leaders and not is_replicated
        methods = random.choice([KILLED, LIVING]) if may_kill else LIVING
        yield from plot(random, tp, methods, is_replicated=is_replicated)
        yield random.choice([0, random.randint(0, 3000)])
        self._end_message_losses(losses)

    def _rotate_leaders(
        self, random: Random, tp: TopicPartition, methods: Sequence[str], *, is_replicated: bool
    ) -> FaultSteps:
        """Replace leaders quickly. Followers that got the records of one leader do not get the
        records of the next (KIP-279)."""
        losses: list[MessageLoss] = []
        for number in range(random.choice([2, 2, 3])):
            epoch, leader = self._epoch_and_leader(tp)
            followers = self._followers(tp, leader)
            if not followers:
                break
            if not is_replicated and number == 0:
                victims = followers[:1]
                if random.random() < 0.3:
                    victims = random.sample(followers, random.randint(1, len(followers)))
                losses += self._block_replication(leader, victims)
            if not is_replicated:
                yield from self._await_log_growth(tp, leader, self._log_end_offset(tp, leader))
            yield random.choice([0, random.randint(0, 300)])
            up_to_date = set(followers) - {loss.target for loss in losses}
            undo = self._depose_leader(random.choice(methods), leader)
            if not is_replicated:
                self._end_message_losses(losses)
                losses += self._block_replication(None, sorted(up_to_date))
            yield from self._await_new_leader(tp, epoch)
            self._later(random.choice([0, random.randint(0, 1500)]), undo)
        self._end_message_losses(losses)

    def _fail_over_and_back(
        self, random: Random, tp: TopicPartition, methods: Sequence[str], *, is_replicated: bool
    ) -> FaultSteps:
        """Let the first leader lead again after a second leader, whose records reached no other
        broker (KAFKA-7164)."""
        for number in range(random.choice([2, 2, 3])):
            epoch, leader = self._epoch_and_leader(tp)
            followers = self._followers(tp, leader)
            if not followers:
                break
            losses: list[MessageLoss] = []
            if not is_replicated and number > 0:
                losses += self._block_replication(leader, followers)
                yield from self._await_log_growth(tp, leader, self._log_end_offset(tp, leader))
            yield random.choice([0, random.randint(0, 300)])
            undo = self._depose_leader(random.choice(methods), leader)
            yield from self._await_new_leader(tp, epoch)
            self._end_message_losses(losses)
            successor = self._epoch_and_leader(tp)[1]
            if successor:
                yield from self._await_log_growth(tp, successor, self._log_end_offset(tp, leader))
            yield random.choice([0, random.randint(0, 500)])
            undo()
            yield from _wait_until(lambda: self._has_full_isr(tp), FULL_WITHIN_MS)

    def _await_new_leader(self, tp: TopicPartition, epoch: int) -> FaultSteps:
        """Wait until a broker leads in a newer epoch than `epoch`."""
        return _wait_until(lambda: self._epoch_and_leader(tp)[0] > epoch, DEPOSED_WITHIN_MS)

    def _depose_leader(self, method: str, leader: int) -> Callable[[], None]:
        """Make another broker the leader. Returns a function that ends the fault."""
        cluster = self.cluster
        match method:
            case "kill":
                cluster.kill(leader)
                return lambda: cluster.start(leader)
            case "pause":
                cluster.pause(leader)
                return lambda: cluster.resume(leader)
            case "cut":
                links = {(leader, COORDINATOR), (COORDINATOR, leader)}
                for link in sorted(links):
                    cluster.cut_link(*link)
                return lambda: cluster.network.cuts.difference_update(links)
            case _:
                # The old leader does not learn of the election.
                loss = self._start_message_loss(("MetadataDelta",), COORDINATOR, leader)
                self._elect_preferred_leaders()
                return lambda: self._end_message_losses([loss])

    # --- restarts -------------------------------------------------------------------------

    def _restart_follower_twice(self, random: Random, tp: TopicPartition) -> FaultSteps:
        """Restart a follower twice, so that its leader's request to add it to the ISR arrives when
        another incarnation runs (KIP-903)."""
        cluster = self.cluster
        _, leader = self._epoch_and_leader(tp)
        followers = self._followers(tp, leader)
        if not followers:
            return
        id = random.choice(followers)
        cluster.kill(id)
        yield random.randint(100, 600)
        late_us = random.choice([None, None, (100_000, 1_500_000)])
        losses = [self._start_message_loss(("AlterPartition",), leader, COORDINATOR, late_us)]
        cluster.start(id)
        yield random.randint(50, 700)
        cluster.kill(id)
        if random.random() < 0.5:
            # The leader does not learn of the new incarnation either.
            losses.append(self._start_message_loss(("Open",), id, leader))
        yield random.randint(1, 100)
        cluster.start(id)
        yield random.randint(20, 300)
        self._end_message_losses(losses[:1])
        yield random.randint(200, 2000)
        self._end_message_losses(losses)
