"""Plans which brokers get the replicas of partitions. It does no I/O.

    assign_to_brokers         moves partitions to the given brokers
    balance                   distributes replicas evenly over brokers, and then preferred leaders
    parse_reassignment_file   reads a plan in the format of Kafka's kafka-reassign-partitions

A plan first keeps the replicas of each partition in different racks, by the rule in `racks.py`.
Within that rule, it moves as few replicas as possible, and a new replica goes to the broker with
the fewest replicas. The new replica takes the position of the old one in the partition's list of
replicas, and so also becomes the preferred leader if the old replica was the preferred leader.
"""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import msgspec

from kcluster.basics import user_files
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.text_decoding import decode_text
from kcluster.basics.wording import join_with_and, pluralize
from kcluster.cluster.operations.racks import NO_RACKS, Racks
from kcluster.cluster.process_lookup import partition_states
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import InvalidInput, UsageError

Assignments = Mapping[TopicPartition, Sequence[int]]
"""Replicas by partition, the preferred leader first."""

Sizes = Mapping[TopicPartition, int]
"""The size of each partition in bytes."""


class Move(msgspec.Struct, frozen=True):
    """A change of one partition's replicas, from `before` to `target`."""

    topic: str
    partition: int
    before: list[int]
    target: list[int]
    size_bytes: int = 0
    """The size of the partition when the move was planned."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)

    @property
    def adding(self) -> list[int]:
        return [id for id in self.target if id not in self.before]

    @property
    def copy_bytes(self) -> int:
        """How much the new replicas have to copy together."""
        return self.size_bytes * len(self.adding)


def assignments(image: ClusterImage) -> dict[TopicPartition, list[int]]:
    """Return the replicas of all partitions; for one that is being reassigned, its target
    replicas."""
    return {tp: state.target for tp, state in partition_states(image).items()}


def diff_assignments(
    before: Assignments, after: Assignments, sizes: Sizes | None = None
) -> list[Move]:
    """Return a move for each partition whose replicas or their order differ in `before` and
    `after`."""
    return [
        Move(*tp, list(before[tp]), list(target), (sizes or {}).get(tp, 0))
        for tp, target in sorted(after.items())
        if list(before[tp]) != list(target)
    ]


class TooFewBrokers(UsageError):
    """Raised when a partition needs more replicas than there are brokers."""


def assign_to_brokers(
    current: Assignments,
    partitions: Iterable[TopicPartition],
    brokers: Collection[int],
    replicas: int | None = None,
    racks: Racks = NO_RACKS,
) -> dict[TopicPartition, list[int]]:
    """Return new replicas for `partitions`, on `brokers` only.

    `current` has the current replicas of all partitions. `replicas` is the new replication factor;
    None keeps the replication factor of each partition. Raises TooFewBrokers.
    """
    load = Counter(id for ids in current.values() for id in ids)
    wanted = {}
    for tp in partitions:
        have = list(current[tp])
        count = replicas or len(have)
        if count > len(brokers):
            raise TooFewBrokers(
                f"{tp} cannot have {pluralize(count, 'replica')} on {_format_brokers(brokers)}",
                "a broker holds at most one replica of a partition",
                "kcluster add-broker, or kcluster reassign TOPIC --replicas N, for fewer replicas",
            )
        load.subtract(have)
        present = [id for id in have if id in brokers]
        free = _least_loaded_first((id for id in brokers if id not in have), load)
        chosen = racks.choose(count, [*present, *free])
        load.update(chosen)
        wanted[tp] = _keep_positions(have, chosen)
    return wanted


def _least_loaded_first(brokers: Iterable[int], load: Counter[int]) -> list[int]:
    return sorted(brokers, key=lambda broker: (load[broker], broker))


def _keep_positions(before: Sequence[int], chosen: Sequence[int]) -> list[int]:
    """Return `chosen` in the order of `before`, with new replicas in place of the removed ones."""
    new = [id for id in chosen if id not in before]
    ordered = []
    for id in before:
        if id in chosen:
            ordered.append(id)
        elif new:
            ordered.append(new.pop(0))
    return ordered + new


def balance(
    current: Assignments, brokers: Collection[int], sizes: Sizes, racks: Racks = NO_RACKS
) -> dict[TopicPartition, list[int]]:
    """Return an assignment that spreads replicas and preferred leaders evenly over `brokers`, as
    far as the racks allow.

    `current` has the current replicas, `sizes` the size of each partition in bytes. Small
    partitions are moved first. Replicas on other brokers stay where they are.
    """
    wanted = _separate_racks(current, brokers, racks)
    while _balance_replicas(wanted, brokers, sizes, racks):
        pass
    _balance_leaders(wanted, brokers)
    return wanted


def _separate_racks(
    current: Assignments, brokers: Collection[int], racks: Racks
) -> dict[TopicPartition, list[int]]:
    """Return the assignment after the fewest moves that spread each partition over the racks.

    Of the replicas that share a rack, the one on the broker with the most replicas moves."""
    load = Counter(id for ids in current.values() for id in ids)
    wanted = {}
    for tp, have in current.items():
        fixed = [id for id in have if id not in brokers]
        present = _least_loaded_first((id for id in have if id in brokers), load)
        free = _least_loaded_first((id for id in brokers if id not in have), load)
        chosen = racks.choose(len(present), [*present, *free], beside=fixed)
        load.subtract(present)
        load.update(chosen)
        wanted[tp] = _keep_positions(have, [*fixed, *chosen])
    return wanted


def _balance_replicas(
    targets: Mapping[TopicPartition, list[int]],
    brokers: Collection[int],
    sizes: Sizes,
    racks: Racks,
) -> bool:
    """Move replicas to the brokers with the fewest, from those that have at least two more and the
    most. Returns whether any replica has moved.

    The candidates for each pair of brokers are listed once. With racks, a move can make a candidate
    of another replica, which only the next call finds."""
    load = Counter(id for ids in targets.values() for id in ids)
    of_topic = Counter((tp.topic, id) for tp, ids in targets.items() for id in ids)
    movable: dict[tuple[int, int], Iterator[TopicPartition]] = {}

    def next_move() -> tuple[TopicPartition, int, int] | None:
        ordered = _least_loaded_first(brokers, load)
        for target in ordered:
            for source in reversed(ordered):
                if load[source] - load[target] < 2:
                    break
                if (source, target) not in movable:
                    movable[source, target] = _move_candidates(
                        targets, source, target, of_topic, sizes=sizes, racks=racks
                    )
                if tp := next(movable[source, target], None):
                    return tp, source, target
        return None

    has_moved = False
    while move := next_move():
        tp, source, target = move
        targets[tp][targets[tp].index(source)] = target
        for id, change in ((source, -1), (target, 1)):
            load[id] += change
            of_topic[tp.topic, id] += change
        has_moved = True
    return has_moved


def _move_candidates(
    targets: Mapping[TopicPartition, list[int]],
    source: int,
    target: int,
    topic_replica_counts: Counter[tuple[str, int]],
    *,
    sizes: Sizes,
    racks: Racks,
) -> Iterator[TopicPartition]:
    """Yield the best partition to move from `source` to `target`, each time for the current
    `targets` and `topic_replica_counts`. The best is the smallest partition of the topics that are
    most uneven between the two brokers."""

    def can_move(tp: TopicPartition) -> bool:
        ids = targets[tp]
        return source in ids and target not in ids and racks.allows_move(ids, source, target)

    def move_priority(tp: TopicPartition) -> tuple[int, int, TopicPartition]:
        surplus = topic_replica_counts[tp.topic, source] - topic_replica_counts[tp.topic, target]
        return -surplus, sizes.get(tp, 0), tp

    largest_first: dict[str, list[TopicPartition]] = {}
    for tp in sorted(filter(can_move, targets), key=move_priority, reverse=True):
        largest_first.setdefault(tp.topic, []).append(tp)
    # The heap has the smallest partition of each topic. A move raises a rank unless a broker both
    # gives and takes replicas, which is rare, so an entry is corrected when it comes to the top.
    heap = sorted(move_priority(left[-1]) for left in largest_first.values())
    while heap:
        _, _, tp = noted = heapq.heappop(heap)
        left = largest_first[tp.topic]
        if not can_move(tp):
            left.pop()
        elif noted == move_priority(tp):
            yield left.pop()
        if left:
            heapq.heappush(heap, move_priority(left[-1]))


def _balance_leaders(targets: Mapping[TopicPartition, list[int]], brokers: Collection[int]) -> None:
    """Spread the preferred leaders over the brokers by reordering the replicas of partitions.

    A follower becomes the preferred leader if its broker leads at least two partitions fewer than
    the current preferred leader."""
    leads = Counter(ids[0] for ids in targets.values())
    # A heap of partitions for each (preferred leader, follower). Partitions that have got another
    # leader are removed when they come to the top.
    shared: defaultdict[tuple[int, int], list[TopicPartition]] = defaultdict(list)

    def index_by_leader_and_follower(tp: TopicPartition) -> None:
        leader, *followers = targets[tp]
        for follower in followers:
            heapq.heappush(shared[leader, follower], tp)

    def next_leader_change() -> tuple[TopicPartition, int] | None:
        ordered = sorted(brokers, key=lambda broker: (leads[broker], broker))
        for target in ordered:
            for source in reversed(ordered):
                while leads[source] - leads[target] >= 2 and shared[source, target]:
                    tp = heapq.heappop(shared[source, target])
                    if targets[tp][0] == source:
                        return tp, target
        return None

    for tp in targets:
        index_by_leader_and_follower(tp)
    while change := next_leader_change():
        tp, leader = change
        leads[targets[tp][0]] -= 1
        leads[leader] += 1
        targets[tp].remove(leader)
        targets[tp].insert(0, leader)
        index_by_leader_and_follower(tp)


# --- the format of kafka-reassign-partitions --------------------------------------------------


class _FilePartition(msgspec.Struct):
    topic: str
    partition: int
    replicas: list[int]


class _ReassignmentFile(msgspec.Struct):
    partitions: list[_FilePartition]
    version: int = 1


def parse_reassignment_file(content: bytes, name: str) -> dict[TopicPartition, list[int]]:
    """Parse a plan. Raises UsageError when it is not valid; `name` is the name of the file."""
    text = decode_text(content, name)
    user_files.check_json_nesting(text.encode(), name)
    try:
        file = msgspec.json.decode(text, type=_ReassignmentFile)
    except msgspec.DecodeError as error:
        why = str(error)
        typographic_char = user_files.find_typographic_char(text)
        if typographic_char and not isinstance(error, msgspec.ValidationError):
            why += f": there is {typographic_char}"
        raise InvalidInput(f"{name} is not a valid reassignment file", why, _EXAMPLE) from None
    wanted: dict[TopicPartition, list[int]] = {}
    for entry in file.partitions:
        tp = TopicPartition(entry.topic, entry.partition)
        if tp in wanted:
            what = f"{name} contains {tp} twice"
            raise InvalidInput(what, "each partition may appear only once", _EXAMPLE)
        wanted[tp] = entry.replicas
    return wanted


_EXAMPLE = '{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}'


def throttled_replicas(plan: Iterable[Move]) -> dict[str, tuple[str, str]]:
    """Return for each topic its `leader.` and `follower.replication.throttled.replicas` (KIP-73).

    The leader config has the previous replicas, which may lead and send. The follower config has
    the new replicas.
    """
    leaders: dict[str, list[str]] = {}
    followers: dict[str, list[str]] = {}
    for move in plan:
        leaders.setdefault(move.topic, []).extend(f"{move.partition}:{id}" for id in move.before)
        followers.setdefault(move.topic, []).extend(f"{move.partition}:{id}" for id in move.adding)
    return {name: (",".join(leaders[name]), ",".join(followers[name])) for name in leaders}


def _format_brokers(ids: Collection[int]) -> str:
    named = f" ({join_with_and(sorted(ids))})" if ids else ""
    return f"{pluralize(len(ids), 'broker')}{named}"
