"""Plans and applies the changes that make a cluster match its project files.

`kcluster up` prints the changes, `up --dry-run` only shows them, and a reset makes the plan for an
empty cluster before it deletes anything. No change deletes anything: what a file lacks stays, and
no setting is changed in a way that deletes records. So a second plan is empty, and a used cluster
keeps its data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from kcluster.basics.command_hints import runnable
from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.client_core.credentials import WITH_PASSWORD
from kcluster.client_core.operations import EARLIEST
from kcluster.client_core.results import NewTopic
from kcluster.cluster import security
from kcluster.cluster.project import seed_records
from kcluster.cluster.project import tables as t
from kcluster.cluster.project.file import Project, quota_values
from kcluster.config.deletion import could_delete_more_records
from kcluster.config.settings import Settings
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kcluster.core.metadata.quotas import CLIENT_ID, USER
from kcluster.core.metadata.topic_names import metric_name
from kcluster.errors import ApiError, Unhealthy, UsageError
from kcluster.supervisor_client.cluster_file import ClusterFile, topics_kept_by_restore

if TYPE_CHECKING:
    from kcluster.client.admin import Admin
    from kcluster.cluster.local_connection import LocalConnection
    from kcluster.registry.client import RegistryClient
    from kcluster.registry.formats.schema import Schema

OnNote = Callable[[str], None]

NAMED_MAX: Final = 10
"""How many topics or subjects one change names."""

PAST_TENSE: Final = {"create": "created", "register": "registered", "write": "wrote"}


class PlannedChange(NamedTuple):
    verb: str
    what: str
    """The words that follow `verb` in the message. It is empty for a step that is expected to
    change nothing."""
    carry_out: Callable[[], object]


class ProjectPlan:
    """The changes that make a cluster match its project files.

    The constructor only reads, and raises UsageError for what the cluster would refuse."""

    def __init__(
        self,
        projects: Sequence[Project],
        cluster_file: ClusterFile,
        fingerprints: dict[str, str],
        warn: OnNote,
        connection: LocalConnection | None = None,
        registry: RegistryClient | None = None,
    ) -> None:
        """Plan the changes for the cluster of `connection`, or else for an empty cluster.

        `cluster_file` has the brokers and the security of the cluster. `fingerprints` is
        `ClusterOrigin.seeds`, which `apply_changes` updates.

        `warn` gets a sentence about each part that the cluster cannot have, or has lost."""
        self.changes: list[PlannedChange] = []
        self.differences: list[str] = []
        """A sentence about each difference that remains, because its change could delete data."""
        self._projects = projects
        self._cluster_file = cluster_file
        self._fingerprints = fingerprints
        self._connection = connection
        self._registry = registry
        self._warn = warn
        self._image = ClusterImage() if connection is None else connection.image()
        self._planned: set[str] = set()
        self._partition_count = self._image.partition_count
        """The partitions of the cluster, with those of the planned topics."""
        self._by_metric_name = {metric_name(name): name for name in self._image.topics}
        self._settings = Settings(cluster_file.settings)
        self._settings.dynamic = dict(self._image.configs.get((BROKER_RESOURCE, ""), {}))
        for project in projects:
            for warning in project.warnings:
                warn(warning)
            self._plan_security(project)
            self._plan_schemas(project)
        # The table of a topic says more than an option --topic.
        for project in sorted(projects, key=lambda project: project.path is None):
            self._plan_topics(project)

    def apply_changes(self, on_change: OnNote) -> None:
        """Apply the changes, and describe each to `on_change`.

        Raises UsageError if the cluster refuses one."""
        for verb, what, carry_out in self.changes:
            carry_out()
            if what:
                on_change(f"{PAST_TENSE.get(verb, verb)} {what}")

    def raise_if_differences_remain(self) -> None:
        """Raise Unhealthy if a difference remains after the changes."""
        if self.differences:
            name = self._cluster_file.name
            files = " and ".join(str(project.path) for project in self._projects if project.path)
            hint = f"kcluster reset -c {name}, which deletes its topics, and applies the file"
            why = "\n".join(self.differences)
            raise Unhealthy(f"cluster {name} differs from {files}", why, hint)

    def _add_change(self, verb: str, what: str, action: Callable[..., object], *args: Any) -> None:
        self.changes.append(PlannedChange(verb, what, partial(action, *args)))

    @property
    def _live_connection(self) -> LocalConnection:
        assert self._connection is not None, "a plan for an empty cluster is not carried out"
        return self._connection

    @property
    def _admin(self) -> Admin:
        return self._live_connection.admin

    # --- users, ACLs and quotas -----------------------------------------------------------

    def _plan_security(self, project: Project) -> None:
        image = self._image
        has_acls = self._cluster_file.security.has_acls
        users = project.users
        if users and set(WITH_PASSWORD).isdisjoint(self._cluster_file.security.mechanisms):
            refused = "; without --no-acls, it refuses clients" if has_acls else ""
            self._warn_of_skipped("users", project, f"has no passwords{refused}")
            users = {}
        for name, user in users.items():
            is_other = user.password and not security.matches_password(image, name, user.password)
            if is_other or name not in image.credentials:
                what = f"the password of user {name}"
                self._add_change("set", what, self._set_password, project, name)
        if project.acls and not has_acls:
            self._warn_of_skipped("ACLs", project, "checks no ACLs")
        elif acls := [acl for table in project.acls for acl in table if acl not in image.acls]:
            what = pluralize(len(acls), "ACL")
            self._add_change("create", what, lambda: self._admin.create_acls(acls))
        for index, quota in project.quotas.items():
            names = {USER: quota.user, CLIENT_ID: quota.client_id}
            entity = {
                kind: None if name == t.DEFAULT_ENTITY else name
                for kind, name in names.items()
                if name
            }
            matching = (values for key, values in image.quotas.items() if dict(key) == entity)
            if not quota_values(quota).items() <= next(matching, {}).items():
                what = f"the quota of {' and '.join(filter(None, names.values()))}"
                self._add_change("set", what, self._set_quota, project, index, entity)

    def _set_password(self, project: Project, user: str) -> None:
        connection = self._live_connection
        password = project.users[user].password
        with project.errors_with_location("users", user):
            security.set_password(connection.admin, connection.security_dir, user, password)

    def _set_quota(self, project: Project, index: int, entity: dict[str, str | None]) -> None:
        with project.errors_with_location("quotas", index):
            self._admin.alter_client_quotas(entity, quota_values(project.quotas[index]))

    def _warn_of_skipped(self, tables: str, project: Project, why: str) -> None:
        self._warn(f"the {tables} of {project.path} are left out: the cluster {why}")

    # --- schemas --------------------------------------------------------------------------

    def _plan_schemas(self, project: Project) -> None:
        if project.schemas and not self._cluster_file.registry_port:
            self._warn_of_skipped("schemas", project, "has no schema registry")
        elif project.schemas:
            from kcluster.cluster.project import schemas  # noqa: PLC0415 - rarely needed

            registry = self._registry
            if registry is not None and registry.subjects():
                new = schemas.unregistered_subjects(project, registry)
            else:
                new = list(schemas.parse_schemas(project))
            what = _count_and_names(new, "schema") if new else ""
            self._add_change("register", what, schemas.register, project, registry, self._warn)

    @cached_property
    def _schemas_by_subject(self) -> dict[str, Schema | None]:
        """The schemas of all projects by their subjects."""
        by_subject: dict[str, Schema | None] = {}
        if not self._cluster_file.registry_port:
            return by_subject
        for project in self._projects:
            from kcluster.cluster.project import schemas  # noqa: PLC0415 - rarely needed

            by_subject |= schemas.parse_schemas(project)
        return by_subject

    # --- topics ---------------------------------------------------------------------------

    def _plan_topics(self, project: Project) -> None:
        """Plan the changes for a project's topics.

        Where possible, one request covers all topics of a change."""
        names = [name for name in project.topics if name not in self._planned]
        self._planned.update(names)
        empty = [name for name in names if name not in self._image.topics]
        for name in empty:
            self._check_new_topic(project, name)
        if empty:
            what = _count_and_names(empty, "topic")
            self._add_change("create", what, self._create_topics, project, list(empty))
        existing = [name for name in names if name in self._image.topics]
        if project.path is None:
            self._warn_of_unchanged_topics(project, existing)
        elif existing:
            empty += self._plan_existing_topics(project, existing)
        if seeded := [name for name in empty if project.records[name]]:
            for name in seeded:
                if name not in project.checked_topics:
                    present = self._image.configs.get((TOPIC_RESOURCE, name), {})
                    configs = {**present, **project.configs[name]}
                    config_value = partial(self._settings.topic_value, overrides=configs)
                    seed_records.check_records(
                        project, name, self._schemas_by_subject, config_value
                    )
                    project.checked_topics.add(name)
            count = pluralize(sum(len(project.records[name]) for name in seeded), "record")
            what = f"{count} to {join_truncated(seeded, NAMED_MAX)}"
            self._add_change("write", what, self._write_records, project, seeded)

    def _warn_of_unchanged_topics(self, options: Project, names: list[str]) -> None:
        """An option --topic does not change a topic that exists, so report where they differ."""
        for name in names:
            table = options.topics[name]
            states = self._image.topics[name].partitions
            factor = len(states[0].target)
            if table.partitions not in (None, len(states)) or table.replicas not in (None, factor):
                has = f"{pluralize(len(states), 'partition')} and {pluralize(factor, 'replica')}"
                self._warn(f"topic {name} exists with {has}; --topic changes that only at a reset")

    def _check_new_topic(self, project: Project, name: str) -> None:
        with project.errors_with_location("topics", name, "replicas"):
            default = self._settings.static.get("default.replication.factor", 0)
            replicas = project.topics[name].replicas or int(default)
            if replicas > (brokers := len(self._cluster_file.brokers)):
                what = f"topic {name} cannot have {replicas} replicas"
                raise UsageError(what, f"the cluster has {pluralize(brokers, 'broker')}")
        with project.errors_with_location("topics", name):
            if (other := self._by_metric_name.setdefault(metric_name(name), name)) != name:
                raise UsageError(f"topic {name} collides with {other}", ". and _ count as the same")
        with project.errors_with_location("topics", name, "partitions"):
            default = self._settings.static.get("num.partitions", 1)
            partitions = project.topics[name].partitions or int(default)
            self._partition_count += partitions
            if self._partition_count > LIMITS.cluster_partitions:
                what = f"topic {name} cannot have {pluralize(partitions, 'partition')}"
                why = f"kcluster supports at most {LIMITS.cluster_partitions} in a cluster"
                raise UsageError(what, why)

    def _create_topics(self, project: Project, names: Sequence[str]) -> None:
        admin = self._admin
        new_topics = [
            NewTopic(name, table.partitions or -1, table.replicas or -1, project.configs[name])
            for name in names
            for table in [project.topics[name]]
        ]
        try:
            admin.create_topics(new_topics)
        except ApiError:  # The rest is tried one by one, so that the error has its line.
            present = self._live_connection.image().topics
            for topic in new_topics:
                if topic.name not in present:
                    with project.errors_with_location("topics", topic.name):
                        admin.create_topics([topic])

    def _write_records(self, project: Project, topics: list[str]) -> None:
        seed_records.write_records(project, topics, self._live_connection, self._registry)
        for name in topics:
            self._fingerprints[name] = seed_records.fingerprint(project.records[name])

    def _plan_existing_topics(self, project: Project, names: list[str]) -> list[str]:
        """Plan the changes that make these existing topics match their tables in the project file.

        Return the topics that have never had a record."""
        admin = self._admin
        topics = self._image.topics
        partitions = [
            TopicPartition(name, index) for name in names for index in topics[name].partitions
        ]
        written = Counter[str]()
        deleted = Counter[str]()
        for tp, end in admin.offsets(partitions).items():
            written[tp.topic] += end.offset
        seeded = [tp for tp in partitions if project.records[tp.topic] and written[tp.topic]]
        for tp, start in admin.offsets(seeded, EARLIEST).items():
            deleted[tp.topic] += start.offset
        for name in names:
            with project.errors_with_location("topics", name):
                self._plan_topic_changes(project, name, is_empty=not written[name])
            if written[name] and project.records[name]:
                self._report_missing_seed_records(project, name, written[name], deleted[name])
        return [name for name in names if not written[name]]

    def _plan_topic_changes(self, project: Project, name: str, *, is_empty: bool) -> None:
        table = project.topics[name]
        states = self._image.topics[name].partitions
        admin = self._admin
        at_table = project.errors_with_location("topics", name)

        def note_unfixable_difference(text: str, *keys: str) -> None:
            place = project.location_of("topics", name, *keys)
            self.differences.append(f"{place}: topic {name} has {text}")

        if (partitions := table.partitions or len(states)) < len(states):
            note_unfixable_difference(
                f"{len(states)} partitions, and none can be removed", "partitions"
            )
        elif partitions > len(states):
            what = f"the partitions of topic {name} from {len(states)} to {partitions}"
            self._add_change("set", what, at_table(admin.add_partitions), name, partitions)
        # During a reassignment, `replicas` has both the old and the new replicas.
        factors = {len(state.target) for state in states.values()}
        if table.replicas is not None and table.replicas not in factors:
            replicas = pluralize(max(factors), "replica")
            note_unfixable_difference(f"{replicas}, which only a reassignment changes", "replicas")
        present = self._image.configs.get((TOPIC_RESOURCE, name), {})
        wanted = dict(project.configs[name].items() - present.items())
        changes = {}
        described = admin.configs(name) if wanted else ()
        kept_topics = topics_kept_by_restore(Path(self._cluster_file.directory)) if wanted else []
        for config in described:
            if (value := wanted.get(config.name)) is None:
                continue
            if is_empty or not could_delete_more_records(config.name, config.value or "", value):
                changes[config.name] = value
            elif (config.name, config.value) == ("retention.ms", "-1") and name in kept_topics:
                self._warn(
                    f"topic {name} keeps retention.ms=-1 from the restore of a snapshot, because"
                    f" {value} would delete its records"
                )
            else:
                why = f"{config.name}={config.value}, and {value} could delete its records"
                note_unfixable_difference(why, "config", config.name)
        if changes:
            what = f"{', '.join(map('='.join, changes.items()))} for topic {name}"
            self._add_change("set", what, at_table(admin.alter_configs), name, changes)

    def _report_missing_seed_records(
        self, project: Project, name: str, written: int, deleted: int
    ) -> None:
        """Report a used topic that lacks the seed records of the project file."""
        records = project.records[name]
        if written < len(records):
            had = f"topic {name} has had {pluralize(written, 'record')}, fewer than the file has"
            self.differences.append(f"{project.location_of('topics', name, 'records')}: {had}")
            return
        is_other = self._fingerprints.get(name) != seed_records.fingerprint(records)
        if is_other or deleted:
            why = " any more, because its oldest ones were deleted"
            if is_other:
                why = ", because it had others before the file had these"
            self._warn(
                f"{project.path}: topic {name} does not have the file's records{why};"
                f" {runnable(f'kcluster reset -c {self._cluster_file.name}')} writes them"
            )


def _count_and_names(names: Sequence[str], noun: str) -> str:
    return f"{pluralize(len(names), noun)}: {join_truncated(names, NAMED_MAX)}"
