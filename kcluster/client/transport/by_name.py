"""Opens the transport to a local cluster that is given by its name.

`connect.py` imports this module only for such a cluster, because ZeroMQ and the messages of the bus
take long to import. A server that may connect long after its start imports this module itself.
"""

from __future__ import annotations

from collections.abc import Callable

from kcluster.client.runners.driver import Transport
from kcluster.client.transport.zmq import BusTransport
from kcluster.errors import NotRunning
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect


def connect_by_name(cluster: str) -> Transport:
    """Open a transport to the brokers of a local cluster that this user started."""
    control = connect(cluster, notices_exit=True)
    try:
        return connect_over_bus(control, control.close)
    except BaseException:
        control.close()
        raise


def connect_over_bus(
    control: ControlClient, on_close: Callable[[], None] = lambda: None
) -> Transport:
    """Open a ZeroMQ transport to the brokers of this supervisor. Raises UsageError when none is
    running."""
    transport = BusTransport(
        control.process_states, on_close, is_ours=not control.describe().like_kafka
    )
    if not transport.brokers():
        transport.close()
        raise NotRunning(
            f"no broker of cluster {control.name} is running",
            "all its brokers are stopped or were killed",
            f"kcluster start-broker --all -c {control.name}",
        )
    return transport
