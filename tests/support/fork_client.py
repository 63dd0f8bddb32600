"""Has a server of `fork_server.py` run its program with the standard streams of this process.

python -IS fork_client.py SOCKET WORD...

It runs for each command of a shell script, so it imports as little as possible: `socket` alone
would double its processor time.
"""

import _socket
import marshal
import os
import sys

connection = _socket.socket(_socket.AF_UNIX)
connection.connect(sys.argv[1])
message = marshal.dumps((sys.argv[2:], dict(os.environ), os.getcwd()))  # noqa: PTH109
streams = b"".join(stream.to_bytes(4, sys.byteorder) for stream in (0, 1, 2))
size = len(message).to_bytes(4)
connection.sendmsg([size], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
connection.sendall(message)
connection.recv(16, _socket.MSG_WAITALL)  # the pid
os.closerange(0, 3)  # Readers see the end of a stream as soon as the program closes it.
os._exit(int(connection.recv(16) or 1))
