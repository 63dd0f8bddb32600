"""The state of a running cluster, and what has happened in it.

snapshot         the state of all brokers and partitions as one value
build_status     makes a snapshot from what the processes report
watch            the same, kept up to date by what the processes send
clients          which Kafka clients are connected to each broker
problems         what is wrong with a cluster, in words
shortages        what a broker has run out of, in words
held_back        transactions for whose end consumers wait; `held_back_texts` says it in words
metrics          a snapshot as Prometheus metrics
failover         kill brokers, and follow what that causes
local_time       the times of events, for users
event_traces     events as structs with typed fields
timeline         the steps of a failover, from events
outages          what each fault did, from events; `outage_texts` says it in a sentence
causes           why a partition is as it is, from the journal of events
rebalances       why a group has rebalanced, from the same journal
redeliveries     which records of share groups came back or were archived, from the same journal
shares           the records that share groups have in flight, and who holds them
leaderships      when brokers began to lead a partition, and with which log
process_history  the last events of each process
"""
