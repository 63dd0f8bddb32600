"""Compares the topic of `kcluster produce` with its name and its records."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.basics.partitions import parse_partition_name
from kcluster.basics.wording import duration_text, format_duration
from kcluster.cli.framework import output
from kcluster.cli.framework.admin_access import explain_errors
from kcluster.cli.records.sender import ProduceSession
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.errors import ApiError, ErrorCode
from kcluster.text_formats.jsonl import InputRecord
from kcluster.text_formats.record_checks import age_limit_ms

LOOKUP_MS: Final = 5000
"""How long a request may take whose response is only needed for a warning."""

DEFAULT_RETENTION_MS: Final = 7 * 86_400_000
"""Kafka's default of `log.retention.hours`, 168."""

ADDED_PARTITIONS_MAX: Final = 1000
"""A new topic grows to at most this many partitions. A higher number is probably a mistake."""


class TargetTopic:
    """Warns of a topic that the user does not seem to mean, and of records that it will not keep.
    If this command has created the topic, it also adds the partitions that the records name.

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
        self._partition_count = 0
        self._has_grown = False
        self._has_hashed_keys = False
        """Whether the key of a record in an earlier block has chosen its partition."""
        self._has_warned_of_keys = False
        self._checks_age = True
        self._retention: tuple[int, str] | None = None
        """The age at which records are deleted, and the words for it. None until it is needed."""

    def on_created(self, _: str) -> None:
        """The producer calls this when it has created the topic."""
        self._is_created = True
        command = runnable(f"kcluster topic ls{self._at}")
        output.note(f"topic {self._name} did not exist, and was created; see {command}")

    def warn_if_name_is_a_partition(self) -> None:
        """Print a warning for a name such as `orders-0` if only the topic `orders` exists, because
        other commands take that name for a partition."""
        if (tp := parse_partition_name(self._name)) is None:
            return
        topic, index = tp
        with suppress(ApiError), connect_admin(self._brokers, LOOKUP_MS) as admin:
            if not _has_topic(admin, self._name) and _has_topic(admin, topic):
                command = command_with_name("produce", topic, f" -p {index}{self._at}")
                what = f"{self._name} is taken as a new topic, and not as a partition of {topic}"
                output.warning(f"{what}; for that partition: {runnable(command)}")

    def prepare_for_block(
        self, records: Sequence[InputRecord], key: bytes | None, partition: int | None
    ) -> None:
        """Add the partitions that a block names, before the producer places its records. So no
        record's deadline runs meanwhile, and all its keys are hashed over the same partitions.

        `key` and `partition` are those of -k and -p."""
        named = {record.partition for record in records}
        counts = [index + 1 for index in named if index is not None]
        count = max((count for count in counts if count <= ADDED_PARTITIONS_MAX), default=0)
        if count > self._partition_count:
            self._add_partitions_if_created(count)
        if partition is None and not self._has_hashed_keys:
            self._has_hashed_keys = any(
                record.partition is None and (key is not None or record.key is not None)
                for record in records
            )

    def check_sent_records(self, records: Sequence[InputRecord]) -> None:
        """Check records after the producer has taken them, so that the producer creates a missing
        topic."""
        for record in records:
            if record.timestamp_ms is not None and self._checks_age:
                self._warn_if_too_old(record.number, record.timestamp_ms)

    def _add_partitions_if_created(self, count: int) -> None:
        """Raise the number of partitions to `count` if this command has created the topic, and wait
        until the producer knows them.

        A topic that existed before is never changed. The producer fails if such a topic lacks the
        partition of a record.
        """
        self._partition_count = max(self._partition_count, self._session.wait_for_partitions(1))
        if not self._is_created or count <= self._partition_count:
            return
        what = f"the new topic {self._name} cannot get the partition {count - 1}"
        hint = command_with_name("topic alter", self._name, f" -p {count}{self._at}")
        with explain_errors(what, hint), connect_admin(self._brokers) as admin:
            admin.add_partitions(self._name, count)
        if not self._has_grown:
            self._has_grown = True
            output.note(f"topic {self._name} gets the partitions that the records name")
        if self._has_hashed_keys and not self._has_warned_of_keys:
            self._has_warned_of_keys = True
            output.warning(
                f"topic {self._name} has grown from {self._partition_count} to {count} partitions"
                " after records were placed by their keys, so one key can be in two partitions;"
                " to prevent this, create the topic with all its partitions first"
            )
        self._partition_count = count
        self._session.wait_for_partitions(count)

    def _warn_if_too_old(self, number: int, timestamp_ms: int) -> None:
        if self._retention is None:
            self._retention = self._look_up_retention()
        if self._retention is None:
            self._checks_age = False
            return
        retention_ms, retention_text = self._retention
        age_ms = time.time_ns() // 1_000_000 - timestamp_ms
        if age_ms > retention_ms:
            self._checks_age = False
            what = f"the record in line {number} is {duration_text(age_ms)} old"
            result = "so the next retention check can delete it"
            keep = command_with_name("topic config", self._name, f" -X retention.ms=-1{self._at}")
            text = f"{what}, and {retention_text}, {result}; to keep such records: {runnable(keep)}"
            output.warning(text)

    def _look_up_retention(self) -> tuple[int, str] | None:
        """Return None if the topic deletes no record for its timestamp. A user who may write to a
        topic often may not read its configs, and then Kafka's default is assumed."""
        self._session.wait_for_topic()
        try:
            with connect_admin(self._brokers, LOOKUP_MS) as admin:
                configs = {config.name: config.value for config in admin.configs(self._name)}
        except ApiError as error:
            unknown = f"the retention of topic {self._name} is not known ({error.code.name})"
            default = format_duration(DEFAULT_RETENTION_MS)
            return DEFAULT_RETENTION_MS, f"{unknown} but is {default} by default"
        limit_ms = age_limit_ms(configs)
        if limit_ms is None:
            return None
        return limit_ms, f"the retention of topic {self._name} is {format_duration(limit_ms)}"


def _has_topic(admin: Admin, name: str) -> bool:
    try:
        admin.topics([name])
    except ApiError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        return False
    return True
