"""This package has the multi-step operations that commands and `Cluster` share.

An operation reports its progress to a callback, returns a result, and prints nothing. It raises a
UsageError when it misses its goal.

    abort_hanging       aborts all hanging transactions
    impact              examines what the faults of a run do to the topics of the cluster
    kill                kills processes, and measures each failover
    leader_ahead        kills a leader while its followers lack its newest records
    repair              ends all faults, and starts all processes
    restart             restarts one broker after another
    restore             restores a snapshot, and finds the running groups that it lacks
    reassign            chooses the moves of a reassignment from what a user has named
    reassignment_plan   plans which brokers get the replicas of partitions
    racks               keeps the replicas of a partition in different racks
    reassigner          starts, awaits and cancels reassignments, and sets their throttle
    remove_broker       removes a broker after moving its replicas
"""
