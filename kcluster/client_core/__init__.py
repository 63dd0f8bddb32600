"""The state machines of the Python client. They have no clock and no socket: the caller passes the
time, sends their requests and gives them the responses.

    exchange        requests without a response yet, and the leader of each partition: begin here
    negotiation     the version of each request; `needed_versions` finds the lowest possible one
    sign_in         the SASL requests with which a connection begins; `mechanisms` has what
                    they carry, and `credentials` what the client proves with it
    old_names       the released names of arguments that have a new name
    waits           what a client waits for; `explanation` says it to the user

    producer        batches, sequence numbers, retries. `destinations` has the partitions and
                    chooses those of records without a key, `partitioner` the others,
                    `deliveries` has the results, and `unacknowledged` serves acks=0
    producer_transactions
                    begins, commits and aborts the transactions of a producer. `producer_id` has the
                    ids of producers without transactions
    consumer        fetches of assigned partitions. `assigned_partition` has their positions,
                    `fetch_buffer` the records that were not returned yet, `places` what users see.
                    `topic_pattern` finds the topics that match a pattern
    batch_reader    operations that read record batches. It shares `fetch_requests` and
                    `list_offsets` with the consumer
    group_consumer  a consumer whose partitions are assigned by its group; `offsets` commits
    membership      joining a group and staying in it, with the classic protocol, in which
                    `group_leader` and `assignors` assign the partitions;
                    `consumer_membership` does it with the protocol of KIP-848.
                    `member` has the base class of both. They find the coordinator with
                    `coordination`, as transactions do
    share_consumer  a member of a share group. `share_membership` sends its heartbeats,
                    `share_session` its requests to one leader, and `share_records` finds the
                    acquired records in a response
    admin           runs the operations of `operations`, `group_operations`,
                    `transaction_operations`, `replica_operations` and `security_operations`;
                    `transaction_operations`, `replica_operations` and `throttle_operations`;
                    see also `results`. `share_operations` has the
                    requests that only share groups need, and `group_types` those that describe
                    each type of group. `side_by_side` runs several operations at once
    shared_requests an admin core that joins the requests of many partitions (`partition_apis`)

`kcluster.client` runs them over real connections, `kcluster.sim` in simulated clusters.
"""
