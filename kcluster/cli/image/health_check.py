"""The health check of the container image. It asks the entry point, which looks at the cluster.

Docker starts this program every few seconds, so it imports almost nothing, and nothing of kcluster.
The image has a copy of this file, which it runs as a script.
"""

import socket
import sys

STARTED = "/tmp/kcluster-started"
"""The entry point listens on this socket once `up` has finished. It responds to each connection
with a line that has the exit code of the check, and then with the reason."""

RESPONSE_BYTES_MAX = 4096
"""Docker keeps no more than this of a check's output."""


def check_health(path: str = STARTED) -> int:
    """Print the health of the cluster, and return the exit code for Docker."""
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.connect(path)
        except FileNotFoundError, ConnectionRefusedError:
            print("the cluster has not started")  # noqa: T201 - for Docker
            return 1
        response = connection.recv(RESPONSE_BYTES_MAX, socket.MSG_WAITALL)
    code, _, reason = response.decode(errors="replace").partition("\n")
    reason = reason or "the entry point has not responded; the log says why"
    print(reason)  # noqa: T201 - for Docker
    return 0 if code == "0" else 1


if __name__ == "__main__":
    sys.exit(check_health())
