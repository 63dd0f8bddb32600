"""Computes the sockets of a broker from the listeners of its cluster.

`supervisor_client/listener_options.py` parses and stores the options of the user. This module has
what depends on the machine: its addresses, its bridges to containers, and whether ports are free.
"""

from __future__ import annotations

import errno
import re
import socket
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from kcluster.basics.addresses import LOOPBACK_HOSTS, format_address
from kcluster.core.turn import Listener
from kcluster.errors import InvalidInput, UsageError
from kcluster.processes.network.ports import port_problem
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.listener_options import (
    WILDCARDS,
    ExtraListener,
    parse_advertised_host,
    parse_listen,
    split_hosts,
)
from kcluster.supervisor_client.option_names import option_name, start_hint
from kcluster.wire.bus.control import Up
from kcluster.world import platform, psutil_queries
from kcluster.world.tcp.acceptor import ListenAddress

BRIDGES: Final = re.compile(r"docker\d+|docker_gwbridge|br-[0-9a-f]{12}|podman\d+|cni-podman\d+")
"""Names of the network interfaces that Docker and Podman create on the host for their containers.
Bridges of other programs are not used, because they may lead to other machines."""


def broker_binds(cluster: ClusterFile, port: int) -> list[ListenAddress]:
    """All sockets of the broker whose first listener has this port."""
    sockets = _listener_binds([*cluster.hosts, *cluster.bridges], port, cluster.advertise, 0)
    for listener in _listeners_with_ports(cluster):
        other_port = port + listener.port - listener.first_port
        advertised_distance = (listener.advertised_port or listener.port) - listener.first_port
        sockets += _listener_binds(
            [listener.host], other_port, listener.advertise, advertised_distance
        )
    return sockets


def all_bind_hosts(cluster: ClusterFile) -> list[str]:
    """The addresses on which any listener of the brokers listens."""
    others = [listener.host for listener in cluster.listeners]
    return _expand_hosts([*cluster.hosts, *cluster.bridges, *others])


def _listener_binds(
    hosts: Sequence[str], port: int, advertise: str, port_offset: int
) -> list[ListenAddress]:
    """The sockets of one listener."""
    hosts = _expand_hosts(hosts)
    has_ipv4_loopback = "127.0.0.1" in hosts or "0.0.0.0" in hosts
    listener = Listener(advertise, port_offset, has_ipv4_loopback)
    return [ListenAddress(host, port, listener) for host in hosts]


def _expand_hosts(hosts: Sequence[str]) -> list[str]:
    """The addresses to bind: each once, and none that a wildcard address includes.

    `::1` is added to 127.0.0.1, because many programs resolve `localhost` to `::1` first, and some
    (Node.js 17 to 19) do not try another address."""
    bound = dict.fromkeys(hosts)
    if "localhost" in bound:
        bound = dict.fromkeys("127.0.0.1" if host == "localhost" else host for host in bound)
    if "::" in bound:
        bound["0.0.0.0"] = None
    if "0.0.0.0" in bound:
        bound = {host: None for host in bound if ":" in host or host == "0.0.0.0"}
    if "::" in bound:
        return [host for host in bound if host in WILDCARDS]
    if "127.0.0.1" in bound or "0.0.0.0" in bound:
        bound["::1"] = None
    return list(bound)


# --- ports ----------------------------------------------------------------------------------


def listener_ports(cluster: ClusterFile, port: int) -> list[int]:
    """All ports of the broker whose first listener has this port."""
    others = [
        port + listener.port - listener.first_port for listener in _listeners_with_ports(cluster)
    ]
    return [port, *others]


def _listeners_with_ports(cluster: ClusterFile) -> list[ExtraListener]:
    return [listener for listener in cluster.listeners if listener.first_port]


def reset_port_mapping(cluster: ClusterFile) -> None:
    """Detach the ports of the other listeners from the ports of the first listener.

    They then stay when the first listener moves. Call this before the move, and
    `map_listener_ports` after it."""
    for listener in cluster.listeners:
        listener.first_port = 0


def map_listener_ports(cluster: ClusterFile, first_port: int) -> None:
    """Tie the ports of additional listeners to the ports of the first listener.

    This affects a listener that is new, or that `reset_port_mapping` has detached. The broker whose
    first listener has `first_port` gets the port that the user gave; other ports follow in
    order."""
    for listener in cluster.listeners:
        listener.first_port = listener.first_port or first_port


