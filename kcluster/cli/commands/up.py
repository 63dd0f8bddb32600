"""`kcluster up`: start a cluster, or report that it is running already.

The command sends the supervisor one line of JSON and reads lines of JSON back; their fields are
those of the structs in `wire/bus/control.py`. It does not import these structs, because the import
would take CPU time from the supervisor, which starts at the same time.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer

from kcluster.basics.model import COORDINATOR, REGISTRY, counted
from kcluster.cli.commands.top import show, why_no_tui
from kcluster.cli.framework import connection_options, defaults, output, prestart
from kcluster.cli.framework.broker_settings import broker_settings
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    check_choice,
    cluster_option,
    milliseconds,
    new_topic,
    rack_names,
    settings,
)
from kcluster.cli.framework.parameters import TYPED, flag, option, source_of
from kcluster.cli.framework.signal_handlers import handling
from kcluster.cli.framework.start_options import (
    FIRST_ID_MAX,
    Acls,
    AdvertisedHost,
    Auth,
    BrokerConfigs,
    LikeKafka,
    NewTopics,
    NoAuth,
    Racks,
    SchemaRegistry,
    Schemas,
    StartTimeout,
    Tls,
    first_broker_id,
    has_registry,
    sasl_mechanisms,
)
from kcluster.cli.reports.recovery import RecoveryLine
from kcluster.errors import EXIT_INTERRUPTED, InvalidInput, UsageError
from kcluster.processes.launch import Launch

if TYPE_CHECKING:
    from kcluster.cluster.project.file import Project

app = typer.Typer()

BROKERS_MAX = 64
RESTARTS = ("no", "on-failure", "always")
TUI_MODULE = "kcluster.tui.start"
CLUSTER_MODULE = "kcluster.cluster.cluster"


@app.command()
def up(
    context: typer.Context,
    brokers: int | None = option(
        "-n, --brokers N",
        "Number of brokers (new clusters have 3 by default).",
        min=1,
        max=BROKERS_MAX,
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    port: int | None = option(
        "-p, --port PORT",
        "Port of the first broker; the other brokers use the next ports.",
        min=1,
        max=65535,
    ),
    any_port: bool = flag("--any-port", "Choose other ports when the cluster's ports are in use."),
    first_id: int | None = option(
        "--first-id ID",
        "Id of the first broker of a new cluster (1 by default); the other brokers get"
        " the next ids.",
        min=0,
        max=FIRST_ID_MAX,
    ),
    like_kafka: LikeKafka = None,
    racks: Racks = None,
    host: str | None = option(
        "--host ADDRESS,...",
        "Addresses on which brokers listen (127.0.0.1 for a new cluster; 0.0.0.0 means"
        " all IPv4 addresses, :: all addresses). With 127.0.0.1, they also listen on ::1.",
    ),
    containers: bool | None = option(
        "--containers/--no-containers",
        "Also listen on the network bridges of Docker and Podman that exist now, for clients in"
        " containers.",
        show_default=False,
    ),
    listen: list[str] | None = option(
        "--listen ADDRESS:PORT=NAME",
        "Add a listener: the address and port of the first broker, and the host name that"
        " its clients get. With NAME:PORT, they also get other ports. Can be repeated; ''"
        " removes all.",
    ),
    advertise: AdvertisedHost = None,
    tls: Tls = None,
    auth: Auth = None,
    no_auth: NoAuth = False,
    acls: Acls = None,
    schema_registry: SchemaRegistry = None,
    schemas: Schemas = None,
    dir: Path | None = option("--dir DIR", "Directory for the cluster's data."),
    detach: bool = flag(
        "-d, --detach", "Run in the background; return when the cluster accepts writes."
    ),
    no_tui: bool = flag("--no-tui", "Stay in the foreground without opening the TUI."),
    restart: str | None = option(
        "--restart no|on-failure|always",
        "When to restart a server process that has ended (on-failure by default).",
    ),
    timeout: StartTimeout = "30s",
    fresh: bool = flag("--fresh", "Delete the cluster's existing data first."),
    ephemeral: bool = flag(
        "--ephemeral",
        "Keep the data in a temporary directory, and delete it when the cluster stops.",
    ),
    attached: bool = flag(
        "--attached",
        "For tests: choose a free name and free ports, print one line of JSON, run the commands on"
        " standard input, and end with it. Implies --ephemeral; see"
        " docs/guides/other-languages.md.",
    ),
    transport: str | None = option(
        "--transport ipc|tcp",
        "How the cluster's processes connect to each other: Unix sockets or TCP.",
    ),
    topic: NewTopics = None,
    metrics: int | None = option(
        "--metrics PORT",
        "Serve Prometheus metrics on this port while the cluster runs; 0 chooses a free port.",
        min=0,
        max=65535,
    ),
    config: BrokerConfigs = None,
    file: Path | None = option(
        "-f, --file FILE",
        "Read options from this file instead of ./kcluster.toml; see kcluster config --help.",
        is_eager=True,
        callback=defaults.take_file,
    ),
) -> int:
    """Start a cluster and open its TUI.

    The TUI is that of `kcluster top`. When you leave it, it asks whether the cluster shall keep
    running. With --no-tui, or without a terminal, no TUI opens: the command stays in the
    foreground, and Ctrl-C stops the cluster. A cluster that was started before keeps its data and
    its options. It gets the topics, users and so on of kcluster.toml; see docs/guides/project.md.

    \b
    kcluster up --brokers 5 --detach
    kcluster up --topic orders:6:3 -X log.retention.ms=60000
    kcluster up --brokers 6 --racks a,b,c
    kcluster up --like-kafka 3.9    # fails as slowly as production does
    kcluster up --containers        # for clients in containers; see docs/guides/connecting.md
    kcluster up --tls --auth scram --acls
    kcluster up --schema-registry   # see docs/guides/schemas.md
    """
    if attached:
        typed = {name for name in context.params if source_of(context, name) == TYPED}
        if "KCLUSTER_RUN" in os.environ and typed <= {"attached", "ephemeral", "quiet"}:
            from kcluster.cli.attached import serve

            prestart.take().close()
            serve(os.environ.get("KCLUSTER_CLUSTER", cluster), is_shared=True)
            return 0
        if other := typed & {"detach", "dir"}:
            why = "an attached cluster ends with this command"
            raise InvalidInput(f"--attached and --{min(other)} cannot be used together", why)
        # In a config file, these options are meant for the cluster that a developer keeps running.
        cluster = cluster if "cluster" in typed else f"test-{os.getpid()}"
        port, metrics = (
            (port if "port" in typed else None),
            (metrics if "metrics" in typed else None),
        )
        any_port, ephemeral, detach, dir, no_tui = any_port or not port, True, False, None, True
        output.be_quiet_if(is_wanted=True)
    topics = [new_topic(text) for text in topic or []]
    project = _project(file or defaults.PROJECT_FILE, topics)
    options = broker_settings(settings(config)) if config else None
    first_id = first_broker_id(first_id, options)
    restart, transport = restart and restart.lower(), transport and transport.lower()
    check_choice("--restart", restart, RESTARTS, "kcluster up --restart on-failure")
    check_choice("--transport", transport, ("ipc", "tcp"), "kcluster up --transport ipc")
    if ephemeral and dir is not None:
        raise InvalidInput("--ephemeral and --dir cannot be used together",
                         "an ephemeral cluster has a temporary directory",
                         "kcluster up --ephemeral")  # fmt: skip
    schema_registry = has_registry(context, schema_registry, schemas)
    if schemas is not None:
        from kcluster.processes.schemas import checked_directory

        schemas = checked_directory(schemas) if schema_registry else None
    has_tui = not (no_tui or detach or output.is_quiet()) and not why_no_tui()
    request = {
        "type": "Up",
        "name": cluster,
        "directory": str(dir.expanduser().resolve()) if dir is not None else None,
        "brokers": brokers,
        "port": port,
        "is_any_port": any_port,
        "host": host,
        "advertise": advertise,
        "has_containers": containers,
        "listen": listen,
        "restart": restart,
        "options": options or None,
        "is_ephemeral": ephemeral,
        "is_fresh": fresh,
        "is_detached": detach or has_tui,
        "timeout_ms": milliseconds(timeout),
        "transport": transport,
        "first_id": first_id,
        "like_kafka": like_kafka,
        "racks": None if racks is None else rack_names(racks, "kcluster up --racks a,b,c"),
        "has_tls": tls,
        "mechanisms": sasl_mechanisms(context, auth, no_auth),
        "has_acls": acls,
        "has_registry": schema_registry,
        "in_memory": attached,
    }
    if project is not None:
        request |= {
            name: value for name, value in _needs(project, request) if request[name] is None
        }
    starting = _Up(
        request, topics, project, has_tui=has_tui, is_attached=attached, metrics_port=metrics,
        schemas=schemas,
    )  # fmt: skip
    code = starting.run(prestart.take())
    if has_tui and not code:
        show(cluster, registry=connection_options.registry(cluster, None, None))
    return code


def _project(file: Path, topics: list[tuple[str, int, int]]) -> Project | None:
    """None without a file, so that nothing is imported for it."""
    if not file.is_file():
        return None
    from kcluster.cluster.project.file import project_of

    return project_of(file, topics)


def _needs(project: Project, request: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """The fields of the request that the tables need. A cluster keeps its own mechanisms."""
    if project.users:
        from kcluster.supervisor_client.find import locate, read_cluster
        from kcluster.supervisor_client.mechanisms import parse_mechanisms

        known = read_cluster(Path(request["directory"] or locate(request["name"])))
        if not (known and known.security.mechanisms) or request["is_fresh"]:
            yield "mechanisms", parse_mechanisms("scram")
    if project.acls:
        yield "has_acls", True
    if project.schemas:
        yield "has_registry", True


class _Up:
    """One run of `kcluster up`: sends the request to the supervisor and prints its progress."""

    def __init__(
        self,
        request: dict[str, Any],
        topics: list[tuple[str, int, int]],
        project: Project | None,
        *,
        has_tui: bool,
        is_attached: bool,
        metrics_port: int | None,
        schemas: Path | None,
    ) -> None:
        self._request = request
        self._metrics_port = metrics_port
        self._exit_code = 0
        """Exit code once the cluster is up. Not 0 when one of `_start_extras` has failed."""
        self._name: str = request["name"]
        self._topics = topics
        self._project = project
        self._is_attached = is_attached
        self._schemas = schemas
        self._has_tui = has_tui
        """Whether the TUI opens next. The cluster then runs in the background, and the user
        decides on leaving the TUI whether to stop it."""
        self._recovery = RecoveryLine()
        self._interrupts = 0
        self._passed_on = 0
        """How many of the interrupts the supervisor was told."""
        self._is_starting = False
        """Whether the supervisor has started a server, and therefore handles signals."""
        self._is_up = False
        self._launch: Launch | None = None

    def run(self, launch: Launch) -> int:
        self._launch = launch
        with handling((signal.SIGINT, signal.SIGTERM), self._interrupted):
            launch.write(json.dumps(self._request).encode())
            if self._has_tui or self._is_attached:
                # The code that is needed next is imported while the brokers start.
                module = TUI_MODULE if self._has_tui else CLUSTER_MODULE
                threading.Thread(
                    target=importlib.import_module, args=(module,), daemon=True
                ).start()
            running = self._follow(launch)
            if running is None:
                return self._conclude(launch)
        return EXIT_INTERRUPTED if self._interrupts else self._attach(running)

    def _follow(self, launch: Launch) -> dict[str, Any] | None:
        """Print the lines of the supervisor. Returns the line that says that the cluster is
        running already, if it comes."""
        for text in launch.lines():
            line: dict[str, Any] = json.loads(text)
            match line["type"]:
                case "Progress":
                    if line["event"] != "waiting" and not self._is_starting:
                        self._is_starting = True
                        self._pass_on_interrupts()
                    self._progress(line)
                case "Refused":
                    launch.wait()
                    kind = UsageError.kind_of(line["exit_code"])
                    raise kind(line["what"], line["why"], line["hint"])
                case "Running":
                    launch.wait()
                    return line
        return None

    def _conclude(self, launch: Launch) -> int:
        is_detached = self._request["is_detached"]
        if is_detached and self._is_up and not self._interrupts:
            launch.close()
            return self._exit_code
        code = launch.wait()
        if self._is_up and code == 0 and not is_detached:
            return self._exit_code
        if self._interrupts:
            return EXIT_INTERRUPTED
        raise UsageError(
            "the supervisor ended before the cluster was up",
            f"its exit code was {code}",
            f"kcluster logs supervisor -c {self._name}",
        )

    def _progress(self, line: dict[str, Any]) -> None:
        match line["event"]:
            case "waiting":
                output.note(line["text"])
            case "recovering":
                self._recovery.show(line["id"], line["done_bytes"], line["total_bytes"])
            case "ready":
                self._recovery.end(line["id"])
                names = {COORDINATOR: "coordinator", REGISTRY: "registry"}
                who = names.get(line["id"]) or f"broker {line['id']}"
                output.tick(f"{who:<12} {line['text']:<16} {line['elapsed_ms']:>6.0f} ms")
            case "up" if self._is_attached:
                self._is_up = True
                self._serve_commands()
            case "up":
                self._is_up = True
                self._create_topics()
                output.note(f"cluster {self._name} accepts writes; its data is in {line['text']}")
                output.note("bootstrap address:")
                output.data(line["bootstrap"])
                for note in line["notes"]:
                    output.note(note)
                self._start_extras()
                self._hints()
            case "stopped":
                output.note(f"cluster {self._name} is down")

    def _serve_commands(self) -> None:
        """The cluster ends when this returns. No test gets a cluster that lacks something."""
        from kcluster.cli.attached import serve

        assert self._launch is not None
        try:
            self._create_topics()
            self._start_extras()
            if not self._exit_code:
                serve(self._name)
        finally:
            output.be_quiet_if(is_wanted=True)
            self._launch.write(b"kill")  # Data that is deleted needs no clean shutdown.

    def _hints(self) -> None:
        output.note("try next:")
        for command in ("produce orders", "kill-broker --random", "top"):
            output.note(f"  kcluster {command}{cluster_option(self._name)}")
        if not self._request["is_detached"]:
            output.note("Ctrl-C stops the cluster and keeps its data")

    def _create_topics(self) -> None:
        declared = self._project.topics if self._project else {}
        if topics := [each for each in self._topics if each[0] not in declared]:
            from kcluster.cli.commands.topic import create_topics

            create_topics(self._name, topics)

    def _start_extras(self) -> None:
        """Register schemas, apply the project's file, and serve metrics. The cluster is up, so that
        an error in one of these does not end the command."""
        for step in (self._register_schemas, self._apply_project, self._serve_metrics):
            try:
                step()
            except UsageError as problem:
                output.error(problem)
                self._exit_code = problem.exit_code

    def _register_schemas(self) -> None:
        if self._schemas is not None:
            from kcluster.processes.schemas import register

            count = register(self._name, self._schemas, output.note)
            output.note(f"registered {counted(count, 'schema')} from {self._schemas}")

    def _apply_project(self) -> None:
        project = self._project
        if project is None and not (self._topics or self._schemas):
            return
        from kcluster.cluster.project.origin import Origin
        from kcluster.supervisor_client.find import locate

        file = project.path if project is not None else None
        Origin(str(file or ""), self._topics, str(self._schemas or "")).save(locate(self._name))
        if project:
            from kcluster.cluster import Cluster
            from kcluster.cluster.project.apply import apply

            with Cluster.attach(self._name) as cluster:
                apply(project, cluster, output.note)
            output.tick(f"applied {file}")

    def _serve_metrics(self) -> None:
        if self._metrics_port is not None:
            from kcluster.cli.commands.metrics import serve_beside

            output.note(f"metrics: {serve_beside(self._name, self._metrics_port)}")

    def _attach(self, running: dict[str, Any]) -> int:
        if self._is_attached:
            why = "an attached cluster is a new one"
            raise UsageError(f"cluster {self._name} is already running", why, "leave out -c")
        if running["differences"]:
            raise UsageError(
                f"cluster {self._name} is already running with other options",
                "; ".join(running["differences"]),
                running["hint"] or f"kcluster down -c {self._name}, or kcluster up -c OTHER",
            )
        output.note(
            f"cluster {self._name} is already running; its data is in {running['directory']}"
        )
        self._create_topics()
        output.data(running["bootstrap"])
        self._start_extras()
        return self._exit_code

    def _interrupted(self, number: int, frame: object) -> None:
        """Signal handler: the first signal stops the cluster cleanly, the second one kills it."""
        self._interrupts += 1
        self._pass_on_interrupts()  # first, because the terminal may not take the note
        if self._interrupts == 1:
            # The signal may have interrupted another note, which Python reports as RuntimeError.
            with contextlib.suppress(OSError, RuntimeError):
                if sys.stderr.isatty():
                    sys.stderr.write("\n")
                output.note("stopping the cluster; press Ctrl-C again to kill it")

    def _pass_on_interrupts(self) -> None:
        """The supervisor of a cluster in the background reads no lines, so it gets a signal."""
        assert self._launch is not None
        is_detached = self._request["is_detached"]
        while self._passed_on < self._interrupts and (self._is_starting or not is_detached):
            self._passed_on += 1
            if is_detached:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(self._launch.pid, signal.SIGTERM)
            else:
                self._launch.write(b"stop" if self._passed_on == 1 else b"kill")
