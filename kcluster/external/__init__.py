"""The state and the events of any Kafka cluster, from Kafka's own requests. Nothing here writes.

watch       `ExternalWatch`: connects, and returns snapshots and events
rounds      decides which question is asked when, and of which broker
asking      what a question is, and how it fails
layout      the questions about brokers, topics, leaders and ISRs
offsets     the questions about offsets, lag, rates and open transactions
details     the questions about sizes, settings, the controller, reassignments and ELRs
groups      the question about consumer groups, whose answers become events
known       what the answers have said so far
composing   makes a `ClusterSnapshot` of that
"""
