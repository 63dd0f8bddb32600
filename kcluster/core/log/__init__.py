"""This package keeps the log of one partition, in files of Kafka's format.

Begin with `partition_log.py`, which appends, and `log_state.py`, which has the offsets. The other
files:

    segments, segment                   the segments of a log, and the batches in one of them
    segment_indexes, index              the indexes of a segment, and their file formats
    leader_epochs                       the start of each epoch
    producers, producer_snapshots       the last batches of each producer, and their state on disk;
                                        `producer_replay` computes it from both
    unfinished_transactions             which transactions are open
    transaction_index                   which transactions were aborted
    validation, follower_validation, scan   checks of batches: produced, replicated, on disk
    fsyncs                              what is durable, and the syncs that are under way
    reading, timestamps                 read batches by offset; find records by timestamp
    truncation, retention               remove the last batches; delete the first segments
    write_times                         when records were written, by the cluster's clock
    compaction/                         keep the last record of each key
    recovery/                           open a log after a restart, and repair it
    manifest                            what the other files have to contain
    damage                              marks of damaged logs
    checkpoints, partition_metadata     Kafka's small files beside the segments
"""
