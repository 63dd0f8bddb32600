"""The processor time of the brokers of a cluster, if they run on this machine.

A broker's process is the one that listens on the broker's port, so this works for any Kafka
cluster.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable

from kcluster.tools.bench.connection import CONNECT_S, Address
from kcluster.world import process_table, psutil_queries


def find_broker_pids(brokers: Iterable[Address]) -> dict[Address, int]:
    """Return the pid of each broker.

    Brokers that run on another machine, or belong to another user, are left out.
    """
    pids = psutil_queries.listening_pids() or {}
    local = [address for address in brokers if address[1] in pids and _is_local_address(address)]
    return {(host, port): pids[port] for host, port in local}


def _is_local_address(address: Address) -> bool:
    """Whether the address belongs to this machine.

    Both ends of a connection to such an address have the same host.
    """
    try:
        with socket.create_connection(address, CONNECT_S) as connection:
            return bool(connection.getsockname()[0] == connection.getpeername()[0])
    except OSError:
        return False


def read_cpu_ms(pids: dict[Address, int]) -> dict[Address, int]:
    """The processor time that each broker has used so far."""
    return {address: process_table.cpu_ms(pid) for address, pid in pids.items()}
