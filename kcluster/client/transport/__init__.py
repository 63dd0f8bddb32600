"""This package carries the requests of a client to the brokers, and their responses back.

connect        chooses the transport for an address or the name of a cluster: begin here
by_name        finds a local cluster, and opens the transport to it
tcp            the transport to any Kafka cluster
secure_tcp     adds TLS and authentication to it
zmq            the transport to a local cluster over ZeroMQ
host_resolver  resolves host names in threads
tls_probe      finds out whether a port uses TLS
wakeup         ends the wait for sockets from another thread
"""
