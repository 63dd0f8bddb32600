"""Reads what the directory of a cluster says about it: cluster.json, and who holds its lock.

`directories.py` finds the directory, and `processes/datadir/workdir.py` writes its files.

A user or a cleaner of old files may delete or replace any of these files while the cluster runs. So
the supervisor also claims the directory itself, and writes the files again after a moment.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import shlex
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.addresses import format_address
from kcluster.basics.entry_names import Entry
from kcluster.basics.process_ids import COORDINATOR
from kcluster.config.releases import LIKE_KAFKA
from kcluster.errors import UsageError
from kcluster.supervisor_client.entries import CONTENTS, own_entries, own_names
from kcluster.supervisor_client.listener_options import ExtraListener, connectable_host
from kcluster.wire.security import Security
from kcluster.world import platform

FIRST_PORT: Final = 19092

SETTINGS_COPY: Final = ".kcluster_settings"
"""The second copy of cluster.json, from which a damaged or missing file is repaired."""

EPHEMERAL_NAME = re.compile(r"kcluster-[a-zA-Z0-9._-]+-[a-z0-9_]{8}")
"""Names that `tempfile.mkdtemp` gives to the directories of ephemeral clusters."""

KEPT_TOPICS_FILE: Final = ".kcluster_kept_topics"
"""In the coordinator's directory, the topics whose retention a restore has turned off."""

_KEEP_ALL_RECORDS: Final = {
    "log.retention.ms": "-1",
    "log.cleanup.policy": "",
    "log.cleaner.enable": "false",
    "offsets.retention.minutes": str(2**31 - 1),
}
"""Broker configs that delete no record which any other broker configs would keep."""

REWRITE_S: Final = 4.0
"""How long a command waits for the supervisor to write a lost cluster.json again."""


class BrokerEntry(msgspec.Struct):
    """One broker of the cluster, with the settings that stay when its process is restarted."""

    id: int
    port: int
    rack: str = ""
    """The rack of the broker; empty when it has none."""


class ClusterFile(msgspec.Struct):
    """The content of cluster.json."""

    name: str
    format: int = 1
    host: str = "127.0.0.1"
    """The addresses on which brokers listen, separated by commas."""
    advertise: str = ""
    """The host name that clients receive. When it is empty, each client receives the address to
    which it has connected."""
    has_containers: bool = False
    """Whether brokers also listen on the bridges to containers."""
    bridges: list[str] = []
    """The addresses of these bridges at the last start."""
    listeners: list[ExtraListener] = []
    first_id: int = 1
    """The id of the first broker of a new cluster; the others count up from it."""
    brokers: list[BrokerEntry] = msgspec.field(name="seats", default_factory=list)
    options: dict[str, str] = {}
    restart: str = "on-failure"
    transport: str = "ipc"
    is_ephemeral: bool = False
    incarnations_reserved: int = 0
    """An upper bound, exclusive, for the incarnation numbers in use. Each start of a server process
    gets a new number."""
    supervisor_pid: int = 0
    control_endpoint: str = ""
    sockets: str = ""
    directory: str = ""
    """The directory of this file at the last start.

    If it is not the file's current directory, the cluster was moved or copied since. Empty in files
    of older versions."""
    cluster_id: str = ""
    """The cluster id that clients receive. Empty for the id that the coordinator has generated."""
    security: Security = Security()
    registry_port: int = 0
    """The port of the schema registry; 0 when the cluster has none."""
    like_kafka: str = ""
    """The release of Apache Kafka that the cluster imitates (`--like-kafka`), such as "3.9"; empty
    for none."""
    option_sources: dict[str, str] = {}
    """Where each of `options` has come from: see `cluster/start_configs.py`. A config without a
    source stays until a start gives another value or removes it."""

    @property
    def settings(self) -> dict[str, str]:
        """The settings with which the servers start: `options`, and `like_kafka`."""
        return {**self.options, LIKE_KAFKA: self.like_kafka} if self.like_kafka else self.options

    @property
    def broker_session_ms(self) -> int:
        """How long the controller waits for a heartbeat before it fences a broker."""
        from kcluster.config import Settings  # noqa: PLC0415 - few commands need the settings

        return Settings(self.settings).int("broker.session.timeout.ms")

    @property
    def server_ids(self) -> list[int]:
        """The ids of the coordinator and of all brokers."""
        return [COORDINATOR, *(broker.id for broker in self.brokers)]

    @property
    def hosts(self) -> list[str]:
        """The addresses of `host` as a list."""
        return self.host.split(",")

    @property
    def local_host(self) -> str:
        """The host at which programs on this machine reach the brokers."""
        return self.advertise or connectable_host(self.hosts[0])

    @property
    def bootstrap(self) -> str:
        return ",".join(format_address(self.local_host, broker.port) for broker in self.brokers)

    @property
    def registry_url(self) -> str:
        """The URL of the schema registry; empty when the cluster has none."""
        if not self.registry_port:
            return ""
        scheme = "https" if self.security.has_tls else "http"
        return f"{scheme}://{format_address(self.local_host, self.registry_port)}"


