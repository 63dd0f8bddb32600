"""The entry point of the container image; see docs/guides/docker.md.

It runs `kcluster up` with the options for the KAFKA_* variables and with its own arguments, and
responds to health checks until the cluster has stopped. As PID 1, it also passes on signals and
reaps orphans.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import socket
import socketserver
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from kcluster.basics.limits import DEFAULT_BROKERS
from kcluster.basics.partitions import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from kcluster.cli.framework.output import print_error
from kcluster.cli.image import health_check
from kcluster.cli.image.kafka_listeners import Listener, port_ranges
from kcluster.cli.image.kafka_variables import Choices, Translation, read_choices, translate
from kcluster.cli.image.volumes import volume_warnings
from kcluster.errors import KclusterError, UsageError
from kcluster.observe.build_status import request_snapshot
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.mounts import list_mount_points

STARTED = Path(health_check.STARTED)
PR_SET_CHILD_SUBREAPER = 36
EXIT_INVALID = 2
EXIT_PARTLY_APPLIED = 10

INTERNAL_TOPICS = (OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC, "_schemas")
"""Groups, transactions and the schema registry stop while their topic has no leader."""

UP = (
    "kcluster", "up", "--detach", "--quiet",
    # The commands in the container have their own listener, which depends on no name or address.
    "--host=127.0.0.1", "--advertise=", "--no-containers",
    # The image passes its variables as -X. Without this flag, a removed one would keep its value.
    "--for-image",
)  # fmt: skip


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)  # noqa: T201 - the log of the container


def status() -> Any:
    """Return the JSON of `kcluster status`, or None if the cluster does not run."""
    command = ["kcluster", "status", "-o", "json"]
    completed = subprocess.run(command, stdout=subprocess.PIPE, check=False)
    return json.loads(completed.stdout or "null")


def cluster_health(name: str) -> tuple[bool, str]:
    """Return whether the cluster is healthy now, and the reason.

    It is healthy while each partition has a leader, so a broker may be down."""
    try:
        with connect(name) as control, BusClient() as servers:
            snapshot = request_snapshot(control, servers)
    except KclusterError as error:
        return False, str(error)
    return snapshot.health != "unavailable", "; ".join([snapshot.health, *snapshot.problems])


def serve_health_checks(get_health: Callable[[], tuple[bool, str]]) -> None:
    """Start a thread that calls `get_health` for each run of `health_check.py`.

    A check thus does not have to import kcluster, which would take far more time than looking at
    the cluster.
    """

    def respond(connection: socket.socket, *_: object) -> Any:
        is_healthy, reason = get_health()
        with contextlib.suppress(ConnectionError):  # Docker ends a check that takes too long.
            connection.sendall(f"{0 if is_healthy else 1}\n{reason}".encode())

    server = socketserver.UnixStreamServer(str(STARTED), respond)
    threading.Thread(target=server.serve_forever, args=[None], daemon=True).start()


def warn_of_single_replicas(cluster: Any) -> None:
    """Name the command that replicates the internal topics which a single broker has created.
    `cluster` is the result of `status`."""
    replicas = min(len(cluster["brokers"]), DEFAULT_BROKERS)
    single = {entry["topic"] for entry in cluster["partitions"] if len(entry["replicas"]) == 1}
    topics = [topic for topic in INTERNAL_TOPICS if topic in single]
    if topics and replicas > 1:
        say(
            "warning: internal topics have one replica, so the death of one broker can stop all"
            " groups, transactions or schemas. To replicate them, run this in the container:"
        )
        say(f"  kcluster reassign {' '.join(topics)} --replicas {replicas} --wait")


def announce(name: str, listeners: Sequence[Listener], brokers: int) -> None:
    """Say how clients reach the cluster. The container cannot see which ports are published."""
    if brokers > 1:
        ranges = port_ranges(listeners, brokers)
        say(f"clients on the host need the ports of all brokers: publish {' or '.join(ranges)}")
    addresses = [listener.text.rpartition("=")[2] for listener in listeners]
    say(f"cluster {name} is up; bootstrap with {' or '.join(addresses)}")


def serve_tui(port: int) -> bool:
    """Start the read-only TUI for browsers. Return False if it has failed and printed why."""
    command = ["kcluster", "top", "--web", "--read-only", "--quiet", "--host=0.0.0.0"]
    server = subprocess.Popen([*command, f"--port={port}"], stdout=subprocess.PIPE, text=True)
    address = server.stdout.readline().strip() if server.stdout else ""
    if not address:
        say(f"error: the TUI cannot be served with KCLUSTER_WEB_PORT={port}")
        return False
    say(f"the TUI is at http://localhost:{address.rpartition(':')[2]}")
    return True


class Init:
    """Passes SIGTERM and SIGINT on to the process that it waits for, and reaps all others."""

    def __init__(self) -> None:
        self.is_stopping = False
        self._pid = 0
        # With `init: true`, another program is PID 1, and would adopt the cluster's supervisor.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self.stop)

    def stop(self, *_: object) -> None:
        self.is_stopping = True
        if self._pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._pid, signal.SIGTERM)

    def wait_for(self, pid: int) -> int:
        """Return the exit code of the process, which is 128 + N after signal N."""
        self._pid = pid
        if self.is_stopping:
            self.stop()
        exited_pid = 0
        while exited_pid != pid:
            exited_pid, wait_status = os.wait()
        self._pid = 0
        code = os.waitstatus_to_exitcode(wait_status)
        return code if code >= 0 else 128 - code


def run(
    arguments: list[str],
    prepare: Callable[[Mapping[str, str], Choices], Translation] = translate,
) -> int:
    """Return the container's exit code. `prepare` raises UsageError to refuse the start."""
    init = Init()
    STARTED.unlink(missing_ok=True)  # A restarted container keeps its /tmp.
    try:
        choices = read_choices(os.environ, arguments)
        translation = prepare(os.environ, choices)
    except UsageError as error:
        print_error(error)
        return error.exit_code
    for variable, why in sorted(translation.ignored.items()):
        say(f"ignored {variable}: {why}")
    for warning in translation.warnings:
        say(f"warning: {warning}")
    up = subprocess.Popen([*UP, *translation.options, *arguments], stdout=subprocess.DEVNULL)
    code = init.wait_for(up.pid)
    cluster = status() if code in (0, EXIT_PARTLY_APPLIED) else None
    if not cluster:
        # `up` can fail after the brokers have started, and they should stop cleanly.
        subprocess.run(["kcluster", "down"], capture_output=True, check=False)
        if init.is_stopping:
            return 0
        if translation.used:
            say(f"the start has failed with these variables: {', '.join(translation.used)}")
        return code or 1
    name = cluster["name"]
    if has_failed := bool(choices.web_port and not serve_tui(choices.web_port)):
        init.stop()
    elif not init.is_stopping:
        if code == EXIT_PARTLY_APPLIED:
            # The cluster keeps running, so that `docker compose exec` can correct the cluster.
            serve_health_checks(lambda: (False, "kcluster.toml was not applied; the log says why"))
        else:
            serve_health_checks(lambda: cluster_health(name))
        for warning in volume_warnings(os.environ, list_mount_points(), name):
            say(f"warning: {warning}")
        warn_of_single_replicas(cluster)
        for note in translation.notes:
            say(note)
        announce(name, translation.listeners, len(cluster["brokers"]))
    code = init.wait_for(cluster["supervisor"]["pid"])
    say(f"cluster {name} is down")
    return EXIT_INVALID if has_failed else code


if __name__ == "__main__":
    if sys.argv[1:] == ["--check-health"]:
        sys.exit(health_check.check_health())
    sys.exit(run(sys.argv[1:]))
