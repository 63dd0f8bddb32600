"""How commands send Kafka requests: choosing a broker, finding topics by name, showing errors."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from kcluster.cli import login, output, waiting
from kcluster.cli.options import DEFAULT_CLUSTER
from kcluster.client.admin import GROUPS_MS, Admin, admin_for
from kcluster.client_core.admin import OPERATION_MS
from kcluster.client_core.results import Topic
from kcluster.command_hints import is_local, is_saved
from kcluster.errors import EXIT_TIMED_OUT, EXIT_UNKNOWN, ApiError, ErrorCode, NotFound, UsageError
from kcluster.model import TopicPartition, by_topic, consecutive, counted, deleted_unread
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.requests import KafkaConnection, any_broker


@contextmanager
def any_of(cluster: str) -> Iterator[tuple[KafkaConnection, ControlClient, BusClient]]:
    """Connections to any running broker, to the supervisor, and to the server processes."""
    with waiting.shown(), connect(cluster) as control, BusClient() as servers:
        states = control.states()
        yield any_broker(states, servers, cluster), control, servers


@contextmanager
def admin_of(cluster: str, bootstrap: str | None) -> Iterator[Admin]:
    """An Admin for the cluster at `bootstrap`, or for `cluster` if that is None. An ApiError that
    the `with` block does not handle becomes a UsageError."""
    with waiting.shown(), _admin(cluster, bootstrap, OPERATION_MS) as admin:
        try:
            yield admin
        except ApiError as error:
            raise UsageError(
                str(error),
                "" if str(error) == error.code.name else error.code.name,
                f"kcluster topic ls{where(cluster, bootstrap)}",
            ) from None


def _admin(cluster: str, bootstrap: str | None, timeout_ms: int) -> Admin:
    return admin_for(login.target(cluster, bootstrap), timeout_ms)


def where(cluster: str, bootstrap: str | None) -> str:
    """The options that a hint has to repeat so that its command uses the same cluster, such as
    " -c NAME". Empty for the default cluster."""
    if bootstrap is not None and not is_saved():
        return f" -b {bootstrap}"
    return "" if cluster == DEFAULT_CLUSTER else f" -c {cluster}"


@contextmanager
def refusing(
    what: str, hint: str | Callable[[ApiError], str], admin: Admin | None = None, topic: str = ""
) -> Iterator[None]:
    """Turn an ApiError in the `with` block into a UsageError that says `what` failed. With
    `admin`, the error for an unknown `topic` lists existing topics with similar names. `hint`
    may be a function that makes the hint from the error."""
    from kcluster.cli import records

    try:
        yield
    except ApiError as error:
        why = None if error.message == what else error.message
        if topic and error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            what = f"access to topic {topic} is denied"
        if admin is not None and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            near = records.near(topic, [each.name for each in admin.topics(internal=True)])
            why = f"similar names: {', '.join(near)}" if near else why
        refuse(what, error.code, why, hint if isinstance(hint, str) else hint(error))


@contextmanager
def unless_missing(topic: str, *, is_wanted: bool) -> Iterator[None]:
    """For --if-exists: if `is_wanted`, end the `with` block without an error when `refusing` finds
    that the topic does not exist."""
    try:
        yield
    except UsageError as error:
        if not (is_wanted and error.exit_code == EXIT_UNKNOWN):
            raise
        output.note(f"there is no topic {topic}")


@contextmanager
def groups_of(
    cluster: str, bootstrap: str | None = None, subject: str = "consumer groups"
) -> Iterator[Admin]:
    """An Admin for consumer groups, or for transactions, which `subject` says. An ApiError in the
    `with` block becomes a UsageError."""
    with waiting.shown(), _admin(cluster, bootstrap, GROUPS_MS) as admin:
        try:
            yield admin
        except ApiError as error:
            raise UsageError(
                f"the request about {subject} failed",
                error.with_code,
                f"kcluster status{where(cluster, bootstrap) or f' -c {cluster}'}",
                EXIT_TIMED_OUT if error.code is ErrorCode.REQUEST_TIMED_OUT else 1,
            ) from None


def ranges(partitions: Sequence[TopicPartition]) -> str:
    """Partitions in short form, such as "clicks 1; orders 0-3,7"."""
    texts = []
    for topic, indexes in by_topic(partitions).items():
        runs = consecutive(indexes)
        parts = (f"{first}" if first == last else f"{first}-{last}" for first, last in runs)
        texts.append(f"{topic} {','.join(parts)}")
    return "; ".join(texts)


def note_deleted(counts: Mapping[TopicPartition, int]) -> None:
    """Print how many records of which partitions were deleted before they were read, if any."""
    if counts:
        output.note(f"{deleted_unread(sum(counts.values()))}: {ranges(list(counts))}")


def metadata(broker: KafkaConnection, names: list[str] | None) -> Any:
    """The Metadata response for these topics, or for all if `names` is None. Topics that do not
    exist are not created."""
    from kcluster.wire.messages import metadata as m

    topics = None if names is None else [m.MetadataRequestTopic(name=name) for name in names]
    return broker.request(m.MetadataRequest(topics=topics, allow_auto_topic_creation=False))


def find_partitions(broker: KafkaConnection, texts: Sequence[str]) -> set[TopicPartition]:
    """The partitions that these texts stand for, each of which is `NAME` or `NAME-P`. If there is
    both a topic `a-1` and a partition 1 of topic `a`, `a-1` is the topic. UsageError when there is
    neither."""
    known = {
        topic.name: [each.partition_index for each in topic.partitions]
        for topic in metadata(broker, None).topics
    }
    found = (_find(known, text) for text in texts)
    return {TopicPartition(name, index) for name, indexes in found for index in indexes}


def find_topic(admin: Admin, text: str, hint: str = "") -> tuple[Topic, list[int]]:
    """The topic and the partitions that one such text stands for, in any Kafka cluster. `hint`: the
    result of `where`."""
    topics = {topic.name: topic for topic in admin.topics(internal=True)}
    known = {name: [each.index for each in topic.partitions] for name, topic in topics.items()}
    name, partitions = _find(known, text, hint)
    return topics[name], partitions


def _find(known: dict[str, list[int]], text: str, hint: str = "") -> tuple[str, list[int]]:
    if text in known:
        return text, known[text]
    name, _, index = text.rpartition("-")
    if name in known and index.isdecimal():
        if int(index) in known[name]:
            return name, [int(index)]
        count = len(known[name])
        raise NotFound(
            f"there is no partition {text}",
            f"{name} has {counted(count, 'partition')}, numbered from 0",
            f"kcluster topic describe {name}{hint}",
        )
    from kcluster.cli import records

    near = records.near(text, known)
    refuse(
        f"there is no topic {text}",
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        f"similar names: {', '.join(near)}" if near else None,
        f"kcluster topic ls{hint}",
    )
    raise AssertionError("refused")


def refuse(what: str, code: int, message: str | None, hint: str = "kcluster topic ls") -> None:
    """Raise a UsageError if `code` is not NONE. `what` says what failed."""
    if code == ErrorCode.NONE:
        return
    error = ErrorCode(code)
    is_unknown = error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    why = message if message and message != error.name else ""
    if "`kcluster " in why:
        hint = ""  # our brokers name a command where one helps
    elif error.name.endswith("AUTHORIZATION_FAILED") and is_local():
        hint = "kcluster acl ls"  # the owner of a local cluster may read them
    raise UsageError(
        what,
        f"{error.name}: {why}" if why else error.name,
        hint,
        EXIT_UNKNOWN if is_unknown else 1,
    )
