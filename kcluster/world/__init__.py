"""In real processes, the state machines run on this package's event loop, disk, ZeroMQ and TCP.

turn_driver              passes events to a state machine: begin here
world                    carries out its turns, with the modules below
epoll_loop               the event loop
slow_work                does work in a thread that would hold up the loop
heartbeat_thread         keeps the session of a broker alive while its loop waits
stall_causes             leaves an event that says why the loop has stalled
disk                     the files. synced_sizes knows what a power failure would lose
durable_files            replaces small files and creates directories, with their syncs
bus                      the ZeroMQ sockets between the processes of a cluster
bus_admission            refuses connections to them when the descriptors run out
tcp/                     the TCP connections of Kafka clients
trace_log                writes traces to the log file, whose size rotating_file limits
faults                   hands the faults that users set to link_faults, bus_faults and disk_faults
faulty_disk              a disk that can fail: with disk_faults for users, and failpoints for tests,
                         which failpoints_file passes to a process
platform, process_table  what only Linux offers for this process and its files, and for other
                         processes, each with a fallback for other systems
psutil_queries           all calls of psutil, whose failures make a figure unknown
descriptors, resource_shortages
                         file descriptors, and resources that are nearly used up
threaded_server          the base of the HTTP servers for metrics and for the results of `test-app`
host_header              checks the header `Host` of HTTP requests
http_body                reads their bodies, also in chunks
"""
