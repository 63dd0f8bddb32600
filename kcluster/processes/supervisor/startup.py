"""Handles the request of the program that started the supervisor, and runs the cluster until it
stops.

That program (the command line, the library or a test) is called the starter. It writes a request to
our standard input and reads lines of progress from our standard output, as `wire/bus/control.py`
describes. It may exit at any time.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import select
import signal
import time
import traceback
from itertools import cycle, islice
from pathlib import Path

import msgspec

from kcluster.basics import extras
from kcluster.basics.command_hints import program_name, runnable
from kcluster.basics.limits import DEFAULT_BROKERS
from kcluster.basics.process_ids import SUPERVISOR, process_name
from kcluster.config.principal_settings import stored_setting_warnings
from kcluster.errors import InvalidInput, UsageError
from kcluster.processes.datadir import certificates
from kcluster.processes.datadir.small_files import open_process_log
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.inherited_state import detach_stdin_and_stdout
from kcluster.processes.network.listeners import (
    apply_listener_options,
    describe_remote_access,
    normalize_listeners,
)
from kcluster.processes.supervisor.commands import CommandHandler
from kcluster.processes.supervisor.control_server import ControlServer
from kcluster.processes.supervisor.deletion_watch import DeletionWatch
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.spawner import Spawner
from kcluster.processes.supervisor.supervisor import StartFailed, Supervisor
from kcluster.supervisor_client.cluster_file import ClusterFile, lock_holder_pid, read_cluster
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.directories import ClusterInUse, cluster_directory
from kcluster.supervisor_client.emulated_release import parse_kafka_release, require_same_release
from kcluster.supervisor_client.option_names import option_name, start_hint, use_option_spelling
from kcluster.wire.bus import control as c
from kcluster.wire.security import Security
from kcluster.world import platform
from kcluster.world.descriptors import require_descriptors
from kcluster.world.process_table import ProcessExitWatcher

REQUEST_READ_BYTES = 1 << 16
STOP_TIMEOUT_MS = 30_000

JOIN_POLL_S = 0.02
"""How often a start checks whether another supervisor of the same cluster has finished."""

TOLD_AFTER_S = 2.0
"""After this time the user is told that the start waits for another supervisor."""

LOG_LINES_SHOWN = 8
"""The number of log lines that are shown of a process that ended during its start."""


class ParentChannel:
    """Sends lines to the program that started the supervisor.

    When that program has exited, the lines are dropped.

    The library reads nothing more once the cluster is up, and a terminal can be stopped. So lines
    about progress are also dropped when they do not fit into the pipe: the cluster must not wait.
    """

    def __init__(self) -> None:
        self._begin_ns = time.monotonic_ns()

    def write(self, line: c.Line) -> None:
        """Write one line of JSON to the starter, and set `elapsed_ms` if it reports progress."""
        if isinstance(line, c.Progress):
            if line.event != "up" and not _is_stdout_writable():
                return
            elapsed_ms = round((time.monotonic_ns() - self._begin_ns) / 1e6, 1)
            line = msgspec.structs.replace(line, elapsed_ms=elapsed_ms)
        with contextlib.suppress(OSError):
            os.write(1, msgspec.json.encode(line) + b"\n")

    def report_ready(self, process: ServerProcess) -> None:
        self.write(c.Progress("ready", process.id, f"pid {process.pid}"))

    def report_recovery(self, process: ServerProcess) -> None:
        if process.recovered is not None:
            done, total = process.recovered
            self.write(c.Progress("recovering", process.id, done_bytes=done, total_bytes=total))


def _is_stdout_writable() -> bool:
    """Whether our output takes a line without waiting.

    For a pipe, Linux says so when there is room for 4096 bytes (pipe(7), PIPE_BUF)."""
    return bool(select.select([], [1], [], 0)[1])


def run_supervisor(spawner: Spawner) -> int:
    """Read the request of the starter, run the cluster, and return the exit code."""
    gc.freeze()
    gc.enable()
    request = b""
    while b"\n" not in request:
        data = os.read(0, REQUEST_READ_BYTES)
        if not data:
            return 0  # the starter does not need a supervisor after all
        request += data
    # The starter may have written "stop" already. That is handled later.
    request, _, more = request.partition(b"\n")
    up = msgspec.json.decode(request, type=c.Up)
    with use_option_spelling(up.reader):
        return _run_cluster(up, spawner, more)


def _run_cluster(up: c.Up, spawner: Spawner, unread_input: bytes) -> int:
    """Lock the cluster's directory, run the cluster, and return the exit code.

    `unread_input` is what the starter has written after its request."""
    starter = ParentChannel()
    try:
        up = normalize_request(up)
        workdir = _lock_dir_unless_running(up, starter)
    except UsageError as error:
        starter.write(c.Refused.from_error(error))
        return error.exit_code
    except OSError as error:
        starter.write(_os_error_response(up, error))
        return 1
    if workdir is None:
        return 0
    if isinstance(workdir, c.Running):
        starter.write(workdir)
        return 1
    if workdir.is_fresh:
        starter.write(c.Progress("emptied", text=str(workdir.directory)))
    try:
        return asyncio.run(_supervise(up, workdir, spawner, starter, unread_input))
    except OSError as error:
        starter.write(_os_error_response(up, error))
        with contextlib.suppress(OSError):  # the log is on the same disk
            traceback.print_exc()
        return 1


def normalize_request(up: c.Up) -> c.Up:
    """Return the start request with its listener addresses and its Kafka release (`--like-kafka`)
    in canonical form. Raises UsageError when an address or the release is invalid."""
    up = normalize_listeners(up)
    return msgspec.structs.replace(up, like_kafka=parse_kafka_release(up.like_kafka))


def _os_error_response(up: c.Up, error: OSError) -> c.Refused:
    """The response when the operating system refuses something, for example because the disk is
    full or the directory belongs to another user."""
    where = f" at {error.filename}" if error.filename else ""
    hint = start_hint(name=up.name, directory="PATH")
    if up.is_ephemeral:
        hint = "TMPDIR=PATH, a directory on another disk"
    return c.Refused(f"cluster {up.name} cannot start", f"{error.strerror or error}{where}", hint)


def _lock_dir_unless_running(up: c.Up, starter: ParentChannel) -> Workdir | c.Running | None:
    """Lock the directory of the cluster and return it.

    If the cluster runs already, return instead how it differs from the request. This waits while
    another supervisor starts or stops the cluster, and returns None if the calling program gives up
    meanwhile."""
    directory = Path(up.directory) if up.directory else None
    begin_s = time.monotonic()
    has_told = False
    while True:
        try:
            return _lock_dir_and_configure(up)
        except UsageError as error:
            cluster_dir = directory or cluster_directory(up.name)
            pid = lock_holder_pid(cluster_dir)
            stored = read_cluster(cluster_dir)
            is_in_use = pid is not None or isinstance(error, ClusterInUse)
            if not is_in_use or (stored and stored.name != up.name):
                raise
            running = describe_if_running(up, cluster_dir, pid, stored)
            waited_s = time.monotonic() - begin_s
            if running is not None:
                return running
            if waited_s > up.timeout_ms / 1000:
                raise
            if waited_s > TOLD_AFTER_S and not has_told:
                has_told = True
                holder = f"pid {pid}" if pid else "a supervisor"
                text = f"waiting for {holder}, which is starting or stopping cluster {up.name}"
                starter.write(c.Progress("waiting", text=text))
        if select.select([0], [], [], JOIN_POLL_S)[0]:
            return None  # the starter has written "stop", or has ended


def describe_if_running(
    up: c.Up, directory: Path, pid: int | None, cluster: ClusterFile | None
) -> c.Running | None:
    """Describe the cluster that already runs in the directory under the supervisor `pid`, and how
    it differs from the options in `up`. Returns None while it starts or stops.

    Raises UsageError when the supervisor does not respond."""
    if cluster is None or cluster.supervisor_pid != pid or not cluster.control_endpoint:
        return None
    with ControlClient(cluster.control_endpoint, up.name, pid) as control:
        if control.describe().phase != "up":
            return None
    if not up.is_fresh:
        require_same_release(cluster, up.like_kafka)
    differences = _list_option_differences(up, cluster)
    hint = _broker_count_hint(up, cluster) if len(differences) == 1 else ""
    return c.Running(up.name, str(directory), cluster.bootstrap, differences, hint)


def _lock_dir_and_configure(up: c.Up) -> Workdir:
    """Lock the directory of the cluster, and apply the requested settings, brokers and ports to
    it."""
    _require_descriptors(up)
    workdir = Workdir.lock_and_load(
        up.name,
        Path(up.directory) if up.directory else None,
        is_ephemeral=up.is_ephemeral,
        in_memory=up.in_memory,
        is_fresh=up.is_fresh,
    )
    try:
        cluster = workdir.cluster
        if cluster.is_ephemeral:
            platform.skip_syncs()
        _set_first_id(up, cluster)
        require_same_release(cluster, up.like_kafka)
        cluster.like_kafka = up.like_kafka or cluster.like_kafka
        apply_listener_options(cluster, up)
        cluster.restart = up.restart if up.restart is not None else cluster.restart
        if up.options is not None:
            cluster.options = up.options
            cluster.option_sources = up.option_sources or {}
        cluster.transport = up.transport if up.transport is not None else cluster.transport
        cluster.security = _resolve_security(up, cluster)
        has_registry = bool(cluster.registry_port) if up.has_registry is None else up.has_registry
        if has_registry:
            extras.require_extra("registry", "the schema registry")
        if cluster.security.has_tls:
            # Making a certificate can take long, and another program could take a port that was
            # chosen earlier.
            hosts = certificates.certificate_hosts(cluster)
            addresses = certificates.listen_addresses(cluster)
            certificates.ensure_certificate(workdir.security_dir, hosts, addresses)
            certificates.require_usable_certificate(workdir.security_dir)
            # The registry and brokers that verify their clients cannot start without ca.pem.
            client_auth = cluster.options.get("ssl.client.auth", "none")
            if has_registry or (client_auth != "none" and not cluster.security.mechanisms):
                certificates.require_intact_ca(workdir.security_dir, ["ca.pem"])
            workdir.notes += certificates.damaged_ca_notes(workdir.security_dir)
        count = up.brokers or len(cluster.brokers) or DEFAULT_BROKERS
        workdir.assign_broker_ports(
            count,
            up.port,
            is_any_port=up.is_any_port,
            rotates_ports=up.rotates_ports,
            racks=up.racks,
        )
        if has_registry:
            workdir.bind_registry_port(is_any_port=up.is_any_port)
        else:
            cluster.registry_port = 0
        cluster.supervisor_pid = os.getpid()
        cluster.control_endpoint = ""
        workdir.create_socket_dir()
        workdir.commit_start()
    except UsageError, OSError:
        workdir.abort_start()
        raise
    return workdir


def _require_descriptors(up: c.Up) -> None:
    """Raise UsageError when the limit of open files is too low for the brokers of the cluster."""
    brokers = up.brokers
    if not (brokers or up.is_fresh):
        stored = read_cluster(Path(up.directory) if up.directory else cluster_directory(up.name))
        brokers = len(stored.brokers) if stored else None
    require_descriptors(brokers or DEFAULT_BROKERS, f"cluster {up.name} cannot start")


def _resolve_security(up: c.Up, cluster: ClusterFile) -> Security:
    """Return the requested security settings, with the stored settings as defaults.

    Raises UsageError when clients could bypass authentication."""
    stored = cluster.security
    wanted = Security(
        stored.has_tls if up.has_tls is None else up.has_tls,
        stored.mechanisms if up.mechanisms is None else up.mechanisms,
        stored.has_acls if up.has_acls is None else up.has_acls,
    )
    if cluster.transport == "tcp" and (wanted.mechanisms or wanted.has_acls):
        raise InvalidInput(
            f"--transport tcp cannot be used with {option_name('auth')} or {option_name('acls')}",
            "every user of this machine could connect to the ports between the cluster's processes,"
            " where nobody has to authenticate",
            f"kcluster up -c {up.name} --transport ipc",
        )
    return wanted


def _set_first_id(up: c.Up, cluster: ClusterFile) -> None:
    """Store the requested id of the first broker.

    Raises UsageError when the cluster already has brokers with other ids."""
    if up.first_id is None or up.first_id == cluster.first_id:
        return
    if cluster.brokers:
        ids = ", ".join(str(broker.id) for broker in cluster.brokers)
        raise UsageError(
            f"the broker ids of cluster {up.name} begin at {cluster.first_id}, not {up.first_id}",
            f"its brokers are {ids}, and a broker keeps its id",
            start_hint(name="OTHER", first_id=up.first_id),
        )
    cluster.first_id = up.first_id


def _broker_count_hint(up: c.Up, cluster: ClusterFile) -> str:
    """Return the `add-broker` or `remove-broker` command to suggest, or an empty string.

    There is a command when the request asks for another number of brokers than the running cluster
    has."""
    if up.brokers is None or up.brokers == len(cluster.brokers):
        return ""
    if up.brokers > len(cluster.brokers):
        return f"kcluster add-broker -c {up.name}"
    return f"kcluster remove-broker {cluster.brokers[-1].id} -c {up.name}"


def _list_option_differences(up: c.Up, cluster: ClusterFile) -> list[str]:
    first_port = cluster.brokers[0].port if cluster.brokers else None
    listen = None if up.listen is None else " ".join(up.listen)
    auth = None
    if up.mechanisms is not None:
        auth = ",".join(up.mechanisms) or "none"
    broker_racks = islice(cycle(up.racks or [""]), up.brokers or len(cluster.brokers))
    racks = None if up.racks is None else ",".join(broker_racks)
    pairs: list[tuple[str, object, object]] = [
        ("brokers", up.brokers, len(cluster.brokers)),
        ("first-id", up.first_id, cluster.first_id),
        ("port", None if up.is_any_port else up.port, first_port),
        ("host", up.host, cluster.host),
        ("advertise", up.advertise, cluster.advertise),
        ("containers", up.has_containers, cluster.has_containers),
        ("listen", listen, " ".join(listener.text for listener in cluster.listeners)),
        ("restart", up.restart, cluster.restart),
        ("transport", up.transport, cluster.transport),
        ("tls", up.has_tls, cluster.security.has_tls),
        ("auth", auth, ",".join(cluster.security.mechanisms) or "none"),
        ("acls", up.has_acls, cluster.security.has_acls),
        ("schema-registry", up.has_registry, bool(cluster.registry_port)),
        ("racks", racks, ",".join(broker.rack for broker in cluster.brokers)),
        ("ephemeral", up.is_ephemeral or None, cluster.is_ephemeral),
        ("fresh", up.is_fresh or None, False),
    ]
    for key, value in (up.options or {}).items():
        pairs.append((f"-X {key}", value, cluster.options.get(key)))
    for key in up.unset_options:
        if key in cluster.options:
            pairs.append((f"-X {key}", "the default", cluster.options[key]))
    return [
        f"{name}: requested {requested}, running with {_format_option_value(current)}"
        for name, requested, current in pairs
        if requested is not None and requested != current
    ]


def _format_option_value(value: object) -> str:
    return "the default" if value is None else str(value)


async def _supervise(
    up: c.Up, workdir: Workdir, spawner: Spawner, starter: ParentChannel, unread_input: bytes
) -> int:
    loop = asyncio.get_running_loop()
    cluster = workdir.cluster
    try:
        log = open_process_log(workdir.log_path(SUPERVISOR))
        os.dup2(log, 2)
        os.close(log)
        program_name()  # The path in the notes of the start is relative to the user's directory.
        os.chdir(workdir.directory)
        await spawner.connect_to_zygote(workdir.log_path(SUPERVISOR))
        supervisor = Supervisor(workdir, spawner, loop)
        cluster.control_endpoint = workdir.control_endpoint()
        commands = CommandHandler(supervisor)
        control = ControlServer(cluster.control_endpoint, commands, loop)
        workdir.save_cluster_file()
    except OSError:  # the disk is full
        workdir.abort_start()
        raise
    deletion_watch = DeletionWatch(supervisor, commands, control, loop)
    stop_handler = _StopRequestHandler(supervisor, commands, loop)
    stop_handler.listen(in_foreground=not up.is_detached)
    supervisor.on_ready = starter.report_ready
    supervisor.on_recovery = starter.report_recovery
    refused = None
    was_too_slow = False
    starting = asyncio.ensure_future(supervisor.up(up.timeout_ms))
    stop_handler.starting = starting
    stop_handler.handle_stop_lines(unread_input)
    try:
        await starting
        directory = str(workdir.directory)
        notes = _notes_after_start(workdir)
        starter.write(c.Progress("up", text=directory, bootstrap=cluster.bootstrap, notes=notes))
    except StartFailed as failed:
        refused = _start_failure_response(failed, workdir)
        was_too_slow = failed.process.has_pid
        await supervisor.down(0, is_forced=True)
        commands.ended.set()
    except asyncio.CancelledError:
        pass  # a request to stop came first, and `stops` carries it out
    if up.is_detached and refused is None:
        detach_stdin_and_stdout()
    await commands.ended.wait()
    deletion_watch.close()
    control.close()
    supervisor.close()
    if refused is None:
        workdir.release()
    else:
        workdir.roll_back_start()
        if not workdir.log_path(SUPERVISOR).exists():
            # The files of the cluster are deleted. What is left to examine is the machine.
            longer_timeout_hint = start_hint(timeout=max(1, up.timeout_ms // 500))
            hint = longer_timeout_hint if was_too_slow else "kcluster doctor"
            refused = msgspec.structs.replace(refused, hint=hint)
    if problem := refused or deletion_watch.problem:
        starter.write(problem)
        return 1
    starter.write(c.Progress("stopped"))
    return 0


def _notes_after_start(workdir: Workdir) -> list[str]:
    """Return the lines that the user sees when the cluster is up."""
    cluster = workdir.cluster
    notes = [f"schema registry: {cluster.registry_url}"] if cluster.registry_url else []
    if cluster.like_kafka:
        guide = "docs/guides/like-kafka.md in kcluster's repository"
        notes.append(f"like Kafka {cluster.like_kafka}: see {guide}")
    if cluster.security.text:
        notes.append(
            f"security: {cluster.security.text}; for clients: {runnable('kcluster env --help')}"
        )
    notes += describe_remote_access(cluster)
    return [*notes, *stored_setting_warnings(cluster.options), *workdir.notes]


def _start_failure_response(failed: StartFailed, workdir: Workdir) -> c.Refused:
    name = process_name(failed.process.id)
    path = workdir.log_path(failed.process.id)
    lines = []
    with contextlib.suppress(OSError):
        lines = path.read_text("utf-8", "replace").splitlines()[-LOG_LINES_SHOWN:]
    why = "\n".join([failed.reason, *(f"  | {line}" for line in lines)])
    return c.Refused(f"{name} did not start", why, f"less {path}")


class _StopRequestHandler(msgspec.Struct, eq=False):
    """Stops the cluster on SIGTERM or SIGINT.

    In the foreground, it also stops the cluster when the program that started the supervisor
    requests a stop or exits."""

    _supervisor: Supervisor
    _commands: CommandHandler
    _loop: asyncio.AbstractEventLoop
    _requests: int = 0
    _unread: bytes = b""
    starting: asyncio.Future[None] | None = None

    def listen(self, *, in_foreground: bool) -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            self._loop.add_signal_handler(number, self._request_stop)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)
        if in_foreground:
            self._loop.add_reader(0, self._read_input)
            # A child that the starter has forked may keep our standard input open, as with Python's
            # `multiprocessing`. So the end of the starter's process is watched, too.
            if starter_pid := os.getppid():  # 0 when it is outside of our container
                ProcessExitWatcher(
                    self._loop, starter_pid, lambda pid, status: self._request_stop()
                )

    def _read_input(self) -> None:
        data = os.read(0, 256)
        if not data:
            self._loop.remove_reader(0)
            self._request_stop()
            return
        self.handle_stop_lines(data)

    def handle_stop_lines(self, data: bytes) -> None:
        *lines, self._unread = (self._unread + data).split(b"\n")
        for line in lines:
            if line == b"kill":
                self._requests += 1
            if line in (b"stop", b"kill"):
                self._request_stop()

    def _request_stop(self) -> None:
        """Stop the cluster: cleanly at the first request, and by killing all processes at the
        second."""
        self._requests += 1
        if self.starting is not None:
            self.starting.cancel()
        self._supervisor.start_task(self._stop_cluster(is_forced=self._requests > 1))

    async def _stop_cluster(self, *, is_forced: bool) -> None:
        await self._supervisor.down(STOP_TIMEOUT_MS, is_forced=is_forced)
        self._commands.ended.set()
