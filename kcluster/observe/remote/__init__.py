"""This package follows any Kafka cluster with Kafka's own requests, and never writes to it.

watch          `ExternalWatch` connects, and returns snapshots and events: begin here
poller         decides which query runs when, and at which broker
query          how a query sends its requests, and how it fails
topology       the queries about brokers, topics, leaders and ISRs
offsets        the queries about offsets, lag, rates and open transactions
admin_queries  the queries about sizes, settings, the controller, reassignments and ELRs
groups         the query about consumer groups, whose responses become events
state          what the responses have said so far
build_status   makes a `ClusterSnapshot` of that state
"""
