"""Chooses the moves of a reassignment from the partitions and brokers that a user has named."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.cluster.operations import reassignment_plan
from kcluster.cluster.operations.racks import Racks
from kcluster.cluster.operations.reassigner import Reassigner
from kcluster.cluster.operations.reassignment_plan import Assignments, Move
from kcluster.cluster.process_lookup import PartitionName
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import InvalidInput, NotFound


def choose_moves(
    reassigner: Reassigner,
    names: Sequence[PartitionName],
    to: Sequence[int],
    from_brokers: Sequence[int],
    replicas: int | None,
    *,
    assignment: Assignments | None,
) -> list[Move]:
    """Return the moves for the topics and partitions with these names, or for all.

    The partitions get the replicas of `assignment`, or else the replicas that `to`, `from_brokers`
    and `replicas` ask for. Without any of these arguments, the replicas are balanced. Raises
    NotFound for a name or an id that the cluster does not have, and TooFewBrokers."""
    image = reassigner.metadata_image()
    sizes = reassigner.partition_sizes()
    cluster = reassigner.cluster
    current = reassignment_plan.assignments(image)
    partitions = resolve_partition_names(names, image, cluster)
    racks = Racks.from_image(image)
    if assignment is not None:
        resolve_partition_names(list(assignment), image, cluster)
        given = {tp: assignment[tp] for tp in partitions if tp in assignment}
        return reassignment_plan.diff_assignments(current, given, sizes)
    if not (to or from_brokers or replicas):
        chosen = {tp: current[tp] for tp in partitions}
        targets = reassignment_plan.balance(chosen, usable_brokers(image), sizes, racks)
    else:
        check_brokers([*to, *from_brokers], image.brokers, cluster)
        if from_brokers:
            partitions = [tp for tp in partitions if set(from_brokers) & set(current[tp])]
        brokers = {id for id in to or usable_brokers(image) if id not in from_brokers}
        targets = reassignment_plan.assign_to_brokers(current, partitions, brokers, replicas, racks)
    reassigner.report_shared_racks(targets, racks)
    return reassignment_plan.diff_assignments(current, targets, sizes)


def usable_brokers(image: ClusterImage) -> list[int]:
    """Return the ids of the brokers that can take new replicas."""
    return [broker.id for broker in image.alive_brokers() if not broker.is_shutting_down]


def resolve_partition_names(
    names: Sequence[PartitionName], image: ClusterImage, cluster: str
) -> list[TopicPartition]:
    """Return the partitions that these names stand for; without names, all.

    The name of a topic stands for all its partitions. Raises NotFound."""
    partitions: list[TopicPartition] = []
    for name in names or sorted(image.topics):
        text = name if isinstance(name, str) else str(TopicPartition(*name))
        tp = parse_partition_name(text)
        if name in image.topics:
            partitions += [TopicPartition(text, i) for i in sorted(image.topics[text].partitions)]
        elif tp and image.partition(tp):
            partitions.append(tp)
        else:
            why = f"topics of cluster {cluster}: {', '.join(sorted(image.topics)[:10]) or 'none'}"
            hint = f"kcluster topic ls -c {cluster}"
            raise NotFound(f"there is no topic or partition {text}", why, hint)
    return list(dict.fromkeys(partitions))


def check_assignment(assignment: Assignments, image: ClusterImage, cluster: str) -> None:
    """Raise NotFound or InvalidInput for replicas that the controller would refuse."""
    for tp, ids in assignment.items():
        check_brokers(ids, image.brokers, cluster)
        if not ids or len(set(ids)) < len(ids):
            why = "a partition needs at least one replica, and a broker holds at most one of them"
            raise InvalidInput(f"{TopicPartition(*tp)} cannot have the replicas {ids}", why)


def check_brokers(ids: Iterable[int], brokers: Collection[int], cluster: str) -> None:
    """Raise NotFound unless each of `ids` is one of the cluster's `brokers`."""
    for id in ids:
        if id not in brokers:
            why = f"its brokers are {', '.join(map(str, sorted(brokers)))}"
            hint = f"kcluster status -c {cluster}"
            raise NotFound(f"no broker {id} in cluster {cluster}", why, hint)
