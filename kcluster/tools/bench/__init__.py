"""This package measures how fast a cluster accepts and returns records, for `kcluster bench`.

compare       measures one cluster, or two in turns: begin here
workloads     compares two clusters with several workloads
warm_up       warms clusters up, and decides whether a result was steady
produce       sends record batches that were built in advance
fetch         reads one partition with one connection
topic         creates and deletes the topic
connection    opens the sockets of the measured requests
server_cpu    reads the processor time of brokers on this machine
"""
