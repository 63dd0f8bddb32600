"""`kafka-topics`, as Kafka's `TopicCommand`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.cli.framework import output
from kcluster.cli.scripts.clients import BOOTSTRAP_SERVER, COMMAND_CONFIG, open_admin
from kcluster.cli.scripts.patterns import topic_pattern
from kcluster.cli.scripts.script import (
    EXIT_FAILED,
    Arguments,
    MissingOption,
    Option,
    Script,
    parse_integer,
)
from kcluster.client.admin import Admin
from kcluster.client_core import replica_operations
from kcluster.client_core.results import (
    EligibleLeaders,
    NewTopic,
    Partition,
    PartitionReassignment,
    Topic,
)
from kcluster.config import INT_MAX
from kcluster.errors import ApiError, ErrorCode, InvalidInput, NotFound

REPLICAS_MAX: Final = (1 << 15) - 1
NOT_AVAILABLE: Final = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""With these errors, Kafka's script describes topics without their reassignments."""


@dataclass(frozen=True, slots=True)
class _PartitionRow:
    partition: Partition
    reassignment: PartitionReassignment | None
    min_isr: int

    @property
    def replication_factor(self) -> int:
        adding = self.reassignment.adding if self.reassignment else []
        return len(set(self.partition.replicas).difference(adding))


FILTERS: Final[dict[str, Callable[[_PartitionRow], bool]]] = {
    "--under-replicated-partitions": lambda row: len(row.partition.isr) < row.replication_factor,
    "--unavailable-partitions": lambda row: row.partition.leader == NO_LEADER,
    "--under-min-isr-partitions": lambda row: (
        row.partition.leader == NO_LEADER or len(row.partition.isr) < row.min_isr
    ),
    "--at-min-isr-partitions": lambda row: len(row.partition.isr) == row.min_isr,
}


def run(arguments: Arguments) -> int:
    _check_options(arguments)
    with open_admin(arguments) as admin:
        try:
            ACTIONS[arguments.action](admin, arguments)
        except (ApiError, NotFound) as error:
            # Programs look for this line on standard output.
            output.print_line(f"Error while executing topic command : {error}")
            return EXIT_FAILED
    return 0


def _check_options(arguments: Arguments) -> None:
    if arguments.action in ("--create", "--alter", "--delete"):
        arguments.required("--topic")
    if arguments.action == "--alter":
        arguments.required("--partitions")
    if arguments.action == "--create":
        arguments.refuse_together("--replica-assignment", "--partitions", "--replication-factor")
    if arguments.has("--if-exists") and not arguments.has("--topic-id"):
        arguments.required("--topic")
    if arguments.has("--topic-id") and arguments.has("--topic"):
        output.warning("--topic is ignored, because --topic-id is given")
    arguments.refuse_together("--topics-with-overrides", *FILTERS)
    for name, highest in (("--partitions", INT_MAX), ("--replication-factor", REPLICAS_MAX)):
        count = arguments.integer(name)
        if count is not None and not 1 <= count <= highest:
            raise InvalidInput(f"{name} has to be from 1 to {highest}")


def _read_assignment(arguments: Arguments) -> list[list[int]]:
    text = arguments.value("--replica-assignment")
    if not text:
        return []
    assignment = [
        [parse_integer(id.strip(), "--replica-assignment") for id in replicas.split(":")]
        for replicas in text.split(",")
    ]
    for replicas in assignment:
        if len(set(replicas)) != len(assignment[0]) or len(replicas) != len(assignment[0]):
            why = "each partition needs the same number of different brokers"
            raise InvalidInput(f"--replica-assignment has {_join(replicas)}", why)
        if not all(0 <= id <= INT_MAX for id in replicas):
            raise InvalidInput(f"--replica-assignment has {_join(replicas)}", "an id is invalid")
    return assignment