_DECODER: Final = msgspec.json.Decoder(ClusterFile)
"""The decoder of cluster.json.

It is created at import time, because msgspec 0.22 crashes when one thread decodes a class while
another thread examines that class for its first use."""


def read_cluster(directory: Path) -> ClusterFile | None:
    """Read cluster.json. None when the directory has no cluster.

    Raises UsageError when the file is damaged, or is missing beside the data of a cluster."""
    path = directory / "cluster.json"
    try:
        data = path.read_bytes()
    except FileNotFoundError, NotADirectoryError:
        if _has_lost_cluster_file(directory):
            why = "the directory still has the data of a cluster"
            raise UsageError(f"{path} is missing", why, _repair_hint(path)) from None
        return None
    except OSError as error:
        raise UsageError(f"cannot read {path}", str(error.strerror), "kcluster ls") from error
    try:
        return _DECODER.decode(data)
    except msgspec.DecodeError as error:
        why = str(error) if data else "it is empty"
        raise UsageError(f"{path} is damaged", why, _repair_hint(path)) from error


def _has_lost_cluster_file(directory: Path) -> bool:
    """Whether a directory without cluster.json has the data of a stopped cluster that lasts.

    A snapshot has the directories of servers too, but neither logs nor the copy of the settings."""
    try:
        # Only a lasting cluster has the copy, but earlier releases did not write it.
        seems_lasting = (directory / "logs").is_dir() and not EPHEMERAL_NAME.fullmatch(
            directory.name
        )
        if not (seems_lasting or (directory / SETTINGS_COPY).exists()):
            return False
        if not own_entries(directory, Entry.SERVER, Entry.IN_SERVER):
            return False
    except OSError:
        return False
    return not platform.is_directory_claimed(directory)


def _repair_hint(path: Path) -> str:
    """Return how to write a cluster.json that keeps the data, and admits no more clients."""
    directory = path.parent
    try:
        cluster = _DECODER.decode((directory / SETTINGS_COPY).read_bytes())
        effect = "which restores the settings of the last start"
    except OSError, msgspec.DecodeError:
        cluster = _strictest_cluster_file(directory)
        effect = (
            "which turns off retention and compaction and turns on --auth scram and --acls, because"
            " the earlier settings are unknown; then start the cluster with all the options that"
            " it had, or with --no-auth --no-acls if it was open, and turn retention on again as"
            " docs/reference/directories.md in kcluster's repository says"
            ' (for --like-kafka 3.9, add "like_kafka":"3.9" to the file)'
        )
    defaults = msgspec.to_builtins(ClusterFile(""))
    fields = msgspec.to_builtins(cluster).items()
    replacement = {name: value for name, value in fields if value != defaults[name]}
    return (
        f"to keep the data, run `{write_command(path, replacement)}`, {effect};"
        " to delete the cluster and its snapshots instead,"
        f" run `rm -r {shlex.quote(str(directory))}`"
    )


def _strictest_cluster_file(directory: Path) -> ClusterFile:
    """Return settings for a cluster whose own are unknown, with the brokers that have data."""
    from kcluster.supervisor_client.sasl_mechanisms import parse_mechanisms  # noqa: PLC0415 - rarely needed

    brokers = brokers_with_data(directory)
    has_tls = os.path.exists(security_dir(directory) / "broker.pem")  # noqa: PTH110 - never raises
    return ClusterFile(
        name="recovered",  # The next start stores the real name, as after a rename.
        directory=str(directory),
        first_id=brokers[0].id if brokers else 1,
        brokers=brokers,
        options=_KEEP_ALL_RECORDS | ({"ssl.client.auth": "required"} if has_tls else {}),
        security=Security(has_tls=has_tls, mechanisms=parse_mechanisms("scram"), has_acls=True),
    )


