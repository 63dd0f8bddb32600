"""The cluster's metadata describes its brokers, topics, partitions, configs, quotas and ACLs.

Begin with `records.py`, the changes that are stored, and `image.py`, which replays them.

    metadata_log       the controller's log: commits records, writes snapshots, loads both
    segments           the files of the log, and how it recognizes damage
    snapshot           the file format of a snapshot
    offset_files       the files that say how far the log has to reach
    restore            lets the metadata continue after `kcluster snapshot restore`
    response_cache     the controller's responses to requests that brokers may repeat
    features, quotas   the supported features; which quota applies to a client
    acls               keeps the ACLs, and decides what they allow
    credentials        what is kept of a user's password
    topic_names        Kafka's rules for topic names
"""
