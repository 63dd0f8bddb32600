"""The transaction coordinator gives epochs to producers, and decides and ends their transactions.

A transactional id belongs to a partition of `__transaction_state`. The leader of that partition
coordinates the id and stores its state there. Begin with `transaction.py`.

    transaction      the states of a transactional id, and the table of what changes them
    records          the records of `__transaction_state`
    shard            the transactional ids of one partition: requests, timeouts, expiry
    markers          ends decided transactions in the logs of their partitions
"""
