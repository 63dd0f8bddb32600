"""A request of each kind that the controller carries out. The topics `t` and `late` exist."""

from __future__ import annotations

from kcluster.wire.codec.message import Message
from kcluster.wire.messages import alter_client_quotas_request as acq
from kcluster.wire.messages import alter_configs as ac
from kcluster.wire.messages import alter_partition_reassignments as apr
from kcluster.wire.messages import create_partitions as cp
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_topics as dt
from kcluster.wire.messages import elect_leaders as el
from kcluster.wire.messages import incremental_alter_configs as iac
from kcluster.wire.messages import update_features as uf

CREATION = ct.CreateTopicsRequest(
    topics=[ct.CreatableTopic(name="new", num_partitions=1, replication_factor=1)]
)
DELETION = dt.DeleteTopicsRequest(topics=[dt.DeleteTopicState(name="t")])
ADDED = iac.AlterableConfig(name="cleanup.policy", config_operation=2, value="compact")
CHANGES: list[tuple[Message, int]] = [
    (CREATION, 7),
    (DELETION, 6),
    (
        cp.CreatePartitionsRequest(
            topics=[cp.CreatePartitionsTopic(name="t", count=2, assignments=None)]
        ),
        3,
    ),
    (
        ac.AlterConfigsRequest(
            resources=[
                ac.AlterConfigsResource(
                    resource_type=2,
                    resource_name="t",
                    configs=[ac.AlterableConfig(name="retention.ms", value="1")],
                )
            ]
        ),
        2,
    ),
    (
        iac.IncrementalAlterConfigsRequest(
            resources=[
                iac.AlterConfigsResource(resource_type=2, resource_name="t", configs=[ADDED])
            ]
        ),
        1,
    ),
    (
        apr.AlterPartitionReassignmentsRequest(
            topics=[
                apr.ReassignableTopic(
                    name="t",
                    partitions=[apr.ReassignablePartition(partition_index=0, replicas=[3, 2])],
                )
            ]
        ),
        1,
    ),
    (
        el.ElectLeadersRequest(topic_partitions=[el.TopicPartitions(topic="late", partitions=[0])]),
        2,
    ),
    (
        acq.AlterClientQuotasRequest(
            entries=[
                acq.EntryData(
                    entity=[acq.EntityData(entity_type="user", entity_name="u")],
                    ops=[acq.OpData(key="producer_byte_rate", value=1000.0)],
                )
            ]
        ),
        1,
    ),
    (
        uf.UpdateFeaturesRequest(
            feature_updates=[
                uf.FeatureUpdateKey(
                    feature="transaction.version", max_version_level=1, upgrade_type=2
                )
            ]
        ),
        2,
    ),
]
