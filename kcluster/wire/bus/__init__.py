"""This package declares the messages that kcluster's own processes exchange.

servers                 between servers: registration, replication, metadata. Begin here
share_commands          from brokers to the share coordinator
monitoring              requests for the state of a server
snapshot_messages       before a snapshot of the cluster is saved
clock_moves             when the clock of the cluster is moved forward
log_cleanup             delete old segments and compact logs at once
control, events         between the supervisor and its clients
faults, request_fault   the faults that users can set
"""
