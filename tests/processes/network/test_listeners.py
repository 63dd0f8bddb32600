"""The sockets and ports of each broker follow from the listeners of the cluster."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network import listeners
from kcluster.processes.network.listeners import BRIDGES, broker_binds, describe_remote_access
from kcluster.processes.network.ports import port_problem
from kcluster.supervisor_client.cluster_file import BrokerEntry, ClusterFile
from kcluster.supervisor_client.listener_options import ExtraListener
from kcluster.wire.bus.control import Up
from kcluster.wire.security import Security

INTERFACES = [("docker0", "172.17.0.1"), ("eth0", "192.0.2.5"), ("eth0", "fd00::5"),
              ("lo", "127.0.0.1"), ("lo", "::1")]  # fmt: skip


def hosts(host: str, bridges: list[str] | None = None) -> list[str]:
    cluster = ClusterFile("dev", host=host, bridges=bridges or [])
    return [bind.host for bind in broker_binds(cluster, 19092)]


@pytest.mark.parametrize(
    ("host", "bound"),
    [
        ("127.0.0.1", ["127.0.0.1", "::1"]),
        ("localhost", ["127.0.0.1", "::1"]),
        ("192.0.2.5", ["192.0.2.5"]),
        ("::1", ["::1"]),
        ("0.0.0.0,192.0.2.5", ["0.0.0.0", "::1"]),
        ("::", ["::", "0.0.0.0"]),
        ("127.0.0.1,192.0.2.5,fd00::5", ["127.0.0.1", "192.0.2.5", "fd00::5", "::1"]),
    ],
)
def test_each_address_is_bound_once_and_localhost_for_ipv4_and_ipv6(
    host: str, bound: list[str]
) -> None:
    assert hosts(host) == bound


def test_brokers_listen_on_bridges_in_addition_to_the_hosts() -> None:
    assert hosts("127.0.0.1", ["172.17.0.1"]) == ["127.0.0.1", "172.17.0.1", "::1"]
    assert hosts("0.0.0.0", ["172.17.0.1"]) == ["0.0.0.0", "::1"], "0.0.0.0 includes the bridge"


def test_ports_of_another_listener_count_up_like_those_of_the_first() -> None:
    other = ExtraListener("192.0.2.5", 29092, "outside", 9092, first_port=19092)
    cluster = ClusterFile("dev", listeners=[other])
    bind = broker_binds(cluster, 19094)[-1]
    assert (bind.host, bind.port) == ("192.0.2.5", 29094)
    assert (bind.listener.advertise, 19094 + bind.listener.port_offset) == ("outside", 9094)


@pytest.mark.parametrize(
    ("name", "is_one"),
    [
        ("docker0", True), ("br-0123456789ab", True), ("podman1", True), ("cni-podman0", True),
        ("docker_gwbridge", True), ("br-lan", False), ("virbr0", False), ("eth0", False),
    ],
)  # fmt: skip
def test_bridges_to_containers_are_recognized_by_their_names(name: str, is_one: bool) -> None:
    assert bool(BRIDGES.fullmatch(name)) == is_one


@pytest.fixture
def interfaces(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str]]:
    """The interfaces of an imaginary machine. A test may remove some."""
    addresses = list(INTERFACES)
    monkeypatch.setattr(listeners, "_interface_addresses", lambda: iter(addresses))
    return addresses


def test_the_error_for_containers_without_a_bridge_names_an_alternative(
    interfaces: list[tuple[str, str]],
) -> None:
    cluster = ClusterFile("dev")
    listeners.apply_listener_options(cluster, Up("dev", has_containers=True))
    assert cluster.bridges == ["172.17.0.1"]
    interfaces.pop(0)
    with pytest.raises(UsageError, match="no Docker or Podman bridge") as raised:
        listeners.apply_listener_options(cluster, Up("dev"))
    assert "--no-containers --listen" in raised.value.hint
    listeners.apply_listener_options(cluster, Up("dev", has_containers=False))
    assert cluster.bridges == []


def test_the_error_for_a_foreign_address_lists_those_of_this_machine(
    interfaces: list[tuple[str, str]],
) -> None:
    """192.0.2.77 is reserved for documentation (RFC 5737)."""
    for up in (Up("dev", host="192.0.2.77"), Up("dev", listen=["192.0.2.77:29092=x"])):
        with pytest.raises(UsageError, match=r"2\.77: that is not an address of") as raised:
            listeners.apply_listener_options(ClusterFile("dev"), up)
        assert "172.17.0.1, 192.0.2.5, fd00::5" in raised.value.why


@pytest.mark.usefixtures("interfaces")
@pytest.mark.parametrize(
    ("cluster", "lines"),
    [
        (ClusterFile("dev"), []),
        (ClusterFile("dev", host="127.0.0.1,127.0.0.2"), []),
        (ClusterFile("dev", listeners=[ExtraListener("127.0.0.1", 29092, "", 0, 19092)]), []),
        (
            ClusterFile("dev", bridges=["172.17.0.1"]),
            ["from containers: 172.17.0.1:19092,172.17.0.1:19093",
             "the containers of this machine can read and write this cluster: there is no "
             "authentication"],
        ),
        (
            ClusterFile("dev", host="0.0.0.0"),
            ["from containers: 172.17.0.1:19092,172.17.0.1:19093",
             "from other machines: 192.0.2.5:19092,192.0.2.5:19093",
             "every machine that can reach this one can read and write this cluster: there is no "
             "authentication"],
        ),
        (
            ClusterFile("dev", host="127.0.0.1,fd00::5"),
            ["from other machines: [fd00::5]:19092,[fd00::5]:19093",
             "every machine that can reach fd00::5 can read and write this cluster: there is no "
             "authentication"],
        ),
        (
            ClusterFile("dev", listeners=[ExtraListener("127.0.0.1", 29092, "gate", 9092, 19092)]),
            ["from where gate leads to this machine: gate:9092,gate:9093"],
        ),
    ],
)  # fmt: skip
def test_notes_say_who_can_reach_the_cluster_and_how(
    cluster: ClusterFile, lines: list[str]
) -> None:
    cluster.brokers = [BrokerEntry(1, 19092), BrokerEntry(2, 19093)]
    assert describe_remote_access(cluster) == lines


UNSIGNED = {"sasl.oauthbearer.unsigned.tokens.enable": "true"}


@pytest.mark.parametrize(
    ("security", "options", "warns"),
    [
        (Security(has_tls=True), {}, "can read and write this cluster: there is no auth"),
        (Security(has_acls=True), {}, "can connect to this cluster: there is no authentication"),
        (Security(mechanisms=("PLAIN",)), {}, "the network can read credentials that are sent"),
        (Security(mechanisms=("SCRAM-SHA-256",)), {}, ""),
        (Security(has_tls=True, mechanisms=("PLAIN",)), {}, ""),
        (Security(has_tls=True), {"ssl.client.auth": "required"}, ""),
        (Security(True, ("OAUTHBEARER",)), {}, ""),
        (Security(True, ("OAUTHBEARER",)), UNSIGNED, "can authenticate as any user, also as admin"),
        (Security(True, ("OAUTHBEARER",)), UNSIGNED | {"ssl.client.auth": "required"}, "as admin"),
        (Security(True, ("PLAIN",)), UNSIGNED, ""),
    ],
)
def test_clients_from_other_machines_are_no_reason_to_warn_when_they_authenticate(
    security: Security, options: dict[str, str], warns: str
) -> None:
    cluster = ClusterFile("dev", host="192.0.2.5", options=options, security=security)
    lines = describe_remote_access(cluster)
    if warns:
        assert warns in lines[-1]
    else:
        assert not lines


# --- ports --------------------------------------------------------------------------------------


@pytest.fixture
def workdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Workdir]:
    # Live tests start clusters on the usual ports meanwhile.
    monkeypatch.setattr("kcluster.processes.network.broker_ports.FIRST_PORT", 30092)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    workdir = Workdir.lock_and_load("dev")
    yield workdir
    workdir.abort_start()


def free_port(count: int) -> int:
    """The first of `count` consecutive ports that are free."""
    for port in range(41_000, 60_000, 50):
        if all(port_problem("127.0.0.1", port + n) is None for n in range(count)):
            return port
    raise AssertionError(f"no {count} free ports")


def other_ports(workdir: Workdir) -> list[int]:
    return [
        listeners.listener_ports(workdir.cluster, broker.port)[1]
        for broker in workdir.cluster.brokers
    ]


def test_ports_of_another_listener_stay_when_brokers_are_added_removed_or_moved(
    workdir: Workdir,
) -> None:
    port = free_port(8)
    workdir.cluster.listeners = [ExtraListener("127.0.0.1", port, "gate")]
    workdir.assign_broker_ports(3, None)
    assert other_ports(workdir) == [port, port + 1, port + 2]
    workdir.add_broker()
    assert other_ports(workdir) == [port, port + 1, port + 2, port + 3]
    workdir.remove_broker(1)
    workdir.assign_broker_ports(3, None)
    assert other_ports(workdir) == [port + 1, port + 2, port + 3]
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", workdir.cluster.brokers[0].port))
        taken.listen()
        workdir.assign_broker_ports(3, None, is_any_port=True)
    assert other_ports(workdir) == [port, port + 1, port + 2]


def test_a_listener_on_the_ports_of_another_is_refused(workdir: Workdir) -> None:
    workdir.assign_broker_ports(2, None)
    taken = workdir.cluster.brokers[1].port
    workdir.cluster.listeners = [ExtraListener("127.0.0.1", taken, "gate")]
    with pytest.raises(UsageError, match=f"{taken} to {taken + 1}") as raised:
        workdir.assign_broker_ports(2, None)
    assert raised.value.why.startswith(f"port {taken} belongs to another listener")


def test_the_error_names_a_port_of_another_listener_that_is_in_use(workdir: Workdir) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        workdir.cluster.listeners = [ExtraListener("127.0.0.1", port, "gate")]
        with pytest.raises(UsageError, match=f"port {port} is in use") as raised:
            workdir.assign_broker_ports(1, None)
        assert raised.value.hint == "kcluster up --any-port"
        workdir.assign_broker_ports(1, None, is_any_port=True)
        assert other_ports(workdir) == [port + 10]