def _matching_topics(admin: Admin, arguments: Arguments) -> list[Topic]:
    topics = admin.topics(internal=not arguments.has("--exclude-internal"))
    if arguments.has("--topic-id"):
        return [topic for topic in topics if topic.id == arguments.value("--topic-id")]
    text = arguments.value("--topic")
    pattern = topic_pattern(".*" if text is None else text)
    return [topic for topic in topics if pattern.fullmatch(topic.name)]


def _existing_topics(admin: Admin, arguments: Arguments) -> list[Topic]:
    """Return the matching topics. Raises NotFound if the options demand one, and there is none."""
    topics = _matching_topics(admin, arguments)
    if not topics and not arguments.has("--if-exists"):
        if topic_id := arguments.value("--topic-id"):
            raise NotFound(f"TopicId '{topic_id}' does not exist as expected")
        if name := arguments.value("--topic"):
            raise NotFound(f"Topic '{name}' does not exist as expected")
    return topics


def _list(admin: Admin, arguments: Arguments) -> None:
    output.print_document("\n".join(topic.name for topic in _matching_topics(admin, arguments)))


def _create(admin: Admin, arguments: Arguments) -> None:
    configs = arguments.pairs("--config")
    topic = NewTopic(
        name=arguments.required("--topic"),
        num_partitions=arguments.integer("--partitions") or -1,
        replication_factor=arguments.integer("--replication-factor") or -1,
        configs={name.strip(): value.strip() for name, value in configs.items()},
        assignments=_read_assignment(arguments),
    )
    try:
        admin.create_topics([topic])
    except ApiError as error:
        if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and arguments.has("--if-not-exists"):
            return
        raise
    output.print_line(f"Created topic {topic.name}.")


def _alter(admin: Admin, arguments: Arguments) -> None:
    count = parse_integer(arguments.required("--partitions"), "--partitions")
    assignment = _read_assignment(arguments)
    errors = []
    # As with Kafka's single request, a refused topic does not keep the others from growing.
    for topic in _existing_topics(admin, arguments):
        added = assignment[len(topic.partitions) :] if assignment else None
        try:
            admin.add_partitions(topic.name, count, assignments=added)
        except ApiError as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _delete(admin: Admin, arguments: Arguments) -> None:
    names = [topic.name for topic in _existing_topics(admin, arguments)]
    if not names:
        return
    if names != arguments.values("--topic"):
        output.warning(f"--topic is a regular expression, so this deletes {', '.join(names)}")
    admin.delete_topics(*names)


def _describe(admin: Admin, arguments: Arguments) -> None:
    topics = _existing_topics(admin, arguments)
    filters = [is_shown for name, is_shown in FILTERS.items() if arguments.has(name)]
    only_overrides = arguments.has("--topics-with-overrides")
    reassignments = _reassignments(admin)
    # Kafka's script asks for the eligible leaders only by the names of topics.
    names = [] if arguments.has("--topic-id") else [topic.name for topic in topics]
    eligible = admin.do(replica_operations.eligible_leaders(names))
    for topic in topics:
        configs = admin.configs(topic.name)
        values = {config.name: config.value for config in configs}
        overrides = {config.name: config.value for config in configs if config.source != "default"}
        min_isr = int(values.get("min.insync.replicas") or 1)
        rows = {}
        for partition in topic.partitions:
            tp = TopicPartition(topic.name, partition.index)
            rows[tp] = _PartitionRow(partition, reassignments.get(tp), min_isr)
        if not filters and (overrides or not only_overrides):
            _print_topic(topic, rows[TopicPartition(topic.name, 0)], overrides)
        for tp, row in rows.items():
            if not only_overrides and (not filters or any(is_shown(row) for is_shown in filters)):
                _print_partition(tp, row, eligible.get(tp))


def _reassignments(admin: Admin) -> Mapping[TopicPartition, PartitionReassignment]:
    try:
        return admin.list_partition_reassignments()
    except ApiError as error:
        if error.code not in NOT_AVAILABLE:
            raise
        return {}