def broker_port_problem(cluster: ClusterFile, port: int) -> str | None:
    """Why a broker with this port on its first listener could not listen. None when it could."""
    for bind in broker_binds(cluster, port):
        problem = port_problem(bind.host, bind.port)
        if problem is not None:
            return f"port {bind.port} {problem}"
    return None


def check_ports_distinct(cluster: ClusterFile, ports: Sequence[int]) -> None:
    """Raises UsageError when two listeners of the cluster would use the same port, or a port above
    65535."""
    taken = set(ports)
    for listener in cluster.listeners:
        needed = [port + listener.port - listener.first_port for port in ports]
        clash = taken.intersection(needed)
        if clash or max(needed) > 65535:
            what = (
                f"port {min(clash)} belongs to another listener" if clash else "ports end at 65535"
            )
            raise InvalidInput(
                f"{option_name('listen')} {listener.text}: its ports would be"
                f" {min(needed)} to {max(needed)}",
                f"{what}; each broker has a port of its own on each listener",
                f"kcluster up --listen {_suggest_listener(listener, ports)}",
            )
        taken.update(needed)


def _suggest_listener(listener: ExtraListener, ports: Sequence[int]) -> str:
    port = 29092 if 29092 not in ports else 39092
    advertised = listener.text.partition("=")[2]
    return format_address(listener.host, port) + (f"={advertised}" if advertised else "")


def normalize_listeners(up: Up) -> Up:
    """Return the start request with `host`, `advertise` and `listen` in the form in which
    cluster.json stores them. Raises UsageError when one of these options is not valid. An empty
    string in `listen` stands for no listener."""
    return msgspec.structs.replace(
        up,
        host=None if up.host is None else ",".join(split_hosts(up.host)),
        advertise=up.advertise and parse_advertised_host(up.advertise),
        listen=up.listen and [parse_listen(text).text for text in up.listen if text],
    )


def apply_listener_options(cluster: ClusterFile, up: Up) -> None:
    """Replace the stored options with the options of `up`, which `normalize_listeners` has
    returned. Raises UsageError for addresses that this machine does not have."""
    if up.host is not None:
        cluster.host = up.host
    if up.advertise is not None:
        cluster.advertise = up.advertise
    if up.has_containers is not None:
        cluster.has_containers = up.has_containers
    if up.listen is not None:
        cluster.listeners = [parse_listen(text) for text in up.listen]
    check_hosts_bindable(cluster)
    cluster.bridges = container_bridge_addresses() if cluster.has_containers else []


# --- addresses of this machine --------------------------------------------------------------


def check_hosts_bindable(cluster: ClusterFile) -> None:
    """Raises UsageError when a listener has an address that this machine does not have."""
    options = [("host", host) for host in cluster.hosts]
    options += [("listen", listener.host) for listener in cluster.listeners]
    for name, host in options:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            with socket.socket(family, socket.SOCK_STREAM) as probe:
                probe.bind((host, 0))
        except OSError as error:
            if isinstance(error, socket.gaierror):
                why = f"the name cannot be resolved: {error.strerror}"
            elif error.errno in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                why = f"its addresses are {', '.join(local_addresses()) or 'unknown'}"
            else:
                why = error.strerror or str(error)
            what = f"{option_name(name)} {host}: that is not an address of this machine"
            wildcard = f"{option_name('host')} 0.0.0.0 for all addresses"
            hint = f"{start_hint(host='127.0.0.1')}, or {wildcard}"
            raise UsageError(what, why, hint) from None


def local_addresses() -> list[str]:
    return [address for _, address in _interface_addresses()]


def container_bridge_addresses() -> list[str]:
    """Addresses of this machine on the networks of its containers.

    Raises UsageError when there are none."""
    addresses = [address for name, address in _interface_addresses() if BRIDGES.fullmatch(name)]
    addresses.sort(key=lambda address: ":" in address)  # IPv4 first
    if not addresses:
        # The virtual machines of a Mac forward to its loopback address.
        host = "0.0.0.0" if platform.IS_LINUX else "127.0.0.1"
        raise UsageError(
            f"{option_name('containers')}: there is no Docker or Podman bridge on this machine",
            "Docker is not running, or its containers are in a virtual machine (Docker Desktop) "
            "or in the user's own network (rootless)",
            f"kcluster up --no-containers --listen {host}:29092=host.docker.internal",
        )
    return addresses


