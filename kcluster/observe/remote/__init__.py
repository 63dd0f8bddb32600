"""The state and the events of any Kafka cluster, from Kafka's own requests. Nothing here writes.

watch       `ExternalWatch`: connects, and returns snapshots and events
rounds      decides which query runs when, and at which broker
asking      what a query is, and how it fails
layout      the queries about brokers, topics, leaders and ISRs
offsets     the queries about offsets, lag, rates and open transactions
details     the queries about sizes, settings, the controller, reassignments and ELRs
groups      the query about consumer groups, whose responses become events
known       what the responses have said so far
composing   makes a `ClusterSnapshot` of that
"""
