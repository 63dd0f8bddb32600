"""Has a server of `fork_server.py` run its program, and stands in for that program: it passes on
its standard streams and the signals that ask for an exit, and exits as the program did.

python -IS fork_client.py SOCKET WORD...

It runs for each command of a shell script, so it imports only modules that are written in C:
`socket` alone would double its processor time.
"""

import _signal
import _socket
import marshal
import posix
import sys

connection = _socket.socket(_socket.AF_UNIX)
connection.connect(sys.argv[1])
message = marshal.dumps((sys.argv[2:], posix.environ, posix.getcwd()))
streams = b"".join(stream.to_bytes(4, sys.byteorder) for stream in (0, 1, 2))
size = len(message).to_bytes(4)
connection.sendmsg([size], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
connection.sendall(message)
pid = int(connection.recv(16, _socket.MSG_WAITALL))
forwarded = _signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP
for number in forwarded:
    _signal.signal(number, lambda received, _: posix.kill(pid, received))
posix.closerange(0, 3)  # Readers see the end of a stream as soon as the program closes it.
code = int(connection.recv(16) or 1)
if code < 0:
    for number in forwarded:
        _signal.signal(number, _signal.SIG_DFL)
    posix.kill(posix.getpid(), -code)
posix._exit(code)
