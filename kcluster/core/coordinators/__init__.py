"""The coordinators of a broker keep their state in a topic.

An id, such as that of a group, belongs to a partition of the topic. The leader of this partition
coordinates it. Begin with `shard.py`.

    id_partitioning  which partition an id belongs to
    shard            one partition for as long as this broker leads it: loads the state, lets
                     requests wait, appends decisions, and responds when they are committed
    loading          reads the log of a shard in parts
    groups/          the groups and committed offsets of a partition of `__consumer_offsets`
    transactions/    the transactional ids of a partition of `__transaction_state`
    share_state      the states of share-partitions in a partition of `__share_group_state`

`core/broker/coordinator_topic.py` opens and closes shards when the broker's role changes.
"""
