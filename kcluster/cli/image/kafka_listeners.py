"""Finds the listeners for clients in the KAFKA_* variables, and checks their ports.

A variable has the address of one broker. The image runs several brokers, and each further one takes
the next port.
"""

from __future__ import annotations

import itertools
import re
import socket
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.config.values import nonempty_items
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.listener_options import parse_listen

PORT_MAX = 65535
PORT_BLOCK = 100
"""The image keeps its own listeners this far from others, so that brokers can be added."""
HOST_PORT = 9092
SERVICES_PORT = 19092
COMMANDS_PORT = 7092

PROTOCOL_MAP = "listener.security.protocol.map"
CONTROLLER_NAMES = "controller.listener.names"
REPLACED_BY = {
    "advertised.host.name": ("advertised.listeners",),
    "advertised.port": ("advertised.listeners",),
    "host.name": ("listeners", "advertised.listeners"),
    "port": ("listeners", "advertised.listeners"),
}
"""The settings for addresses before Kafka 3.0, each with the settings that take precedence."""
LISTENER_SETTINGS = ("listeners", "advertised.listeners", PROTOCOL_MAP, *REPLACED_BY)

LISTENER = re.compile(r"(?P<name>[\w-]+)://(?P<host>\[.*\]|[^:]*):(?P<port>[0-9]+)")
WILDCARDS = ("", "0.0.0.0", "[::]")
SECURE = re.compile(r"SSL|SASL")
USE_SECURITY = (
    "Remove it, and use KCLUSTER_UP_TLS or the users and ACLs of kcluster.toml;"
    " see docs/guides/security.md in kcluster's repository."
)


class Variable(NamedTuple):
    name: str
    value: str


Variables = Mapping[str, Variable]
"""The variables of the container. The key is Kafka's name of the setting in the variable."""


class Address(NamedTuple):
    host: str
    port: int
    variable: str = ""
    """The name of the variable that has this address; empty for a default."""


class Listener(NamedTuple):
    """One listener, with the addresses of the first broker."""

    bound: Address
    advertised: Address

    @property
    def is_loopback(self) -> bool:
        return self.bound.host in LOOPBACK_HOSTS

    @property
    def is_advertised_as_loopback(self) -> bool:
        return self.advertised.host in LOOPBACK_HOSTS

    @property
    def text(self) -> str:
        """The listener as the value of --listen."""
        bound = f"{'127.0.0.1' if self.is_loopback else '0.0.0.0'}:{self.bound.port}"
        host = self.advertised.host
        if host in WILDCARDS:
            if self.advertised.port == self.bound.port:
                return bound  # Each client is told the address to which it has connected.
            host = socket.gethostname()  # Kafka also takes the name of its machine.
        return f"{bound}={host}:{self.advertised.port}"


def security_error(what: str) -> InvalidInput:
    why = "The image does not take security from KAFKA_* variables."
    return InvalidInput(f"{what} asks for security", f"{why} {USE_SECURITY}")


def client_listeners(variables: Variables) -> list[Listener]:
    """Return the listeners that clients use. Raises InvalidInput."""
    bound = _parse_addresses(variables.get("listeners"))
    advertised = _parse_addresses(variables.get("advertised.listeners"))
    _refuse_secure_protocols(bound | advertised, variables.get(PROTOCOL_MAP))
    controllers = variables.get(CONTROLLER_NAMES, Variable("", "CONTROLLER"))
    if not (bound or advertised):
        listeners = _default_listeners(variables)
    else:
        listeners = [
            Listener(bound.get(name, address._replace(host="")), address)
            for name, address in (advertised or bound).items()
            if name not in nonempty_items(controllers.value.upper())
        ]
    if not listeners:
        source = variables.get("advertised.listeners") or variables["listeners"]
        raise InvalidInput(
            f"{source.name} has no listener for clients, only one for the controller",
            "The image needs no separate controller, so remove this service.",
        )
    first = listeners[0]
    old_style = _with_variables(first.advertised, variables, prefix="advertised.")
    listeners[0] = first._replace(advertised=old_style)
    for listener in listeners:
        _check_host(listener)
    return listeners


