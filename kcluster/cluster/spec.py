"""`ClusterSpec` has all that is known of a cluster before it starts.

`kcluster up`, `run`, `test-app`, `chaos run`, the pytest plugin and `Cluster` make one, and give it
to `starting.start`. This module imports little, because `up` needs it while the supervisor starts.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from kcluster.basics.command_hints import nearest_project_file
from kcluster.basics.limits import DEFAULT_BROKERS, FIRST_ID_MAX
from kcluster.basics.quantities import parse_integer
from kcluster.config.values import stringify_configs
from kcluster.errors import ArgumentError, InvalidInput, Unhealthy, check_choice
from kcluster.supervisor_client.cluster_file import BrokerEntry, ClusterFile, read_cluster
from kcluster.supervisor_client.deletion import Requester, permit_deletion
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.emulated_release import parse_kafka_release
from kcluster.supervisor_client.option_names import (
    FrontEnd,
    option_name,
    start_hint,
    use_option_spelling,
)
from kcluster.supervisor_client.sasl_mechanisms import parse_mechanisms
from kcluster.wire.security import Security

if TYPE_CHECKING:
    from kcluster.cluster.project.initial_content import InitialContent
    from kcluster.text_formats.jsonl import InputRecord

CHOICES: Final = {"restart": ("no", "on-failure", "always"), "transport": ("ipc", "tcp")}


def parse_topic_option(text: str) -> tuple[str, int, int]:
    """Parse `--topic orders:6:3` into (name, partitions, replication factor).

    A number that is left out is -1, which means the cluster's default.
    """
    name, *numbers = text.split(":")
    with contextlib.suppress(ValueError):
        counts = [parse_integer(number) for number in numbers]
        if name and len(counts) <= 2 and all(count > 0 for count in counts):
            partitions, replicas = (*counts, -1, -1)[:2]
            return name, partitions, replicas
    raise InvalidInput(
        f"--topic {text!r} is not NAME[:PARTITIONS[:REPLICAS]]",
        "PARTITIONS and REPLICAS are numbers, at least 1",
        "--topic orders:6:3",
    ).about(text)


def data_dir(name: str, directory: str | Path | None) -> Path:
    """Return where a start with this name and this option --dir finds the cluster's data."""
    if directory:
        return Path(directory).expanduser().resolve()
    return cluster_directory(name)


