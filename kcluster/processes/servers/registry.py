"""The process of the schema registry, from start to exit. `registry_process.py` has the
supervisor's side.

The zygote imports this module. The registry's own code is imported after the fork, so that the
start of the brokers does not wait for it.
"""

from __future__ import annotations

import logging
import os
import socket
import threading
from pathlib import Path
from typing import Final

from kcluster.processes.servers.server import ServerArguments, server_main
from kcluster.world import platform

LISTENERS_MAX: Final = 253
"""Linux passes at most this many descriptors in one message (SCM_MAX_FD in unix(7))."""

EXIT_ORPHANED: Final = 1


def run(arguments: ServerArguments) -> int:
    platform.name_process("kc-registry")
    supervisor = socket.socket(socket.AF_UNIX)
    supervisor.connect(arguments.endpoint)

    from kcluster.client.transport import by_name  # noqa: PLC0415, F401 - not at the first request
    from kcluster.client.transport.connect import ConnectionTarget  # noqa: PLC0415 - see above
    from kcluster.registry.server import serve  # noqa: PLC0415
    from kcluster.supervisor_client.cluster_file import read_cluster  # noqa: PLC0415
    from kcluster.wire.security import Security  # noqa: PLC0415

    directory = Path(arguments.data_dir).parent
    cluster = read_cluster(directory)
    assert cluster is not None
    allowed = cluster.options.get("schema.registry.allowed.hosts", "")
    gate = None
    if cluster.security != Security():
        from kcluster.registry.access import RegistryAccessControl  # noqa: PLC0415 - it imports ssl

        gate = RegistryAccessControl(directory, cluster)

    _, descriptors, _, _ = socket.recv_fds(supervisor, 1, LISTENERS_MAX)
    threading.Thread(target=_exit_with_supervisor, args=(supervisor,), daemon=True).start()

    def report_ready() -> None:
        logging.getLogger("kcluster.registry").info("serves %s", cluster.registry_url)
        supervisor.sendall(b".")

    serve(
        [socket.socket(fileno=fd) for fd in descriptors],
        # As the cluster's owner, over ZeroMQ, to which no authentication, ACL or quota applies.
        lambda: ConnectionTarget(cluster=cluster.name),
        tls=gate.tls if gate is not None else None,
        authenticate=gate.check_request if gate is not None else None,
        names=[*cluster.hosts, cluster.advertise, *allowed.split(",")],
        on_ready=report_ready,
    )


def _exit_with_supervisor(supervisor: socket.socket) -> None:
    """Exit when the supervisor has exited, also on systems where the kernel does not enforce
    that."""
    try:
        supervisor.recv(1)
    finally:
        os._exit(EXIT_ORPHANED)


if __name__ == "__main__":
    server_main(run)
