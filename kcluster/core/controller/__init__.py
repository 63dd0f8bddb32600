"""The controller registers brokers, elects leaders, and decides all changes of the metadata.

Begin with `controller.py`: `ControllerCore` receives all events and passes them to the others.

    brokers                             registration, heartbeats, fencing, controlled shutdown
    partitions, election                which partitions a change affects; ISR and leader of one
    partition_traces                    the traces that report a change of a partition
    log_comparison                      finds the logs that are behind after a restart
    unclean_recovery                    chooses a leader when all replicas have lost data
    topics, placement, reassignment     new topics, and which brokers hold their partitions
    configs, apis/                      settings, and one file for each API
    decision, outbox                    records of a decision; responses when these are committed
"""
