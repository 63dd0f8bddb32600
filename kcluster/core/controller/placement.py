"""Chooses the brokers for the replicas of new partitions, and which of them leads.

    leader     the broker that is the preferred leader of the fewest partitions
    followers  one in each other rack before any rack has two; among these, the brokers with the
               fewest replicas

The partitions of the topic count first, and the partitions of the whole cluster decide between
brokers that have equally many. So both one topic with many partitions and many topics with one
partition are spread evenly. When all counts are equal, the brokers are taken in the order of a
ring. It begins at a random broker, and the followers of each partition begin one place further from
the leader than the followers of the previous partition. So the same brokers are not always
combined.

A broker may get followers of the first partitions and then have to lead the last ones. So in the
end, followers of the new partitions are moved until the topic's replicas are as even as its leaders
and the racks allow.

Running brokers come first. A fenced broker gets replicas only if the replication factor requires
it, or if it is the only one in its rack; it is not in the ISR then. So a topic that is created
while a broker is down gets all its replicas. Brokers without a rack count as one rack.

Based on KIP-36 (ring with a shift) and Kafka's StripedReplicaPlacer (racks first, fenced brokers
last).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from random import Random
from typing import NamedTuple

from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import ApiError, ErrorCode


def place_replicas(
    image: ClusterImage,
    random: Random,
    partitions: int,
    replication_factor: int,
    existing: Sequence[Sequence[int]] = (),
    load: BrokerLoad | None = None,
) -> list[list[int]]:
    """Return the replicas of each new partition, the preferred leader first. `existing` has the
    replicas of the partitions that the topic has already. `load` avoids counting the partitions of
    the cluster again when many topics are created. Raises ApiError with
    INVALID_REPLICATION_FACTOR."""
    live = initial_isr(image, sorted(image.brokers))
    registered = len(image.brokers)
    unable = f"Unable to replicate the partition {replication_factor} time(s)"
    if not live:
        problem = f"{unable}: All brokers are currently fenced or in controlled shutdown."
        raise ApiError(ErrorCode.INVALID_REPLICATION_FACTOR, problem)
    if replication_factor > registered:
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"{unable}: The target replication factor of {replication_factor} cannot be reached"
            f" because only {registered} broker(s) are registered.",
        )
    start = random.randrange(len(live))
    ring = live[start:] + live[:start]
    placer = _ReplicaPlacer(image, ring, existing, load or BrokerLoad.of_cluster(image))
    return placer.place_partitions(partitions, replication_factor)


def initial_isr(image: ClusterImage, replicas: Sequence[int]) -> list[int]:
    """Return the ISR of a new partition: the replicas that are running and not shutting down."""
    return [id for id in replicas if image.is_alive(id) and not image.brokers[id].is_shutting_down]


class BrokerLoad:
    """Counts the replicas and the preferred leaderships that each broker has in a set of
    partitions."""

    def __init__(self, partitions: Iterable[Sequence[int]] = ()) -> None:
        """Count `partitions`, which has the list of replicas of each partition."""
        self.leaders: defaultdict[int, int] = defaultdict(int)
        """For each broker, the number of partitions whose preferred leader it is."""
        self.replicas: defaultdict[int, int] = defaultdict(int)
        for replicas in partitions:
            self.add_partition(replicas)

    @staticmethod
    def of_cluster(image: ClusterImage) -> BrokerLoad:
        topics = image.topics.values()
        return BrokerLoad(state.target for topic in topics for state in topic.partitions.values())

    def add_partition(self, replicas: Sequence[int]) -> None:
        """Add one partition with these replicas."""
        self.leaders[replicas[0]] += 1
        for id in replicas:
            self.replicas[id] += 1

    def copy(self) -> BrokerLoad:
        copy = BrokerLoad()
        copy.leaders = self.leaders.copy()
        copy.replicas = self.replicas.copy()
        return copy


class _ReplicaMove(NamedTuple):
    """A possible move, in which another broker replaces the follower `source` in `replicas`."""

    replicas: list[int]
    source: int


class _ReplicaPlacer:
    def __init__(
        self,
        image: ClusterImage,
        live: list[int],
        existing: Sequence[Sequence[int]],
        load: BrokerLoad,
    ) -> None:
        self.live = live
        """The running brokers, in the order of the ring."""
        self.fenced = [id for id in sorted(image.brokers) if id not in live]
        self.racks = {id: broker.rack for id, broker in image.brokers.items()}
        self.shift = len(existing)
        self.existing = BrokerLoad(existing)
        """The load of the partitions that the topic had before."""
        self.topic = self.existing.copy()
        self.cluster = load.copy()
        """The load of the whole cluster. Like the load of the topic, it includes the partitions
        that were placed already."""

    def place_partitions(self, partitions: int, replication_factor: int) -> list[list[int]]:
        placed = []
        for index in range(partitions):
            replicas = self._place_partition(replication_factor, self.shift + index)
            self.topic.add_partition(replicas)
            self.cluster.add_partition(replicas)
            placed.append(replicas)
        # The loop ends, because each step lowers the sum of the squares of the topic's counts.
        while self._even_out_replicas(placed):
            pass
        return placed

    def _place_partition(self, replication_factor: int, shift: int) -> list[int]:
        leader = min(self.live, key=self._rank_as_leader)
        at = self.live.index(leader)
        others = self.live[at + 1 :] + self.live[:at]
        if others:
            turn = shift % len(others)
            others = others[turn:] + others[:turn]
        # `sorted` is stable: with equal counts, the order of the ring is kept.
        others = sorted(others, key=self._rank_as_follower)
        spare = sorted(self.fenced, key=self._rank_as_follower)
        return self._spread_over_racks(leader, [*others, *spare], replication_factor)

    def _rank_as_leader(self, broker: int) -> tuple[int, ...]:
        """Return the sort key that puts the best leader for a new partition first. The replicas of
        existing partitions count, because `_even_out_replicas` cannot move them."""
        in_topic = self.topic.leaders[broker], self.existing.replicas[broker]
        return *in_topic, self.cluster.leaders[broker], self.cluster.replicas[broker]

    def _rank_as_follower(self, broker: int) -> tuple[int, ...]:
        return self.topic.replicas[broker], self.cluster.replicas[broker]

    def _even_out_replicas(self, placed: list[list[int]]) -> bool:
        """Take one replica from a running broker, and give one to a broker that has at least two
        fewer replicas of the topic. Returns False when the leaders and the racks do not allow
        that."""
        counts = self.topic.replicas
        ranked = sorted(self.live, key=self._rank_as_follower)
        for source in reversed(ranked):
            targets = [id for id in ranked if counts[id] <= counts[source] - 2]
            if not targets:
                break
            moves = self._find_moves(placed, source)
            target = next((id for id in targets if id in moves), None)
            if target is None:
                continue
            for load in (self.topic, self.cluster):
                load.replicas[source] -= 1
                load.replicas[target] += 1
            while target != source:
                move = moves[target]
                move.replicas[move.replicas.index(move.source)] = target
                target = move.source
            return True
        return False

    def _find_moves(self, placed: list[list[int]], source: int) -> dict[int, _ReplicaMove]:
        """Find the brokers to which a follower replica can be shifted from broker `source`.

        The replica moves directly or through a chain of moves. In a chain, each broker in between
        gains one replica and loses another. Returns the last move of the shortest chain to each
        broker found."""
        moves: dict[int, _ReplicaMove] = {}
        reached = [source]
        unreached = [id for id in self.live if id != source]
        for giver in reached:
            for replicas in placed:
                if not unreached:
                    return moves
                if giver in replicas[1:]:
                    for taker in [id for id in unreached if self._may_replace(replicas, giver, id)]:
                        moves[taker] = _ReplicaMove(replicas, giver)
                        unreached.remove(taker)
                        reached.append(taker)
        return moves

    def _may_replace(self, replicas: list[int], old: int, new: int) -> bool:
        """Whether broker `new` may take over the replica of broker `old`. Broker `new` must not
        have a replica already, and the spread over the racks must not get worse."""
        if new in replicas:
            return False
        others = [self.racks[id] for id in replicas if id != old]
        return others.count(self.racks[new]) <= others.count(self.racks[old])

    def _spread_over_racks(
        self, leader: int, candidates: list[int], replication_factor: int
    ) -> list[int]:
        """Return a partition's replicas: the leader, then candidates from the racks that have the
        fewest replicas so far."""
        replicas = [leader]
        in_rack = defaultdict(int, {self.racks[leader]: 1})
        while len(replicas) < replication_factor:
            next_one = min(candidates, key=lambda broker: in_rack[self.racks[broker]])
            candidates.remove(next_one)
            replicas.append(next_one)
            in_rack[self.racks[next_one]] += 1
        return replicas


def check_assignment(image: ClusterImage, replicas: Sequence[int], replication_factor: int) -> None:
    """Check the replicas that a client has chosen for a new partition. Raises ApiError with
    INVALID_REPLICA_ASSIGNMENT. `replication_factor` is the required number, or -1 for any."""
    check_replicas(image, replicas)
    problem = ""
    if not initial_isr(image, replicas):
        problem = (
            f"All brokers specified in the manual partition assignment {list(replicas)} are fenced"
            " or in controlled shutdown."
        )
    elif replication_factor not in (-1, len(replicas)):
        problem = (
            f"The manual partition assignment includes a partition with {len(replicas)} replica(s),"
            " but this is not consistent with previous partitions, which have"
            f" {replication_factor} replica(s)."
        )
    if problem:
        raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, problem)


def check_replicas(image: ClusterImage, replicas: Sequence[int]) -> None:
    """Check that these brokers are registered, and none is named twice. They need not be running.
    Raises ApiError with INVALID_REPLICA_ASSIGNMENT."""
    problem = ""
    unknown = [id for id in replicas if id not in image.brokers]
    if not replicas:
        problem = "The manual partition assignment includes an empty replica list."
    elif len(set(replicas)) != len(replicas):
        twice = next(id for id in sorted(replicas) if list(replicas).count(id) > 1)
        problem = f"The manual partition assignment includes the broker {twice} more than once."
    elif unknown:
        problem = (
            f"The manual partition assignment includes broker {unknown[0]}, but no such broker is"
            " registered."
        )
    if problem:
        raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, problem)
