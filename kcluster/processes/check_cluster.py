"""Checks one cluster, running or stopped, for `kcluster doctor`. See also `check_machine.py`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from kcluster.basics.process_ids import process_name
from kcluster.basics.wording import pluralize
from kcluster.errors import UsageError
from kcluster.observe.build_status import request_snapshot
from kcluster.observe.diagnosis.texts import (
    describe_silent_brokers,
    describe_warnings,
    explain_problems,
)
from kcluster.processes.check_machine import OK, WARNING, WRONG, DoctorFinding
from kcluster.processes.datadir import certificates
from kcluster.processes.network.listeners import (
    broker_port_problem,
    check_hosts_bindable,
    listener_ports,
)
from kcluster.processes.network.ports import PortReservations
from kcluster.supervisor_client.cluster_file import (
    ClusterFile,
    await_cluster_file,
    lock_holder_pid,
    security_dir,
    server_pid,
)
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.directories import (
    cluster_directory,
    data_missing_error,
    is_data_missing,
    list_clusters,
)
from kcluster.supervisor_client.find import connect


def check_cluster(name: str) -> Iterator[DoctorFinding]:
    what = f"cluster {name}"
    pid = None
    directory = cluster_directory(name)
    try:
        stored = await_cluster_file(name, directory)
    except UsageError as error:
        yield DoctorFinding(what, WRONG, f"{error.what}: {error.why}", error.hint)
        return
    if stored is None and is_data_missing(name):
        missing = data_missing_error(name)
        text = f"its data in {directory} is missing; {missing.why}"
        yield DoctorFinding(what, WRONG, text, missing.hint)
    elif stored is None:
        others = [other for other, _ in list_clusters()]
        text = f"does not exist; others are {', '.join(others)}" if others else "does not exist yet"
        yield DoctorFinding(what, OK, text, f"kcluster up -c {name}")
    elif (pid := lock_holder_pid(directory)) is not None:
        yield from _check_running_cluster(name, pid)
    else:
        yield from _check_stopped_cluster(name, directory, stored)
    if stored is not None and stored.security.has_tls and pid is not None:
        yield from _check_certificate(name, security_dir(directory))


def _check_certificate(name: str, directory: Path) -> Iterator[DoctorFinding]:
    """Warn if the brokers of a running cluster have a certificate that is invalid or expires soon.

    A stopped cluster is not checked, because its next start replaces such a certificate."""
    certificate = certificates.read_certificate_info(directory)
    if certificate is None:
        return
    if certificate.kind != "good":
        text = f"brokers show {certificates.KINDS[certificate.kind]}"
        yield DoctorFinding("certificate", WARNING, text, f"kcluster cert good -c {name}")
    elif not certificate.is_good_for([]):
        text = f"expires on {time.strftime('%Y-%m-%d', time.localtime(certificate.expires_s))}"
        yield DoctorFinding("certificate", WARNING, text, f"kcluster cert good -c {name}")


# --- running clusters -----------------------------------------------------------------------


def _check_running_cluster(name: str, pid: int) -> Iterator[DoctorFinding]:
    what = f"cluster {name}"
    try:
        with connect(name) as control, BusClient() as servers:
            snapshot = request_snapshot(control, servers)
    except UsageError as error:
        yield DoctorFinding(what, WRONG, f"{error.what}: {error.why}", error.hint)
        return
    running = sum(broker.state == "running" and not broker.is_silent for broker in snapshot.brokers)
    brokers = pluralize(len(snapshot.brokers), "broker")
    text = f"{snapshot.health}, {running} of {brokers} running, supervisor pid {pid}"
    if snapshot.is_healthy:
        yield DoctorFinding(what, OK, text)
    else:
        problems, hint = explain_problems(snapshot)
        yield DoctorFinding(what, WRONG, f"{text}: {problems}", hint)
    for id, text, hint in describe_silent_brokers(snapshot):
        yield DoctorFinding(process_name(id), WRONG, text, hint)
    for text, hint in describe_warnings(snapshot):
        yield DoctorFinding(what, WARNING, text, hint)
    for notice in snapshot.notices:
        yield DoctorFinding(what, WARNING, notice, f"kcluster verify -c {name}")


# --- stopped clusters -----------------------------------------------------------------------


def _check_stopped_cluster(
    name: str, directory: Path, stored: ClusterFile
) -> Iterator[DoctorFinding]:
    what = f"cluster {name}"
    if stored.supervisor_pid or stored.control_endpoint:
        text = f"its supervisor (pid {stored.supervisor_pid}) exited without a clean stop"
        yield DoctorFinding(what, WARNING, text, f"kcluster up -c {name}, which recovers the logs")
    else:
        brokers = pluralize(len(stored.brokers), "broker")
        yield DoctorFinding(what, OK, f"stopped, {brokers}, in {directory}")
    for id in stored.server_ids:
        data_dir = directory / process_name(id)
        if (pid := server_pid(data_dir)) is not None:
            holder = f"pid {pid}" if pid else "a process"
            text = f"{data_dir} is locked by {holder}, although its supervisor has exited"
            yield DoctorFinding(process_name(id), WRONG, text, f"kcluster down --force -c {name}")
    try:
        check_hosts_bindable(stored)
    except UsageError as error:
        yield DoctorFinding("addresses", WRONG, f"{error.what}; {error.why}", error.hint)
    taken_ports = []
    for broker in stored.brokers:
        # The check listens on the ports for a moment, which would fail the start of a cluster that
        # has reserved them.
        with closing(PortReservations()) as reservations:
            if reserved := reservations.reserve_each(listener_ports(stored, broker.port)):
                taken_ports.append(
                    f"broker {broker.id}: port {reserved[0]} is in use by another cluster"
                )
            elif problem := broker_port_problem(stored, broker.port):
                taken_ports.append(f"broker {broker.id}: {problem}")
    if taken_ports:
        hint = f"kcluster up -c {name} --any-port, or stop that program"
        yield DoctorFinding("ports", WRONG, "; ".join(taken_ports), hint)
    else:
        ports = ", ".join(str(broker.port) for broker in stored.brokers)
        yield DoctorFinding("ports", OK, f"{ports} are free on {', '.join(stored.hosts)}")
