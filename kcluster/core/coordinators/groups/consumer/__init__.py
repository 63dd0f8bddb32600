"""In groups of the consumer protocol, the coordinator assigns the partitions (KIP-848).

Begin with `heartbeat.py`, which handles the only request that members send, and `group.py`.

    transitions                      how members join, move to their partitions, and leave
    group, member, records, group_update  the state of a group, and how decisions change it
    reconcile, assignors, patterns   assigning partitions, and moving them between members
    deadlines                        sessions and rebalance timeouts
    rebalance_tracing                traces that explain a rebalance
    classic_members, conversion      classic members; a group that changes its protocol
"""
