"""This package observes a simulation, and reports what it sees to `kcluster.guarantee_checks`.

cluster_observer        reads the state machines after every turn: begin here
turn_checks             checks the events that a process receives in a turn, and its responses
share_observer          passes on the requests and states of share groups
dead_letters            checks that archived records reach the dead-letter topic
fetch_sessions          checks that fetch sessions miss no change
exactly_once            checks programs that process records exactly once
final_checks            the checks after the last fault
loss_reports            checks what brokers say about kept and lost records, where a loss is allowed
ledger_observer         compares the ledger's losses with the responses and the leaders' logs
leader_logs             reads which records each leader writes, deletes and compacts
log_peek                reads batches of a log without changing its state
rare_states             counts rare states, to see whether the seeds reach them
"""