def _print_topic(topic: Topic, first: _PartitionRow, overrides: Mapping[str, str | None]) -> None:
    configs = [f"{name}={'null' if value is None else value}" for name, value in overrides.items()]
    fields = [
        f"Topic: {topic.name}",
        f"TopicId: {topic.id}",
        f"PartitionCount: {len(topic.partitions)}",
        f"ReplicationFactor: {first.replication_factor}",
        f"Configs: {','.join(sorted(configs))}",
    ]
    output.print_document("\t".join(fields))


def _print_partition(
    tp: TopicPartition, row: _PartitionRow, eligible: EligibleLeaders | None
) -> None:
    partition = row.partition
    fields = [
        f"Topic: {tp.topic}",
        f"Partition: {tp.partition}",
        f"Leader: {'none' if partition.leader == NO_LEADER else partition.leader}",
        f"Replicas: {_join(partition.replicas)}",
        f"Isr: {_join(partition.isr)}",
    ]
    if row.reassignment is not None:
        fields.append(f"Adding Replicas: {_join(row.reassignment.adding)}")
        fields.append(f"Removing Replicas: {_join(row.reassignment.removing)}")
    fields.append(f"Elr: {_join(eligible.elr) if eligible else 'N/A'}")
    fields.append(f"LastKnownElr: {_join(eligible.last_known_elr) if eligible else 'N/A'}")
    output.print_document("\t" + "\t".join(fields))


def _join(ids: Iterable[int]) -> str:
    return ",".join(map(str, ids))


ACTIONS: Final = {
    "--list": _list,
    "--create": _create,
    "--describe": _describe,
    "--alter": _alter,
    "--delete": _delete,
}

_CREATE: Final = ("--create",)
_DESCRIBE: Final = ("--describe",)
_CREATE_OR_ALTER: Final = ("--create", "--alter")

SCRIPT: Final = Script(
    name="kafka-topics",
    summary="List, create, describe or delete topics, or add partitions to them.",
    run=run,
    actions=tuple(ACTIONS),
    options=(
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Option("--list", "Print the names of topics."),
        Option("--create", "Create a topic."),
        Option("--describe", "Print the configs of topics, and the replicas of their partitions."),
        Option("--alter", "Add partitions to topics. kafka-configs changes their configs."),
        Option("--delete", "Delete topics with all their records."),
        Option(
            "--topic NAME",
            "The topic. Except with --create, it is a regular expression, in which a dot matches"
            " any character.",
        ),
        Option("--topic-id ID", "The id of the topic, in place of its name.", _DESCRIBE),
        Option("--partitions N", "The number of partitions in all.", _CREATE_OR_ALTER),
        Option("--replication-factor N", "The number of replicas of each partition.", _CREATE),
        Option(
            "--replica-assignment 1:2,2:3",
            "The brokers of each partition, in place of the two numbers.",
            _CREATE_OR_ALTER,
        ),
        Option(
            "--config NAME=VALUE",
            "A config of the new topic. kafka-configs changes it later.",
            _CREATE,
            is_repeatable=True,
        ),
        Option("--if-not-exists", "Do nothing if the topic exists.", _CREATE),
        Option(
            "--if-exists",
            "Do nothing if no topic matches.",
            ("--describe", "--alter", "--delete"),
        ),
        Option("--exclude-internal", "Leave out internal topics.", ("--list", "--describe")),
        Option("--topics-with-overrides", "Show only topics with changed configs.", _DESCRIBE),
        Option("--under-replicated-partitions", "Show those with replicas out of sync.", _DESCRIBE),
        Option("--unavailable-partitions", "Show those without a leader.", _DESCRIBE),
        Option("--under-min-isr-partitions", "Show those with too small an ISR.", _DESCRIBE),
        Option("--at-min-isr-partitions", "Show those with just enough in sync.", _DESCRIBE),
    ),
    missing=(
        MissingOption(
            "--delete-config",
            "another script changes the configs of a topic",
            "kafka-configs --help",
        ),
        MissingOption("--partition-size-limit-per-response", "it changes no output; leave it out"),
    ),
)
