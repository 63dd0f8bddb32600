"""This package decides on which ports and unix sockets the processes of a cluster listen.

broker_ports      the ids, ports and racks of the brokers
port_rotation     the blocks of ports that temporary clusters take in turn
registry_port     the port and the listening sockets of the schema registry
ports             checks whether ports are free, and reserves them
listeners         computes the sockets of a broker from the listeners of its cluster
socket_directory  the directory with the unix sockets of the supervisor and its servers
"""
