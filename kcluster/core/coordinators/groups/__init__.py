"""The group coordinator keeps the members, assignments and committed offsets of groups.

A group belongs to a partition of `__consumer_offsets`. The leader of that partition coordinates
the group and stores its state there. Begin with `shard.py`, which has the groups of one partition.

    shard, table                     the groups of one partition, and how they are found
    decision_queue                   spreads the work for large groups over several turns
    sessions, settings               sessions of members; settings
    group, joining, rebalance        groups of the classic protocol (KIP-62)
    subscribers                      which members subscribe to each topic
    offsets, commits, records        committed offsets; the records of groups and offsets
    rebalance_tracking, rebalance_tracing
                                     traces that explain a rebalance
    consumer/                        groups of the consumer protocol (KIP-848)
    streams/                         streams groups (KIP-1071), which build on `consumer/`
    share/                           share groups (KIP-932)
"""
