"""A load writes and reads numbered records, and stores what happened to each of them.

load                the whole test, step by step: begin here
run                 runs a load from its first record to its report
plan                the settings of a load
topic               creates the topic, and reads the state of its partitions
topic_choice        keeps a load out of a topic that has a user's records
record_generator    keys and values that say which send they belong to
client_thread       the base class of the writer and reader threads
writer              the threads that write records
transaction_writer  the threads that write records in transactions
reader              the threads that read records
share_reader        the threads that read as members of a share group
share_group         sets up and deletes that group
send_outcomes       the outcome of every send, and the figures of all clients
consumed_records    the records that the readers received
share_deliveries    what the members of a share group have seen
latencies           a histogram of latencies
throughput_samples  throughput and latencies over time
service_gaps        the times in which writers or readers had no service
status_files        lets the TUI show the figures and the verdict
"""