def topics_kept_by_restore(directory: Path) -> list[str]:
    try:
        return (directory / "coordinator" / KEPT_TOPICS_FILE).read_text(errors="replace").split()
    except OSError:
        return []


def brokers_with_data(directory: Path) -> list[BrokerEntry]:
    """Return the brokers that have a directory in a cluster or a snapshot, with default ports."""
    ids = sorted(int(name.removeprefix("broker-")) for name in own_names(directory, Entry.BROKER))
    return [BrokerEntry(id, FIRST_PORT + index) for index, id in enumerate(ids)]


def write_command(path: Path, content: object) -> str:
    """Return a shell command that writes `content` to the file as JSON."""
    import json  # noqa: PLC0415 - rarely needed; unlike msgspec, it takes any path

    text = json.dumps(msgspec.to_builtins(content), separators=(",", ":"))
    return f"printf %s {shlex.quote(text)} > {shlex.quote(str(path))}"


def await_cluster_file(name: str, directory: Path) -> ClusterFile | None:
    """Read cluster.json as `read_cluster` does, but wait for the supervisor of a running cluster to
    write a missing or damaged file again. Raises UsageError when the supervisor does not."""
    for _ in clock.attempts_within(REWRITE_S, pause_s=0.02):
        with contextlib.suppress(UsageError):
            if (cluster := read_cluster(directory)) is not None:
                return cluster
        if lock_holder_pid(directory) is None:
            return read_cluster(directory)
    raise UsageError(
        f"cluster {name} is running, but {directory / 'cluster.json'} is missing or damaged",
        "its supervisor has not written the file again",
        f"kcluster down --force -c {name}",
    )


def has_cluster(directory: Path) -> bool:
    """Whether the directory has the files of a cluster, or a supervisor has locked it.

    False also when it cannot be read, for example because a disk has failed."""
    try:
        if (directory / "cluster.json").exists() or lock_holder_pid(directory) is not None:
            return True
        return _has_lost_cluster_file(directory)
    except OSError:
        return False


def taken_names(directory: Path) -> list[str]:
    """Return the names in a directory that a new cluster would take for its own, and delete later.

    The leftovers of a start that was killed, or that an older version refused, do not count.
    Neither does a directory that a purge has left because of a user's entries in it."""
    names = set(own_names(directory, Entry.IN_CLUSTER))
    if "lock" in names:
        # A start creates the lock file first. Without it, somebody else has created these
        # directories, and they would be deleted with the cluster.
        names -= {"logs", "security"}
    for kind, contents in CONTENTS.items():
        for name in own_names(directory, kind):
            if not own_names(directory / name, contents):
                names.discard(name)
    return sorted(names - {"lock", "cluster.json.tmp", SETTINGS_COPY, f"{SETTINGS_COPY}.tmp"})


def is_free_for_new_cluster(directory: Path) -> bool:
    """Whether the directory is missing, or has nothing that would be deleted with a cluster."""
    try:
        return not taken_names(directory)
    except OSError:
        return False


def security_dir(directory: Path) -> Path:
    """Return where the cluster in this directory has its certificates, keys and passwords."""
    return directory / "security"


def lock_holder_pid(directory: Path) -> int | None:
    """Return the pid of the supervisor that uses this directory of a cluster, 0 if no file tells
    its pid, or None if there is no supervisor."""
    if (holder := _pid_in_lock_file(directory)) is not None:
        return holder
    return recorded_supervisor_pid(directory) if platform.is_directory_claimed(directory) else None


def server_pid(data_dir: Path) -> int | None:
    """Return the pid of the server that has locked this data directory, 0 if no file tells its pid,
    or None if the directory is not locked."""
    if (holder := _pid_in_lock_file(data_dir)) is not None:
        return holder
    return None if read_if_locked(data_dir) is None else 0


def _pid_in_lock_file(directory: Path) -> int | None:
    content = read_if_locked(directory / "lock")
    if content is None:
        return None
    return int(content) if content.isdigit() else 0


def recorded_supervisor_pid(directory: Path) -> int:
    """Return the pid in cluster.json, or 0. That process may have exited long ago."""
    try:
        cluster = read_cluster(directory)
    except UsageError:
        return 0
    return 0 if cluster is None else cluster.supervisor_pid


def read_if_locked(path: Path) -> bytes | None:
    """Return the first bytes of a file on which a process has an exclusive lock, and otherwise
    None. A locked directory has no bytes."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        with contextlib.suppress(OSError):
            return os.pread(fd, 32, 0).strip()
        return b""
    finally:
        os.close(fd)
    return None
