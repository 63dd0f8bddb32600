"""Opens an Admin for a command, finds topics by name, and turns Kafka's errors into messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from kcluster.basics.command_hints import command_with_name, is_local_cluster, is_saved_cluster
from kcluster.basics.partitions import TopicPartition, parse_partition_name, partitions_by_topic
from kcluster.basics.wording import (
    consecutive_ranges,
    deleted_unread_text,
    pluralize,
    printable,
    similar_names,
)
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import format_cluster_option
from kcluster.cli.reports import wait_reasons
from kcluster.client.admin import GROUPS_MS, Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.admin import OPERATION_MS
from kcluster.errors import ApiError, ErrorCode, NotFound, TimedOut, UsageError


@contextmanager
def open_local_admin(cluster: str, what: str, hint: str) -> Iterator[Admin]:
    """Open an Admin for a command that works only with a cluster of this machine. An ApiError in
    the `with` block becomes a UsageError that says `what` failed."""
    with (
        wait_reasons.explain_waits(cluster),
        connect_admin(ConnectionTarget(cluster=cluster)) as admin,
    ):
        try:
            yield admin
        except ApiError as error:
            if error.code is ErrorCode.REQUEST_TIMED_OUT:
                from kcluster.cluster.process_connections import ProcessConnections
                from kcluster.observe.diagnosis.texts import explain_problems

                with ProcessConnections.for_cluster(cluster) as connections:
                    problems, hint = explain_problems(connections.snapshot())
                raise TimedOut(what, f"{error.with_code}; {problems}", hint) from None
            raise to_usage_error(what, error, hint) from None


@contextmanager
def open_admin(cluster: str, bootstrap: str | None) -> Iterator[Admin]:
    """Open an Admin for the cluster at `bootstrap`, or for `cluster` if `bootstrap` is None.

    An ApiError that the `with` block does not handle becomes a UsageError.
    """
    with (
        wait_reasons.explain_waits(
            cluster if connection_options.is_local_target(bootstrap) else None
        ),
        _connect_admin(cluster, bootstrap, OPERATION_MS) as admin,
    ):
        try:
            yield admin
        except ApiError as error:
            why = "" if str(error) == error.code.name else error.code.name
            hint = f"kcluster topic ls{cluster_hint_options(cluster, bootstrap)}"
            raise UsageError(str(error), why, hint) from None


def _connect_admin(cluster: str, bootstrap: str | None, timeout_ms: int) -> Admin:
    return connect_admin(connection_options.broker_target(cluster, bootstrap), timeout_ms)


def cluster_hint_options(cluster: str, bootstrap: str | None) -> str:
    """Return the options that a hint has to repeat so that its command uses the same cluster, such
    as " -c NAME". Empty for the default cluster."""
    has_name = bootstrap is None or is_saved_cluster()
    return format_cluster_option(cluster) if has_name else f" -b {bootstrap}"


@contextmanager
def explain_errors(
    what: str, hint: str | Callable[[ApiError], str], admin: Admin | None = None, topic: str = ""
) -> Iterator[None]:
    """Turn an ApiError in the `with` block into a UsageError that says `what` failed. With
    `admin`, the error for an unknown `topic` lists existing topics with similar names. `hint`
    may be a function that makes the hint from the error."""
    try:
        yield
    except ApiError as error:
        why = None if error.message == what else error.message
        if topic and error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            what = f"access to topic {topic} is denied"
        if admin is not None and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            why = similar_names_text(topic, [t.name for t in admin.topics(internal=True)]) or why
        advice = hint if isinstance(hint, str) else hint(error)
        raise to_usage_error(what, ApiError(error.code, why), advice) from None


@contextmanager
def ignore_missing_topic(topic: str, *, if_exists: bool) -> Iterator[None]:
    """For --if-exists: if `if_exists`, end the `with` block without an error when `explain_errors`
    finds that the topic does not exist."""
    try:
        yield
    except NotFound:
        if not if_exists:
            raise
        output.note(f"there is no topic {topic}")


@contextmanager
def open_group_or_txn_admin(
    cluster: str, bootstrap: str | None = None, subject: str = "consumer groups"
) -> Iterator[Admin]:
    """Open an Admin for requests to group or transaction coordinators.

    `subject` names what the requests are about, for error messages. An ApiError in the `with` block
    becomes a UsageError.
    """
    with (
        wait_reasons.explain_waits(
            cluster if connection_options.is_local_target(bootstrap) else None
        ),
        _connect_admin(cluster, bootstrap, GROUPS_MS) as admin,
    ):
        try:
            yield admin
        except ApiError as error:
            kind = TimedOut if error.code is ErrorCode.REQUEST_TIMED_OUT else UsageError
            hint = f"kcluster status{cluster_hint_options(cluster, bootstrap) or f' -c {cluster}'}"
            raise kind(f"the request about {subject} failed", error.with_code, hint) from None


def format_partitions(partitions: Sequence[TopicPartition]) -> str:
    """Return partitions in short form, such as "clicks 1; orders 0-3,7"."""
    texts = []
    for topic, indexes in partitions_by_topic(partitions).items():
        runs = consecutive_ranges(indexes)
        parts = (f"{first}" if first == last else f"{first}-{last}" for first, last in runs)
        texts.append(f"{topic} {','.join(parts)}")
    return "; ".join(texts)


def partitions_json(partitions: Iterable[TopicPartition]) -> list[dict[str, object]]:
    """Return partitions for JSON output, each with the fields `topic` and `partition`."""
    return [tp._asdict() for tp in partitions]


def note_deleted_unread(counts: Mapping[TopicPartition, int]) -> None:
    """Print the partitions that lost unread records to deletion, and how many each has lost."""
    if counts:
        deleted = deleted_unread_text(sum(counts.values()))
        output.note(f"{deleted}: {format_partitions(list(counts))}")


def find_partitions(
    admin: Admin, texts: Sequence[str], hint_options: str = ""
) -> list[TopicPartition]:
    """Return the partitions that these strings name, sorted. Each is `TOPIC` or `TOPIC-P`. If there
    is both a topic `a-1` and a partition 1 of topic `a`, `a-1` is the topic. Raises NotFound when
    there is neither. `hint_options` is the result of `cluster_hint_options`."""
    counts = {topic.name: len(topic.partitions) for topic in admin.topics(internal=True)}
    partitions: set[TopicPartition] = set()
    for text in texts:
        tp = parse_partition_name(text)
        if text in counts:
            partitions.update(TopicPartition(text, number) for number in range(counts[text]))
        elif tp is None or tp.topic not in counts:
            error = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, similar_names_text(text, counts))
            raise to_usage_error(
                f"there is no topic {text}", error, f"kcluster topic ls{hint_options}"
            )
        elif tp.partition < counts[tp.topic]:
            partitions.add(tp)
        else:
            why = f"{tp.topic} has {pluralize(counts[tp.topic], 'partition')}, numbered from 0"
            hint = command_with_name("topic describe", tp.topic, hint_options)
            raise NotFound(f"there is no partition {text}", why, hint)
    return sorted(partitions)


def similar_names_text(name: str, known_names: Iterable[str]) -> str:
    """Return a string that lists the known names that are similar to `name`, or "" if there are
    none."""
    near = similar_names(name, known_names)
    return printable(f"similar names: {', '.join(near)}") if near else ""


def to_usage_error(what: str, error: ApiError, hint: str) -> UsageError:
    """Return the error with which a command exits when the cluster has refused a request. `what`
    says what failed."""
    if error.code is ErrorCode.SECURITY_DISABLED:
        if not is_local_cluster():
            return UsageError(what, error.with_code)
        return UsageError(what, error.with_code, "kcluster up --acls").suggesting_start()
    if error.code.name.endswith("AUTHORIZATION_FAILED") and is_local_cluster():
        hint = "kcluster acl ls"  # The owner of a local cluster may read the ACLs.
    kind = NotFound if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else UsageError
    return kind(what, error.with_code, hint)
