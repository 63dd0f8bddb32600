"""Creates in a running cluster what it lacks of a project's file.

Nothing is deleted, neither what the file lacks nor, by a changed setting, a record. So a second
call changes nothing, and a cluster that was used keeps its data.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Final

from kcluster.basics.model import TopicPartition, counted
from kcluster.client_core.credentials import WITH_PASSWORD
from kcluster.client_core.results import NewTopic, Topic
from kcluster.cluster import security
from kcluster.cluster.clients import ClientMethods
from kcluster.cluster.project import tables as t
from kcluster.cluster.project.file import Project, quota_values
from kcluster.core.metadata.quotas import CLIENT_ID, USER
from kcluster.errors import ApiError, InvalidInput, Unhealthy, UsageError
from kcluster.observe.files.jsonl import Input

if TYPE_CHECKING:
    from kcluster.registry.client import RegistryClient

Note = Callable[[str], None]

POLICY: Final = "cleanup.policy"
LIMITS: Final = (
    "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
    "max.compaction.lag.ms",
)  # fmt: skip
"""A topic deletes more records when one of these settings is lowered. -1 is no limit."""


def apply(project: Project, cluster: ClientMethods, note: Note) -> None:
    """`note` gets a sentence about each part that this cluster cannot have. Raises Unhealthy, after
    all else is done, for the differences that remain, and UsageError when a broker refuses one."""
    if not project:
        return
    _apply_security(project, cluster, note)
    with _registry(cluster) or nullcontext() as registry:
        if registry is not None:
            _register(project, registry, note)
        elif project.schemas:
            note(f"the schemas of {project.path} are left out: the cluster has no schema registry")
        differences = [*_apply_topics(project, cluster, registry)]
    if differences:
        raise Unhealthy(
            f"cluster {cluster.name} differs from {project.path}",
            "\n".join(differences),
            f"kcluster reset -c {cluster.name}, which deletes its topics, and applies the file",
        )


def _apply_security(project: Project, cluster: ClientMethods, note: Note) -> None:
    admin = cluster.own_admin
    if project.users and set(WITH_PASSWORD).isdisjoint(cluster.security.mechanisms):
        refused = "; without --no-acls, it refuses clients" * cluster.security.has_acls
        note(f"the users of {project.path} are left out: the cluster has no passwords{refused}")
    elif project.users:
        image = cluster.image()
        for name, user in project.users.items():
            is_other = user.password and not security.is_password(image, name, user.password)
            if is_other or name not in image.credentials:
                with project.at("users", name):
                    security.set_password(admin, cluster.security_dir, name, user.password)
    if project.acls and not cluster.security.has_acls:
        note(f"the ACLs of {project.path} are left out: the cluster checks no ACLs")
    elif project.acls:
        admin.create_acls([acl for each in project.acls for acl in each])
    for index, quota in enumerate(project.quotas):
        names = {USER: quota.user, CLIENT_ID: quota.client_id}
        entity = {
            k: None if name == t.DEFAULT_ENTITY else name for k, name in names.items() if name
        }
        with project.at("quotas", index):
            admin.alter_client_quotas(entity, quota_values(quota))


# --- schemas --------------------------------------------------------------------------------


def _registry(cluster: ClientMethods) -> RegistryClient | None:
    if not cluster.client_settings().registry_url:
        return None
    from kcluster.registry.client import local_registry  # noqa: PLC0415 - rarely needed

    return local_registry(cluster.name)


def _register(project: Project, registry: RegistryClient, note: Note) -> None:
    from kcluster.registry.client import Entry, Reference  # noqa: PLC0415 - rarely needed
    from kcluster.registry.formats.schema import SchemaType  # noqa: PLC0415
    from kcluster.registry.schema_files import SchemaFiles  # noqa: PLC0415

    versions: dict[str, int] = {}
    """A reference means the version that stands last before it in the file."""
    for index, each in enumerate(project.schemas):
        with project.at("schemas", index):
            kind = SchemaType.__members__.get(each.type.upper())
            if each.type and kind is None:
                raise InvalidInput(f"unknown type {each.type}", "it is avro, json or protobuf")
            if each.path:
                paths = [project.beside(each.path)]
                files = SchemaFiles(registry, paths, each.subject or None, kind)
                for text in files.notes:
                    note(text)
                versions |= {one.subject: one.version for one in files.register()}
            else:
                if unknown := {*each.references.values()} - versions.keys():
                    raise InvalidInput(f"no schema before this one has the subject {min(unknown)}")
                references = tuple(
                    Reference(name, subject, versions[subject])
                    for name, subject in each.references.items()
                )
                entry = Entry(each.text, kind or SchemaType.AVRO, references or None)
                versions[each.subject] = registry.register(each.subject, entry).version or 0


# --- topics ---------------------------------------------------------------------------------


def _apply_topics(
    project: Project, cluster: ClientMethods, registry: RegistryClient | None
) -> Iterator[str]:
    """Yields the differences that remain."""
    admin, present = cluster.own_admin, cluster.image().topics
    missing = {
        name: NewTopic(name, table.partitions or -1, table.replicas or -1, project.configs[name])
        for name, table in project.topics.items()
        if name not in present
    }
    created: dict[str, int] = {}
    with suppress(ApiError):  # Each topic is tried alone then, so that the error has its line.
        made = admin.create_topics([*missing.values()]) if missing else []
        created = {each.name: each.partitions for each in made}
    for name, table in project.topics.items():
        if name in created:
            partitions, written = created[name], 0
        else:
            with project.at("topics", name):
                if name not in cluster.image().topics:
                    admin.create_topics([missing[name]])
                [topic] = admin.topics([name])
                ends = admin.offsets(TopicPartition(name, each.index) for each in topic.partitions)
                written = sum(each.offset for each in ends.values())
                yield from _adapt(project, cluster, topic, is_empty=not written)
                partitions = max(table.partitions or 0, len(topic.partitions))
        if 0 < written < len(project.records[name]):
            had = f"topic {name} has had {counted(written, 'record')}"
            yield f"{project.place('topics', name, 'records')}: {had}, fewer than the file has"
        elif project.records[name] and not written:
            with project.at("topics", name, "records"):
                _write(project, cluster, registry, name, partitions)


def _adapt(
    project: Project, cluster: ClientMethods, topic: Topic, *, is_empty: bool
) -> Iterator[str]:
    """Change a topic that exists, and yield the differences that remain."""
    admin, name = cluster.own_admin, topic.name
    table, wanted, count = project.topics[name], project.configs[name], len(topic.partitions)

    def remains(text: str, *keys: str) -> str:
        return f"{project.place('topics', name, *keys)}: topic {name} has {text}"

    if (table.partitions or count) < count:
        yield remains(f"{count} partitions, and none can be removed", "partitions")
    elif (table.partitions or count) > count:
        admin.add_partitions(name, table.partitions or count)
    if table.replicas not in (None, topic.replication_factor):
        replicas = counted(topic.replication_factor, "replica")
        yield remains(f"{replicas}, which only a reassignment changes", "replicas")
    changes = {}
    for each in admin.configs(name):
        value = wanted.get(each.name)
        if value is None or (each.value, each.source) == (value, "topic"):
            continue
        if is_empty or not _deletes_more(each.name, each.value or "", value):
            changes[each.name] = value
        else:
            why = f"{each.name}={each.value}, and {value} could delete its records"
            yield remains(why, "config", each.name)
    if changes:
        admin.alter_configs(name, changes)


def _deletes_more(name: str, old: str, new: str) -> bool:
    if name == POLICY:
        return not {*new.split(",")} <= {*old.split(",")}
    return name in LIMITS and int(new) >= 0 and not 0 <= int(old) <= int(new)


def _write(
    project: Project,
    cluster: ClientMethods,
    registry: RegistryClient | None,
    topic: str,
    partitions: int,
) -> None:
    """Records keep their partitions if the topic has all of them. They keep their timestamps if the
    topic deletes nothing by age, because a committed file soon is older than any retention."""
    records = project.records[topic]
    if registry is not None:
        from kcluster.registry.schema_records import topic_encoder  # noqa: PLC0415 - rarely needed

        records = [*map(topic_encoder(registry, topic), records)]
    fits = all((each.partition or 0) < partitions for each in records)

    def partition(record: Input) -> int | None:
        if fits and record.partition is not None:
            return record.partition
        return record.number % partitions if record.key is None else None

    has_times = any(each.timestamp_ms is not None for each in records)
    keeps = has_times and _keeps_all({c.name: c.value for c in cluster.own_admin.configs(topic)})
    producer = cluster.own_producer
    sent = [
        producer.send(
            topic, each.value, each.key, each.headers, partition=partition(each),
            timestamp_ms=each.timestamp_ms if keeps else None,
        )
        for each in records
    ]  # fmt: skip
    with suppress(ApiError):  # The error of a record is raised below, with its line.
        producer.flush()
    for record, delivery in zip(records, sent, strict=True):
        try:
            producer.wait(delivery)
        except ApiError as error:
            what = f"the record in line {record.number} was not written"
            raise UsageError(what, error.with_code) from None


def _keeps_all(configs: Mapping[str, str | None]) -> bool:
    return configs["retention.ms"] == "-1" or "delete" not in (configs[POLICY] or "")
