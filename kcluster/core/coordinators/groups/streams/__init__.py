"""In streams groups, the coordinator assigns the tasks of a Kafka Streams application (KIP-1071).

A streams group is a consumer group whose members have tasks in place of partitions. Epochs,
reconciliation, deadlines, static members, commits and traces are those of `consumer/`. This package
is imported for the first streams group. Begin with `heartbeat.py`.

    heartbeat   the only request that members send
    group       tasks and their roles; what differs from a consumer group
    records     the records of a streams group
    topology    the tasks and the internal topics that follow from a topology
    assignor    which member gets which task
"""
