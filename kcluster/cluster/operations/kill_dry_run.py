"""Says what a kill would do to the partitions and groups of a cluster, and kills nothing."""

from __future__ import annotations

import random
from collections.abc import Collection

import msgspec

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.basics.process_ids import COORDINATOR, process_id_for_json
from kcluster.cluster.operations.impact import topic_settings
from kcluster.cluster.operations.kill import KillPlan
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.process_selector import ALIVE
from kcluster.cluster.thread_connections import PerThreadConnections
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import KclusterError, NotFound
from kcluster.observe.kill_prediction import predict_kill
from kcluster.observe.snapshot import ReplicaStatus
from kcluster.observe.timeline.partitions import STATES, OutageState
from kcluster.observe.topic_impact import explain_conditions, is_users_topic
from kcluster.supervisor_client.process_commands import require_only_brokers_to_wipe


class PredictedOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A partition that would take no writes with acks=all, as in `ReportedOutage`."""

    topic: str
    partition: int
    state: OutageState
    reason: str
    prevention: str


class KillForecast(msgspec.Struct, frozen=True, kw_only=True):
    """The field names are keys of JSON output."""

    ids: list[int]
    """The processes that would be killed, with the ids that are shown to users."""
    wipes: bool
    """Whether their directories would be emptied."""
    outages: list[PredictedOutage]
    groups: list[str] | None
    """The groups that could not commit; None if the groups cannot be listed."""
    possible_losses: list[str]
    """The partitions that could lose acknowledged records."""


def forecast_kill(
    connections: ProcessConnections, plan: KillPlan, first_id: int
) -> tuple[list[int], KillForecast]:
    """Return the processes that the first kill of the plan would hit, and what would follow. Raises
    UsageError if the plan selects no process, or the metadata cannot be read."""
    ids = plan.selector.resolve(connections, ALIVE, random.Random(plan.seed))
    if plan.wipes:
        require_only_brokers_to_wipe(ids)
    image = connections.metadata_image()
    snapshot = connections.snapshot()
    if unknown := set(ids) - {COORDINATOR, *(broker.id for broker in snapshot.brokers)}:
        raise NotFound(f"there is no broker {min(unknown)}", "", "kcluster status")
    setting_of = topic_settings(connections.control.describe().options, image)
    prediction = predict_kill(snapshot, ids)
    outages = []
    for partition, condition in prediction.outages:
        reason, prevention = explain_conditions(partition, [condition], snapshot, setting_of)
        outage = PredictedOutage(
            topic=partition.topic,
            partition=partition.partition,
            state=STATES[condition.obstacle],
            reason=reason,
            prevention=prevention,
        )
        outages.append(outage)
    at_risk = [
        partition
        for partition in snapshot.partitions
        if plan.loses_files and partition.isr and set(ids).issuperset(partition.isr + partition.elr)
        if _may_have_records(partition.leader_replica)
        if plan.wipes or int(setting_of(partition.topic, "flush.messages")) != 1
    ]
    lossy = {partition.tp for partition in at_risk + prediction.unclean}
    if plan.pauses_followers:  # The leader acknowledges writes with acks=1 that no follower gets.
        led = (partition for partition in snapshot.partitions if partition.leader in ids)
        lossy |= {it.tp for it in led if len(it.isr) > 1 and is_users_topic(it.topic)}
    stopped = {partition.tp for partition, _ in prediction.outages}
    forecast = KillForecast(
        ids=[process_id_for_json(id, first_id) for id in ids],
        wipes=plan.wipes,
        outages=outages,
        groups=_groups_that_depend_on(stopped, connections, image),
        possible_losses=[
            str(tp) for tp in sorted(lossy, key=lambda tp: (not is_users_topic(tp.topic), tp))
        ],
    )
    return ids, forecast


def _may_have_records(replica: ReplicaStatus) -> bool:
    """A broker that is paused does not report its log."""
    return replica.log_end is None or replica.log_end != replica.log_start


def _groups_that_depend_on(
    stopped: Collection[TopicPartition], connections: ProcessConnections, image: ClusterImage
) -> list[str] | None:
    if not any(tp.topic == OFFSETS_TOPIC for tp in stopped):
        return []
    try:
        with PerThreadConnections(connections.connect) as clients:
            groups = [listing.group for listing in clients.admin.groups()]
    except KclusterError:
        return None
    topic = image.topics[OFFSETS_TOPIC]
    places = {id: partition_of(id, len(topic.partitions), topic.group_placement) for id in groups}
    return sorted(id for id in groups if TopicPartition(OFFSETS_TOPIC, places[id]) in stopped)
