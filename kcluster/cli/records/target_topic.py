"""Compares the topic of `kcluster produce` with its name and its records."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.basics.partitions import parse_partition_name
from kcluster.basics.wording import duration_text, format_duration
from kcluster.cli.framework import output
from kcluster.cli.records.sender import ProduceSession, may_be_seconds
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core import operations as ops
from kcluster.client_core.results import NewTopic
from kcluster.errors import ApiError, ErrorCode, InvalidInput
from kcluster.text_formats.jsonl import InputRecord
from kcluster.text_formats.record_checks import age_limit_ms

LOOKUP_MS: Final = 5000
"""How long a request may take without whose response the records are still written."""


class TargetTopic:
    """Refuses a name with two readings, and records that the topic would delete at once. If
    this command has created the topic, records lose their partition numbers.

    It sends requests only for a name that ends in a number, and for records that have a partition
    or a timestamp.
    """

    def __init__(
        self, name: str, brokers: ConnectionTarget, at: str, session: ProduceSession
    ) -> None:
        """`at` has the options that select the cluster in hints."""
        self._name = name
        self._brokers = brokers
        self._at = at
        self._session = session
        self._is_created = False
        self._is_missing = False
        """Whether the topic did not exist when its retention was looked up."""
        self._has_awaited_topic = False
        self._has_noted_placement = False
        self._has_looked_up_retention = False
        self._retention_ms: int | None = None
        """The age at which records are deleted. None if there is no such age, or it is unknown."""

    def on_created(self, _: str) -> None:
        """The producer calls this when it has created the topic."""
        self._is_created = True
        command = runnable(f"kcluster topic ls{self._at}")
        output.note(f"topic {self._name} did not exist, and was created; see {command}")

    def check_name_is_no_partition(self) -> None:
        """Raise InvalidInput for a name such as `orders-0` if only the topic `orders` exists,
        because other commands take that name for a partition."""
        tp = parse_partition_name(self._name)
        if tp is None or str(tp) != self._name:
            return
        with suppress(ApiError), connect_admin(self._brokers, LOOKUP_MS) as admin:
            is_topic = _count_partitions(admin, self._name) > 0
            if not is_topic and tp.partition < _count_partitions(admin, tp.topic):
                create = runnable(command_with_name("topic create", self._name, self._at))
                raise InvalidInput(
                    f"{self._name} is a partition of topic {tp.topic}, and not a topic",
                    f"for a topic with that name, first run {create}",
                    command_with_name("produce", tp.topic, f" -p {tp.partition}{self._at}"),
                )

    def prepare_block(self, records: list[InputRecord], partition: int | None) -> list[InputRecord]:
        """Return the records as they are to be sent. `partition` is that of -p. Raises InvalidInput
        if the topic's retention would delete one of them at once. That check comes first, so that
        it refuses the first block without creating the topic."""
        has_partitions = any(record.partition is not None for record in records)
        if any(record.timestamp_ms is not None for record in records):
            self._check_ages(records, has_partitions=has_partitions)
        if has_partitions and not self._has_awaited_topic:
            self._has_awaited_topic = True
            self._session.wait_for_topic(records)
        if not (has_partitions and self._is_created):
            return records
        # An export does not say how many partitions its source has. With any other number, a later
        # record would not go to the partition that has the earlier records of its key.
        if not self._has_noted_placement:
            self._has_noted_placement = True
            place = "by their keys" if partition is None else f"in partition {partition}"
            output.note(
                f"topic {self._name} is new, so the partition numbers of the lines are ignored,"
                f" and the records are placed {place}; a further import would keep its numbers, so"
                " for several files, create the topic first with the partitions of the source"
            )
        return [replace(record, partition=None) for record in records]

    def _check_ages(self, records: Sequence[InputRecord], *, has_partitions: bool) -> None:
        if not self._has_looked_up_retention:
            self._has_looked_up_retention = True
            # A user who may write to a topic often may not read its configs.
            with suppress(ApiError), connect_admin(self._brokers, LOOKUP_MS) as admin:
                self._retention_ms = age_limit_ms(self._read_configs(admin))
        if self._retention_ms is None:
            return
        now_ms = time.time_ns() // 1_000_000
        for record in records:
            if record.timestamp_ms is None or now_ms - record.timestamp_ms <= self._retention_ms:
                continue
            age = duration_text(now_ms - record.timestamp_ms)
            retention = format_duration(self._retention_ms)
            why = f"it is {age} old, and the retention of topic {self._name} is {retention}"
            if may_be_seconds(record.timestamp_ms):
                why += "; timestamps are in milliseconds, and this one may be in seconds"
            what = f"retention would delete the record in line {record.number} at once"
            raise self._retention_error(what, why, has_partitions=has_partitions)

    def _read_configs(self, admin: Admin) -> Mapping[str, str | None]:
        """Return the configs that the topic has, or would get if it were created."""
        if _count_partitions(admin, self._name):
            return {config.name: config.value for config in admin.configs(self._name)}
        self._is_missing = True
        topic = NewTopic(self._name, 1, -1, {})
        return admin.do(ops.create_topics([topic], validate_only=True))[0].configs or {}

    def _retention_error(self, what: str, why: str, *, has_partitions: bool) -> InvalidInput:
        """Return the error, with the commands after which the same import is correct."""

        def topic_command(name: str, options: str = "") -> str:
            return command_with_name(f"topic {name}", self._name, f"{options}{self._at}")

        keep = " -X retention.ms=-1"
        is_missing = self._is_missing and not self._is_created
        if not (self._has_noted_placement or (has_partitions and is_missing)):
            return InvalidInput(
                what, why, topic_command("create" if is_missing else "config", keep)
            )
        # The next import finds an existing topic, so it keeps the partition numbers of its lines.
        why += "; in the command below, replace N with the number of partitions of the source topic"
        hint = topic_command("create", f" -p N{keep}")
        return InvalidInput(
            what, why, hint if is_missing else f"{topic_command('delete')} && {hint}"
        )


def _count_partitions(admin: Admin, name: str) -> int:
    """Return the number of partitions of a topic, or 0 if it does not exist."""
    try:
        [topic] = admin.topics([name])
    except ApiError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        return 0
    return len(topic.partitions)
