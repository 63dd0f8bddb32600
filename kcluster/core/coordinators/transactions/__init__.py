"""The transaction coordinator gives epochs to producers, and decides and ends their transactions.

A transactional id belongs to a partition of `__transaction_state`. The leader of that partition
coordinates the id and stores its state there. Begin with `transaction.py`.

    transaction      the states of a transactional id, and the table of what changes them
    records          the records of `__transaction_state`
    shard            the transactional ids of one partition: requests, timeouts, expiry
    markers          ends decided transactions in the logs of their partitions

A transaction takes these steps:

1. `TransactionShard.init_producer_id` gives a producer its id and epoch. The producer adds each
   partition to its transaction before it writes there.
2. At the first batch in a partition, `verify` in `core/broker/transaction_verification.py` asks the
   transaction coordinator whether the partition belongs to the transaction. With version 2 of the
   protocol, that request also adds it.
3. The producer may add the offsets of a consumer group, which stay pending: `commit_in_transaction`
   in `core/coordinators/groups/commits.py`.
4. It commits or aborts. `transaction.next_state` says what each request does in each state.
5. When the decision is committed, the producer gets its response, and `MarkerSender.write` asks all
   leaders to write a marker. In `__consumer_offsets`, a commit marker makes the pending offsets
   those of the group.
6. When all partitions have their marker, the transaction is complete.

A new transaction coordinator reads `__transaction_state`. It stores each decision that is not
complete again, and repeats step 5.
"""
