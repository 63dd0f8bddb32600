"""This package serves the TCP connections of Kafka clients.

kafka_server                all connections of a broker, and the limits that they share: begin here
acceptor                    the listening sockets
accept                      accepts one connection, also for the HTTP servers
connection                  cuts the bytes of one client into requests, and sends the responses
socket_stream               the bytes of a socket
tls_stream, tls_handshakes  the bytes of a connection with TLS, and how it begins
faulty_stream               a stream on which requests and responses are lost or late
receive_arenas              the memory that sockets receive into
large_reads, muting         which connection is read when
request_timing              measures how long requests take
"""
