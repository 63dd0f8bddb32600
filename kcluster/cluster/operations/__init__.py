"""Operations of several steps on a running cluster, which commands and `Cluster` share.

An operation reports its progress to a callback, returns a result, and prints nothing. It raises a
UsageError when it misses its goal.

    restart         restarts one broker after another
    reassign        chooses the moves of a reassignment
    remove_broker   removes a broker after moving its replicas
"""
