"""Checks and writes the seed records, which a project's file puts into its new topics."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import astuple

from kcluster.client_core.deliveries import Delivery
from kcluster.client_core.producer_partitions import ProducerRecord
from kcluster.cluster.project.file import Project
from kcluster.config.deletion import POLICY
from kcluster.errors import ApiError, ErrorCode, UsageError
from kcluster.text_formats.jsonl import InputRecord
from kcluster.text_formats.record_checks import KEY_IS_REQUIRED, age_limit_ms

if TYPE_CHECKING:
    from kcluster.cluster.local_connection import LocalConnection
    from kcluster.registry.client import RegistryClient
    from kcluster.registry.formats.schema import Schema

BATCH_BYTES_MIN: Final = 68
"""The size of a record batch whose one record has no key, value or header."""


def fingerprint(records: Sequence[InputRecord]) -> str:
    """Return a hash of the records.

    It is the same for files that differ only in their empty lines."""
    without_numbers = [astuple(record)[1:] for record in records]
    return hashlib.sha256(msgspec.msgpack.encode(without_numbers)).hexdigest()


def check_records(
    project: Project, topic: str, schemas: Mapping[str, Schema | None], config: Callable[[str], str]
) -> None:
    """Raise UsageError for a record that its topic cannot take.

    `config` returns the value that a config of that topic has, which may be the brokers'
    default."""
    records = project.records[topic]
    with project.errors_with_location("topics", topic, "records"):
        is_compacted = "compact" in config(POLICY)
        if is_compacted:
            keyless = [record for record in records if record.key is None]
            if keyless:
                what = f"the record in line {keyless[0].number} has no key"
                raise UsageError(what, KEY_IS_REQUIRED)
        for part in ("key", "value"):
            if (schema := schemas.get(subject := f"{topic}-{part}")) is not None:
                from kcluster.registry.record_serde import CachingEncoder  # noqa: PLC0415 - rare

                encoder = CachingEncoder(schema, 0, part, subject)
                records = list(map(encoder.encode_record, records))
        most = int(config("max.message.bytes"))
        for record in records:
            if BATCH_BYTES_MIN + len(record.key or b"") + len(record.value or b"") > most:
                what = f"the record in line {record.number} is too large"
                raise UsageError(what, f"the topic has max.message.bytes={most}")


def write_records(
    project: Project,
    topics: Sequence[str],
    connection: LocalConnection,
    registry: RegistryClient | None,
) -> None:
    """Write the seed records of these topics. All are encoded before the first one is written."""
    producer = connection.producer
    records = {name: project.records[name] for name in topics}
    if registry is not None:
        from kcluster.registry.record_serde import topic_encoder  # noqa: PLC0415 - rare

        subjects = set(registry.subjects())
        for name in topics:
            with project.errors_with_location("topics", name, "records"):
                records[name] = list(map(topic_encoder(registry, name, subjects), records[name]))
    errors: dict[tuple[str, int], ApiError | None] = {}
    """The result of each record, by its topic and its line."""

    def note_result(line: tuple[str, int], delivery: Delivery) -> None:
        errors[line] = delivery.error

    no_result = ApiError(ErrorCode.REQUEST_TIMED_OUT, "the record was not acknowledged in time")
    for topic in connection.admin.topics(topics):
        name = topic.name
        with project.errors_with_location("topics", name, "records"):
            block = list(_place_records(connection, name, records[name], len(topic.partitions)))
            for record, outgoing in zip(records[name], block, strict=True):
                errors[name, record.number] = no_result
                outgoing.on_delivery = partial(note_result, (name, record.number))
            producer._send_block(name, block)
    producer.flush()
    for (name, number), error in errors.items():
        if error is not None:
            place = project.location_of("topics", name, "records")
            what = f"{place}: the record in line {number} was not written"
            raise UsageError(what, error.with_code)


def _place_records(
    connection: LocalConnection, topic: str, records: Sequence[InputRecord], partitions: int
) -> Iterator[ProducerRecord]:
    """Yield the records with the partition and timestamp to write.

    Records keep their partitions if the topic has all of them. They keep their timestamps if the
    topic deletes nothing by age, because a committed file soon is older than any retention."""
    fits = all((record.partition or 0) < partitions for record in records)
    keeps_times = any(record.timestamp_ms is not None for record in records)
    if keeps_times:
        configs = {config.name: config.value for config in connection.admin.configs(topic)}
        keeps_times = age_limit_ms(configs) is None
    for record in records:
        partition = record.partition if fits else None
        if partition is None and record.key is None:
            partition = record.number % partitions
        timestamp_ms = record.timestamp_ms if keeps_times else None
        yield ProducerRecord(record.value, record.key, record.headers, partition, timestamp_ms)
