"""The event loop, disk, ZeroMQ and TCP that the state machines run on in real processes.

turn_driver     passes events to a state machine: begin here
world           carries out its turns, with the modules below
disk            the files. faulty_disk can also fail: with disk_faults for users, and failpoints for
                tests, which failpoints_file passes to a process. synced_sizes knows what a power
                failure would lose
bus             the ZeroMQ sockets between the processes of a cluster
kafka_server    the TCP connections of Kafka clients. It uses acceptor, tcp_connection (requests and
                replies), socket_stream (bytes), arenas (memory), rounds and muting (which
                connection is read when), and meter
trace_log       writes traces to the log file
platform, process_table
                what only Linux offers for this process and its files, and for other processes,
                each with a fallback for other systems
signals         the signals that ask a process to end
descriptors, shortages
                file descriptors, and resources that are nearly used up
"""