class ClusterSpec(msgspec.Struct, kw_only=True):
    """The settings with which a cluster is started.

    The fields are the arguments of `Cluster` and the options of `kcluster up`. The constructor adds
    what the project's file says, and raises UsageError for what is not possible. None keeps the
    setting of an existing cluster, and stands for the default in a new cluster."""

    name: str
    reader: FrontEnd = "python"
    """The caller, such as `up` or Python code. Errors name the options as this caller spells
    them."""
    warn: Callable[[str], Any]
    """The function that is called with a warning about each option or table that has no effect."""
    brokers: int | None = None
    config: Mapping[str, Any] | None = None
    typed_configs: Collection[str] | None = None
    """The names of the configs that the user has given for this start, if `config` also has some
    from a config file or a variable. Only the named configs may make the cluster delete more
    records."""
    unset: Sequence[str] = ()
    """The names of the configs of earlier starts that the user removes."""
    is_for_image: bool = False
    """Whether the container image has given the configs. They then last only for as long as it
    gives them."""
    port: int | None = None
    any_port: bool | None = None
    """By default, any ports are taken unless `port` is given."""
    rotates_ports: bool = False
    """Whether the cluster gets ports that no recent cluster has had, unless `port` is given."""
    host: str | None = None
    advertise: str | None = None
    containers: bool | None = None
    listen: Sequence[str] | None = None
    first_id: int | None = None
    like_kafka: str | None = None
    racks: Sequence[str] | None = None
    restart: str | None = None
    transport: str | None = None
    tls: bool | None = None
    auth: str | None = None
    acls: bool | None = None
    schema_registry: bool | None = None
    schemas: str | Path | None = None
    topics: Sequence[tuple[str, int, int]] = ()
    """The names, partitions and replicas of topics to create; -1 for the default number."""
    file: str | Path | bool = True
    """True stands for the nearest kcluster.toml if there is one, and False for no file."""
    is_file_named: bool = True
    """Whether the user has named the file explicitly. It then also overrides what another project's
    file describes for the same cluster."""
    has_users_of_file: bool = True
    """Whether the users, ACLs and quotas of the file are applied."""
    directory: str | Path | None = None
    ephemeral: bool | None = None
    """By default, a cluster is ephemeral unless `directory` is given."""
    in_memory: bool = True
    fresh: Requester | None = None
    """Who wants the cluster's old data to be deleted. The constructor asks whether it may be."""
    detached: bool = False
    timeout: float = 30.0
    content: InitialContent | None = None
    """The topics, users, schemas and so on to create in the cluster; None if there are none. The
    constructor sets it."""
    config_sources: dict[str, str] | None = None
    """Where each of the configs comes from: see `start_configs.py`. The constructor sets it."""
    kept_config_warnings: list[str] = []
    """A warning for each config that keeps its value of the last start in place of another one.
    The constructor sets them."""
    configs_typed_earlier: dict[str, str] = {}
    """The other options -X that stay from earlier starts. The constructor sets them."""

    def __post_init__(self) -> None:
        with use_option_spelling(self.reader):
            self._check_options()
            _require_utf8(self.data_dir)
            self.config = stringify_configs(self.config) if self.config else None
            if self.typed_configs is None:
                self.typed_configs = list(self.config or ())
            self._apply_project_file()
            self._merge_configs()
        if self.reader != "up":  # Only `up` keeps the number of brokers of an earlier start.
            self.brokers = self.brokers or DEFAULT_BROKERS
        if self.fresh is not None:
            permit_deletion(self.data_dir, "fresh start", self.fresh)

    def _check_options(self) -> None:
        if self.brokers is not None and self.brokers < 1:
            raise ArgumentError(f"a cluster needs at least 1 broker, not {self.brokers}")
        for name, valid in CHOICES.items():
            if value := getattr(self, name):
                hint = start_hint(**{name: valid[0]})
                check_choice(option_name(name), value.lower(), valid, hint)
                setattr(self, name, value.lower())
        parse_mechanisms("none" if self.auth is None else self.auth)
        if self.schemas is not None:
            if self.schema_registry is False:
                raise ArgumentError("schemas cannot be registered with schema_registry=False")
            if not (path := Path(self.schemas).expanduser().resolve()).is_dir():
                raise InvalidInput(
                    f"{option_name('schemas')} {self.schemas}: there is no such directory",
                    "it has to be a directory with schema files, such as orders-value.avsc",
                )
            self.schemas = path
            self.schema_registry = True

    def _apply_project_file(self) -> None:
        """Take the settings that no option has set from the project's file."""
        file = nearest_project_file() if self.file is True else self.file
        if file:
            _require_utf8(Path(file).resolve())
        if not (file or self.topics or self.schemas):
            return
        from kcluster.cluster.project.initial_content import InitialContent  # noqa: PLC0415 - slow to import
        from kcluster.cluster.project.start_options import ClusterOrigin  # noqa: PLC0415

        self.content = InitialContent.for_start(
            self.name,
            ClusterOrigin() if self.is_new else ClusterOrigin.load(self.data_dir),
            Path(file).expanduser().absolute() if file else None,
            self.topics,
            Path(self.schemas) if self.schemas else None,
            is_file_named=self.is_file_named,
        )
        project = self.content.projects[-1]
        if not self.has_users_of_file:
            project.users = {}
            project.acls = []
            project.quotas = {}
        self.brokers = self.brokers or project.brokers.count
        self.like_kafka = self.like_kafka or project.brokers.like_kafka
        needs_auth = project.users and not self.expected_cluster_file().security.mechanisms
        if needs_auth and self.auth is None:
            self.auth = "scram"
        if project.acls and self.acls is None:
            self.acls = True
        if project.schemas and self.schema_registry is None:
            self.schema_registry = True

    def _merge_configs(self) -> None:
        """Combine the given configs with those of the project's file and of the last start."""
        project = self.content.projects[-1] if self.content else None
        has_table = project is not None and project.brokers.config
        if not (self.config or self.unset or has_table or self.previous_cluster_file.options):
            return
        from kcluster.cluster.start_configs import StartRequest, merge_configs  # noqa: PLC0415 - most starts have no configs

        request = StartRequest(
            config=self.config or {},
            typed_configs=self.typed_configs or (),
            unset=self.unset,
            reader=self.reader,
            is_for_image=self.is_for_image,
            is_new=self.is_new,
            previous_cluster_file=self.previous_cluster_file,
        )
        configs = merge_configs(request, project)
        for note in configs.notes:
            self.warn(note)
        self._move_node_id_to_first_id(configs.options)
        self.config = configs.options
        self.config_sources = configs.sources
        self.kept_config_warnings = configs.warnings
        self.configs_typed_earlier = configs.typed_earlier
        if configs.differences and self.content and not self.content.conflict:
            what = f"cluster {self.name} differs from {self.content.projects[-1].path}"
            hint = f"kcluster up -c {self.name} --fresh, which deletes its data"
            self.content.conflict = Unhealthy(what, "\n".join(configs.differences), hint)

    def _move_node_id_to_first_id(self, config: dict[str, str]) -> None:
        """Move `node.id` or `broker.id` from the configs to `first_id`, because the configs apply
        to all brokers alike. Raises InvalidInput for an invalid or conflicting id."""
        for name in ("node.id", "broker.id"):
            if (value := config.pop(name, None)) is None:
                continue
            if not (value.isascii() and value.isdigit()) or int(value) > FIRST_ID_MAX:
                what = f"-X {name}={value} is not valid"
                why = f"a broker id is a number from 0 to {FIRST_ID_MAX}"
                raise InvalidInput(what, why, start_hint(first_id=0))
            if self.first_id not in (None, int(value)):
                raise InvalidInput(
                    f"-X {name}={value} contradicts another option",
                    f"the other option sets the id of the first broker to {self.first_id}",
                    start_hint(first_id=int(value)),
                )
            self.first_id = int(value)

    def with_min_isr_and_defaults(self, **config: object) -> ClusterSpec:
        """Set these broker configs and `min.insync.replicas`, unless an option or the file has
        them, and return this spec. kcluster's guarantees need two in-sync replicas."""
        least = {"min.insync.replicas": min(len(self.expected_cluster_file().brokers), 2)}
        self.config = {**stringify_configs(least | config), **(self.config or {})}
        return self

    @property
    def data_dir(self) -> Path:
        """The directory that has the cluster's data, if it has any."""
        return data_dir(self.name, self.directory)

    @property
    def seed_records(self) -> dict[str, list[InputRecord]]:
        """The seed records of the project's file, by topic.

        This is not a copy, so callers can change them."""
        return self.content.projects[-1].records if self.content else {}

    @property
    def is_new(self) -> bool:
        """Whether the cluster begins without data."""
        return self.fresh is not None or read_cluster(self.data_dir) is None

    @property
    def previous_cluster_file(self) -> ClusterFile:
        """The brokers and settings that the cluster has stored at its last start.

        They are empty for a new cluster."""
        return (None if self.fresh else read_cluster(self.data_dir)) or ClusterFile(self.name)

    def configs_dropped_on_restart(self) -> dict[str, str]:
        """Return the broker configs of the last start that this start does not have any more."""
        configs = self.expected_cluster_file().options
        previous = self.previous_cluster_file.options
        return {name: old for name, old in previous.items() if name not in configs}

    def expected_cluster_file(self) -> ClusterFile:
        """Return the brokers, configs, security and registry that the cluster has after its start.

        The ids and ports in the result mean nothing."""
        old = self.previous_cluster_file
        has_registry = old.registry_port if self.schema_registry is None else self.schema_registry
        mechanisms = old.security.mechanisms if self.auth is None else parse_mechanisms(self.auth)
        has_acls = old.security.has_acls if self.acls is None else self.acls
        return ClusterFile(
            self.name,
            brokers=[BrokerEntry(0, 0)] * (self.brokers or len(old.brokers) or DEFAULT_BROKERS),
            security=Security(mechanisms=mechanisms, has_acls=has_acls),
            registry_port=int(has_registry),
            options=old.options if self.config is None else dict(self.config),
            like_kafka=parse_kafka_release(self.like_kafka) or old.like_kafka,
        )

    def up_request(self) -> dict[str, Any]:
        """Return the request `Up` of `wire/bus/control.py` in plain values.

        That module is not imported, because the import would take processor time from the
        supervisor's start."""
        request = {name: getattr(self, name) for name in _REQUESTED_AS_THEY_ARE}
        request |= {f"has_{name}": getattr(self, name) for name in ("containers", "tls", "acls")}
        is_any_port = self.any_port
        if is_any_port is None:
            is_any_port = self.port is None
        is_ephemeral = self.ephemeral
        if is_ephemeral is None:
            is_ephemeral = self.directory is None
        return request | {
            "type": "Up",
            "directory": str(self.data_dir) if self.directory else None,
            "is_any_port": is_any_port,
            "rotates_ports": self.rotates_ports and self.port is None,
            "options": self.config,
            "option_sources": self.config_sources,
            "unset_options": list(self.configs_dropped_on_restart()) if self.unset else [],
            "is_ephemeral": is_ephemeral,
            "is_fresh": self.fresh is not None,
            "is_detached": self.detached,
            "timeout_ms": round(self.timeout * 1000),
            "mechanisms": None if self.auth is None else parse_mechanisms(self.auth),
            "has_registry": self.schema_registry,
        }


_REQUESTED_AS_THEY_ARE: Final = (
    "name", "reader", "brokers", "port", "host", "advertise", "listen", "first_id", "like_kafka",
    "racks", "restart", "transport", "in_memory",
)  # fmt: skip


def _require_utf8(path: Path) -> None:
    """Raise InvalidInput for a path that the files of a cluster cannot hold, which are JSON."""
    try:
        str(path).encode()
    except UnicodeEncodeError:
        why = "a cluster stores this path as text; rename the directory"
        raise InvalidInput(f"the path {path} is not valid UTF-8", why) from None
