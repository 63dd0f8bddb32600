"""Chooses the broker addresses in responses, depending on how the client connected.

    the client connected to       the response has
    a listener with a name        that name (`up --advertise`, `up --listen ADDRESS:PORT=NAME`)
    a loopback address            127.0.0.1, also when the client used ::1
    any other address             the same address, because it evidently works for this client
    ZeroMQ                        the address that the broker has registered

Apache Kafka returns the same address to every client of a listener (`advertised.listeners`). This
is why most connections from containers and other machines fail: for them, `localhost` is another
machine.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.metadata.image import BrokerImage
    from kcluster.core.turn import RequestOrigin


IPV4_LOOPBACK: Final = "127.0.0.1"
IPV6_LOOPBACK: Final = "::1"


def address_for(origin: RequestOrigin, broker: BrokerImage) -> tuple[str, int]:
    """The host and port at which the client at `origin` can reach `broker`."""
    listener = origin.listener
    if listener.advertise:
        host = listener.advertise
    elif origin.local == IPV6_LOOPBACK and listener.has_ipv4_loopback:
        # A client may use both loopback addresses in turn, and must get the same response each
        # time: librdkafka closes its connections to a broker whose address has changed.
        host = IPV4_LOOPBACK
    else:
        host = origin.local or broker.host
    return host, broker.port + listener.port_offset


def build_endpoints[Endpoint](
    origin: RequestOrigin, brokers: Iterable[BrokerImage], endpoint_class: Callable[..., Endpoint]
) -> list[Endpoint]:
    """Return the id, host, port and rack of each broker, as elements of a response.
    `endpoint_class` is the element's class: Metadata, Produce and Fetch have classes of their own
    with the same fields."""
    elements = []
    for broker in brokers:
        host, port = address_for(origin, broker)
        elements.append(endpoint_class(node_id=broker.id, host=host, port=port, rack=broker.rack))
    return elements


def leader_endpoints[Endpoint](
    state: BrokerState,
    origin: RequestOrigin,
    leaders: set[int],
    endpoint_class: Callable[..., Endpoint],
) -> list[Endpoint]:
    """Return the endpoints of the new leaders that a response names (KIP-951), in the order of
    their ids. Ids that are not registered are left out."""
    brokers = state.image.brokers
    registered = [brokers[id] for id in sorted(leaders) if id in brokers]
    return build_endpoints(origin, registered, endpoint_class)


def broker_for_admin_requests(state: BrokerState) -> int:
    """The broker that clients should send requests like CreateTopics to; -1 when none is running.

    Every running broker forwards them to the controller (KIP-590). So this is the broker that the
    client is connected to, or another broker when this broker is fenced."""
    image = state.image
    if image.is_alive(state.broker_id):
        return state.broker_id
    alive = image.alive_brokers()
    return alive[0].id if alive else -1
