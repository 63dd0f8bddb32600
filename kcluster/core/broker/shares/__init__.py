"""This part of a broker gives records to the members of share groups (KIP-932).

A *share-partition* is one partition as one share group reads it. Its leader, which is that of the
data partition, locks each record for one member at a time. Begin with `partition.py`.

    fetching, acknowledging     serve ShareFetch and ShareAcknowledge
    responses                   what their responses have in common
    shares                      has the sessions and the share-partitions of this broker
    sessions                    the share session of one member
    partition                   one share-partition: locks, acknowledgements, and storing them
    selection                   chooses the records for a fetch from the log
    in_flight                   the states and delivery counts of records, as ranges
    dead_letters                writes to the dead-letter topic of a group (KIP-1191)
    dead_letter_batch           the records that such a topic gets
    status                      tells commands and the TUI which records are in flight
    state_topic                 reaches the share coordinator, and opens its shards

The members of a group are in `core/coordinators/groups/share/`. A broker imports all this with the
first share group.
"""