def _interface_addresses() -> Iterator[tuple[str, str]]:
    """(interface, address) of this machine.

    Additional networks of Docker (`br-...`) come last, because they may be removed. Link-local
    addresses are left out: they need an interface."""
    addresses = psutil_queries.interface_addresses() or []
    addresses.sort(key=lambda one: (one.interface.startswith("br-"), one.interface))
    for interface, address in addresses:
        if "%" not in address:
            yield interface, address


# --- notes that `up` prints -----------------------------------------------------------------


def describe_remote_access(cluster: ClusterFile) -> list[str]:
    """How containers and other machines reach the cluster, with a warning when there is no
    authentication. Empty when only programs on this machine can reach it."""
    exposed_hosts = [host for host in cluster.hosts if not _is_loopback(host)]
    bridge_addresses = cluster.bridges
    if any(host in WILDCARDS for host in exposed_hosts):
        addresses = [
            (bool(BRIDGES.fullmatch(name)), address)
            for name, address in _interface_addresses()
            if not _is_loopback(address) and (":" not in address or "::" in exposed_hosts)
        ]
        bridge_addresses = [address for is_bridge, address in addresses if is_bridge]
        external_addresses = [address for is_bridge, address in addresses if not is_bridge]
    else:
        external_addresses = [host for host in exposed_hosts if host != cluster.local_host]
    # Each container reaches every address of its host, so one address is enough for containers.
    routes = [("containers", address) for address in bridge_addresses[:1]]
    routes += [("other machines", address) for address in external_addresses]
    if cluster.advertise:
        routes = []
    ports = [broker.port for broker in cluster.brokers]
    lines = [f"from {who}: {_bootstrap_servers(address, ports)}" for who, address in routes]
    for listener in cluster.listeners:
        if listener.advertise:
            distance = (listener.advertised_port or listener.port) - listener.first_port
            servers = _bootstrap_servers(listener.advertise, [port + distance for port in ports])
            lines.append(f"from where {listener.advertise} leads to this machine: {servers}")
        if not _is_loopback(listener.host):
            exposed_hosts.append(listener.host)
    if exposed_hosts or cluster.bridges:
        who = ["the containers of this machine"] if cluster.bridges else []
        if any(host in WILDCARDS for host in exposed_hosts):
            who = ["every machine that can reach this one"]
        elif exposed_hosts:
            who.append(f"every machine that can reach {', '.join(dict.fromkeys(exposed_hosts))}")
        lines += _security_warnings(cluster, " and ".join(who))
    return lines


def _security_warnings(cluster: ClusterFile, who: str) -> list[str]:
    """Return warnings about missing authentication or encryption.

    `who` describes the machines and containers that can connect."""
    security = cluster.security
    if not security.mechanisms:
        # Brokers ask for certificates only where there is no other authentication.
        if security.has_tls and cluster.options.get("ssl.client.auth") == "required":
            return []
        access = "connect to" if security.has_acls else "read and write"
        return [f"{who} can {access} this cluster: there is no authentication"]
    warnings = []
    unsigned = "sasl.oauthbearer.unsigned.tokens.enable"
    if "OAUTHBEARER" in security.mechanisms and cluster.options.get(unsigned) == "true":
        warnings.append(f"{who} can authenticate as any user, also as admin: {unsigned} is true")
    readable = [name for name in ("PLAIN", "OAUTHBEARER") if name in security.mechanisms]
    exposed = [f"credentials that are sent with {readable[0]}"] if readable else []
    if cluster.registry_port:
        exposed.append("the credentials of the registry's clients")
    if not security.has_tls:
        warnings += [f"without --tls, the network can read {what}" for what in exposed]
    return warnings


def _is_loopback(host: str) -> bool:
    return host in LOOPBACK_HOSTS or host.startswith("127.")


def _bootstrap_servers(host: str, ports: Sequence[int]) -> str:
    return ",".join(format_address(host, port) for port in ports)
