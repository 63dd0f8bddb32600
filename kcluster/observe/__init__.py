"""This package reports the state of a cluster, and explains what has happened in it.

remote/            the state and the events of any Kafka cluster, from Kafka's own requests
files/             reads and checks the files of a cluster
diagnosis/         what is wrong with a cluster, and the way back
timeline/          what broke, when and why, from events
snapshot           the state of all brokers and partitions as one value
build_status       makes a snapshot from what the processes report
watch              keeps a snapshot up to date with what the processes send
clients            which Kafka clients are connected to each broker
resource_shortages what a broker has run out of, in words
hanging            finds the open transactions that no coordinator will end
silence            decides whether a watched broker has stopped responding
held_back          open transactions that block read_committed consumers
held_back_texts    describes those transactions in words
metrics            a snapshot as Prometheus metrics
metrics_server     serves these metrics over HTTP
failover           kills brokers, and follows what that causes
recovery_deadline  decides how long to wait for a cluster that recovers
local_time         the times of events, for users
event_texts        the type and the sentence of the event for each trace of a server
event_traces       the traces of the supervisor; reads all events back as traces
old_events         the fields that earlier releases did not store in events
failover_steps     the steps of a failover after a kill
write_obstacles    decides whether a partition takes writes, and why not
topic_impact       the outages and losses of partitions, with their reasons
partition_losses   the losses of one partition in the ledger, with their causes
loss_lists         compares and sums up lists of losses
loss_texts         the words for the size and the cause of a loss
impact_texts       describes outages and losses in lines
kill_prediction    which partitions would take no writes after a kill
write_stalls       the partitions whose steady writes a fault has stopped
change_texts       says what a kill, a pause or a start has changed in leaders and ISRs
outage_texts       describes an outage in one sentence
partition_history  why a partition is as it is, from the journal of events
rebalances         why a group has rebalanced, from the same journal
redeliveries       which records of share groups came back or were archived, from the same journal
in_flight_records  the records that share groups have in flight, and who holds them
leaderships        when brokers began to lead a partition, and with which log
process_causes     what a process had to do with a change
"""
