"""The command for `--feed`: sends one record to the service of `service.py`, as a line with its
key and a line with its value. It runs for each record, so it imports little."""

import os
import socket
import sys

if __name__ == "__main__":
    with socket.create_connection(("127.0.0.1", int(os.environ["PORT"]))) as connection:
        connection.sendall(b"%s\n%s\n" % (os.environb[b"KCLUSTER_KEY"], sys.stdin.buffer.read()))
        sys.exit(connection.recv(2) != b"ok")
