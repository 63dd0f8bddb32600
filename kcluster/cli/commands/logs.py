"""`kcluster logs`: print the log messages of the processes, merged by time."""

from __future__ import annotations

import time
from pathlib import Path

import typer

from kcluster.basics.clock import format_time_of_day
from kcluster.basics.process_ids import CONTROLLER_NAMES, process_name
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, parse_broker_ids
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.signal_handlers import interrupt_on_termination
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput, NotFound
from kcluster.supervisor_client.find import connect, recorded_cluster

app = typer.Typer()

FOLLOW_S = 0.1
TAIL_BYTES = 4 << 20
"""How much of the end of each log file is read. Larger values of `-n` print no earlier lines."""


@app.command()
@traits(only_reads=True)
@interrupt_on_termination()
def logs(
    who: list[str] | None = argument(
        "[ID|coordinator|controller|supervisor|registry]...",
        "Processes whose logs to print; all by default.",
        default=None,
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    follow: bool = flag("-f, --follow", "Keep running, and print new lines."),
    lines: int = option("-n, --lines N", "How many of the newest lines to print.", 50, min=0),
    requests: bool = flag(
        "--requests", "Follow the requests that clients send to these brokers, until Ctrl-C."
    ),
) -> None:
    """Show log messages of the processes of a cluster.

    With --requests, each request gets a line with its client id, API, topics or group, errors and
    duration, and one more if it still waits after 3 s. Topics with errors come first. The duration
    includes the wait for earlier responses on the connection. Fetches without records are left
    out, and so are the TUI and the metrics server. No line has records, passwords or values of
    settings. Brokers are slower while this runs. `kcluster events` says why a member has left.

    A connection that a running broker closes gets a line with the client's address and the cause,
    such as a failed TLS handshake or a request that is too large.

    \b
    kcluster logs 2 coordinator -f
    kcluster logs --requests
    """
    directory, cluster_file = recorded_cluster(cluster)
    valid = ["supervisor", "coordinator"]
    valid += [process_name(broker.id) for broker in cluster_file.brokers]
    if cluster_file.registry_port:
        valid.append("registry")
    names = [f"broker-{name}" if name.isdigit() else name for name in who or valid]
    names = ["coordinator" if name in CONTROLLER_NAMES else name for name in names]
    for name in names:
        if name not in valid:
            why = f"there are logs of {', '.join(valid)}"
            raise NotFound(f"there is no log of {name}", why, "kcluster logs")
    if requests:
        _follow_requests(cluster, names if who else [])
        return
    tails = [_LogFileTail(directory / "logs" / f"{name}.log", name) for name in names]
    merged = [line for tail in tails for line in tail.read_new_lines()]
    merged.sort(key=lambda line: line[0])
    last_lines = merged[-lines:] if lines else []
    for _, text in last_lines:
        output.print_line(text)
    while follow:
        time.sleep(FOLLOW_S)
        for _, text in sorted(line for tail in tails for line in tail.read_new_lines()):
            output.print_line(text)


def _follow_requests(cluster: str, names: list[str]) -> None:
    from kcluster.cluster.process_connections import ProcessConnections
    from kcluster.observe.request_log import follow_requests
    from kcluster.supervisor_client.control import ControlTimeout

    if others := [name for name in names if not name.startswith("broker-")]:
        what = f"--requests is for brokers, not for the {others[0]}"
        raise InvalidInput(
            what, "clients send their requests to brokers", "kcluster logs --requests"
        )
    brokers = parse_broker_ids(names)
    with ProcessConnections.for_cluster(cluster) as connections:
        lines = follow_requests(connections.control, connections.bus_client, brokers, output.note)
        try:
            for line in lines:
                output.print_line(line)
        except ControlTimeout:
            connect(cluster).close()  # This raises NotRunning if the cluster has stopped.
            raise


class _LogFileTail:
    """Reads one log file while it grows."""

    def __init__(self, path: Path, name: str) -> None:
        self._path = path
        self._name = name
        self._position = -1
        self._last_ms = 0

    def read_new_lines(self) -> list[tuple[int, str]]:
        """Return the new complete lines, each with its wall time in ms.

        A line without a time, such as a line of a traceback, gets the time of the line before it.
        """
        try:
            with self._path.open("rb") as file:
                size = file.seek(0, 2)
                if self._position < 0:
                    self._position = max(0, size - TAIL_BYTES)
                elif size < self._position:  # the file was rotated, and this is a new one
                    self._position = 0
                file.seek(self._position)
                data = file.read(TAIL_BYTES)
        except FileNotFoundError:
            return []
        end = data.rfind(b"\n") + 1
        self._position += end
        return [self._parse_line(line) for line in data[:end].decode(errors="replace").splitlines()]

    def _parse_line(self, line: str) -> tuple[int, str]:
        stamp, _, text = line.partition(" ")
        if stamp.isdigit() and len(stamp) >= 13:
            self._last_ms = int(stamp)
        else:
            text = line
        return self._last_ms, f"{format_time_of_day(self._last_ms)} {self._name:<12} {text}"
