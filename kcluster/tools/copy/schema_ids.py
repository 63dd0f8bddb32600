"""Refuses records whose schema id would get its meaning from the registry of the target.

Without the source's registry, the copy cannot know which schema an id stands for. If the target has
the same id, its readers would decode the record with a schema that may be another one.
"""

from __future__ import annotations

from typing import Final

from kcluster.errors import UsageError
from kcluster.registry.client import RegistryClient
from kcluster.registry.values import (
    KEY_HEADER,
    VALUE_HEADER,
    SchemaMismatch,
    SchemaUnavailable,
    Undecodable,
    ValueDecoder,
)
from kcluster.wire.records.batches import Record

LONG_BYTES: Final = 8
"""The size of a number from Kafka's LongSerializer, which usually begins with a zero byte, too."""

OTHER_WAYS: Final = (
    "--no-schemas keeps the bytes; to re-encode the records, export them with `kcluster consume"
    " -o jsonl --registry URL`, and import them with `kcluster produce -i jsonl --schema FILE`"
)
"""What the user can do about records whose schema id is taken in the target."""


class SchemaIdCheck:
    def __init__(self, target: RegistryClient) -> None:
        self._values = ValueDecoder(target, is_patient=True)

    def check_record(self, record: Record) -> None:
        """Raise UsageError if the key or the value names an id that the target's registry has."""
        parts = (("key", record.key, KEY_HEADER), ("value", record.value, VALUE_HEADER))
        for part, content, header in parts:
            # A header names a schema by its GUID, which means the same in every registry.
            if not content or content[0] != 0 or header in dict(record.headers):
                continue
            if problem := self._find_problem(content):
                id = int.from_bytes(content[1:5])
                what = f"the {part} at offset {record.offset} names the schema id {id}"
                hint = f"--from-registry URL compares and copies the schemas; {OTHER_WAYS}"
                raise UsageError(what, f"the source's registry is unknown, and {problem}", hint)

    def _find_problem(self, content: bytes) -> str:
        try:
            is_taken = self._values.decode(content) is not None
        except SchemaMismatch:
            is_taken = len(content) != LONG_BYTES
        except SchemaUnavailable as error:
            return f"the target's registry does not tell whether it has this id: {error}"
        except Undecodable:
            is_taken = False
        return "this id may mean another schema in the target" if is_taken else ""
