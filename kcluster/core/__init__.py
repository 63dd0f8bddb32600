"""The servers are state machines, without a clock, socket, file or random source of their own.

Begin with `turn.py`: each state machine takes events and writes its output into a `Turn`.
`broker/` (`BrokerCore`) and `controller/` (`ControllerCore`) each run as a process. They use:

    log/, replication/         the log of one partition; its leader, its follower and their streams
    coordinators/              coordinators that keep their state in a topic, such as that of groups
    metadata/                  the metadata log, and the image of the cluster that results from it
    sasl/                      the mechanisms with which clients authenticate
    purgatory, state_watchers  requests that wait; connections that subscribe to a process's state
    portions                   spreads work over several turns
    cluster_clock              real time, and the jumps by which users have moved it forward
    traces                     the state changes that are reported as events
    group_event_texts          the traces about groups and their members, in words
    event_rate_limit           limits events about what happens often
    access_events              events about clients that cannot authenticate, or lack a permission
"""