def _default_listeners(variables: Variables) -> list[Listener]:
    """Return the listeners of a file that has neither `listeners` nor `advertised.listeners`.

    A broker with ZooKeeper then advertises its own host, so that other services can use port 9092
    (`KafkaConfig.advertisedListeners` of Kafka 2.8). Apache's image advertises localhost.
    """
    host = "" if "zookeeper.connect" in variables else "localhost"
    listeners = [
        Listener(
            bound=_with_variables(Address("", HOST_PORT), variables),
            advertised=_with_variables(Address(host, HOST_PORT), variables),
        )
    ]
    if _is_far_from(listeners, SERVICES_PORT):
        services = Address("", SERVICES_PORT)
        listeners.append(Listener(services, services))
    return listeners


def _with_variables(address: Address, variables: Variables, prefix: str = "") -> Address:
    """Return the address after applying the settings `host.name` and `port` with this prefix."""
    if port := variables.get(f"{prefix}port"):
        address = address._replace(port=parse_port(port), variable=port.name)
    if host := variables.get(f"{prefix}host.name"):
        address = address._replace(host=host.value.strip(), variable=host.name)
    return address


def _check_host(listener: Listener) -> None:
    try:
        parse_listen(listener.text)
    except InvalidInput:
        address = listener.advertised
        raise InvalidInput(
            f"{address.variable} has {address.host!r}, which is not a host",
            "Write the name or the IP address with which clients reach the container.",
        ) from None


def parse_port(variable: Variable) -> int:
    """Raises InvalidInput if the value is not a port."""
    text = variable.value.strip()
    if not (re.fullmatch(r"[0-9]{1,5}", text) and 0 < int(text) <= PORT_MAX):
        what = f"{variable.name} has {text!r}, which is not a port"
        raise InvalidInput(what, f"A port is a number from 1 to {PORT_MAX}.")
    return int(text)


def _parse_addresses(variable: Variable | None) -> dict[str, Address]:
    """Return the address of each listener in the variable by its name. Raises InvalidInput."""
    addresses: dict[str, Address] = {}
    if variable is None:
        return addresses
    for text in nonempty_items(variable.value):
        match = LISTENER.fullmatch(text)
        if not match or match["name"].upper() in addresses:
            raise InvalidInput(
                f"{variable.name} has the invalid listener {text!r}",
                "Each listener is NAME://HOST:PORT, with a name of its own.",
            )
        port = parse_port(Variable(variable.name, match["port"]))
        addresses[match["name"].upper()] = Address(match["host"], port, variable.name)
    return addresses


def _refuse_secure_protocols(addresses: Mapping[str, Address], mapping: Variable | None) -> None:
    protocols = {name: Variable(address.variable, name) for name, address in addresses.items()}
    if mapping is not None:
        for text in nonempty_items("".join(mapping.value.upper().split())):
            name, _, protocol = text.partition(":")
            if protocol not in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"):
                what = f"{mapping.name} has {text!r}, which is not a name with a security protocol"
                raise InvalidInput(what)
            if name != protocol:  # An unused SSL:SSL asks for nothing.
                protocols[name] = Variable(mapping.name, protocol)
    for name, variable in protocols.items():
        if SECURE.search(variable.value):
            raise security_error(f"the listener {name} in {variable.name}")


def port_conflict(listeners: Sequence[Listener], brokers: int) -> str:
    """Return why the listeners have no room for this number of brokers, or "" if there is room."""
    for address in itertools.chain.from_iterable(listeners):
        if address.port + brokers - 1 > PORT_MAX:
            return f"{address.variable} has port {address.port}, and ports end at {PORT_MAX}"
    for one, other in itertools.combinations(listeners, 2):
        pairs = [(one.bound, other.bound)]
        # With one broker, Kafka lets two listeners advertise the same address.
        if one.advertised.host == other.advertised.host and brokers > 1:
            pairs.append((one.advertised, other.advertised))
        for first, second in pairs:
            if abs(first.port - second.port) < brokers:
                variable = first.variable or second.variable
                return f"{variable} has listeners on the ports {first.port} and {second.port}"
    return ""


def port_ranges(listeners: Sequence[Listener], brokers: int) -> list[str]:
    """Return the value of Compose's `ports:` that publishes each listener of all brokers."""
    return [
        ":".join(f"{port}-{port + brokers - 1}" for port in (advertised.port, bound.port))
        for bound, advertised in listeners
    ]


def port_for_commands(listeners: Sequence[Listener]) -> int:
    """Return the first port of the listener that the commands in the container use."""
    candidates = itertools.count(COMMANDS_PORT, PORT_BLOCK)
    return next(port for port in candidates if _is_far_from(listeners, port))


def _is_far_from(listeners: Sequence[Listener], port: int) -> bool:
    return all(abs(listener.bound.port - port) >= PORT_BLOCK for listener in listeners)
