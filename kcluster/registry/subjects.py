"""Keeps the state of a registry: subjects with their versions, levels and modes.

The state changes only in `replay`, with the records of `_schemas`. `changes.py` decides which
records to write. Replaying parses no schema, so its cost does not depend on their formats.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.json import decode

from kcluster.registry import records as r
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.parsed_schemas import ParsedSchemaCache, ReleaseLock
from kcluster.registry.records import RawRecord, SchemaVersion, SubjectConfig, SubjectVersion

LATEST: Final = -1
"""This number stands for the highest version of a subject."""

LEVELS: Final = (
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
)

MODES: Final = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")


class Subjects:
    def __init__(self, unlocked: ReleaseLock = contextlib.nullcontext) -> None:
        self.highest_id = 0
        """The highest id that any record has had, including an id that was deleted for good."""
        self.saved_highest_id = 0
        """The value of the record with HIGHEST_ID_KEY."""
        self.configs: dict[str | None, SubjectConfig] = {}
        self.modes: dict[str | None, str] = {}
        """`configs` and `modes` have subjects as keys. None stands for the whole registry."""
        self.parsed = ParsedSchemaCache(self.version_at, unlocked)
        """Other threads can replay records while a method of `parsed` runs."""
        self._subjects: dict[str, dict[int, SchemaVersion]] = {}
        self._by_id: dict[int, dict[SubjectVersion, None]] = {}
        self._by_guid: dict[str, dict[SubjectVersion, None]] = {}
        self._referrers: dict[SubjectVersion, dict[SubjectVersion, None]] = {}
        """The values of `_by_id`, `_by_guid` and `_referrers` are dicts that serve as ordered
        sets."""
        self._spellings: dict[bytes, set[bytes]] = {}
        """For each key as kcluster encodes it, the other encodings of it that the topic has."""

    # --- records

    def replay(self, offset: int, key: bytes | None, value: bytes | None) -> str:
        """Apply a record. Returns why it was passed over if it is damaged, else ""."""
        try:
            self._replay(offset, key or b"", value or None)
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            return str(error)
        return ""

    def _replay(self, offset: int, spelling: bytes, value: bytes | None) -> None:
        key = decode(spelling, type=r.RecordKey)
        subject = key.subject
        if subject is not None and subject.startswith(":."):
            return  # The subject belongs to a context, whose ids would collide with ours.
        match key.keytype:
            case "SCHEMA" if subject is None or key.version is None:
                raise ValueError("its key lacks the subject or the version")
            case "SCHEMA" if value is None:
                self._remove_version((subject or "", key.version or 0))
            case "SCHEMA" if value:
                version = decode(value, type=SchemaVersion)
                if version.subject_version != (subject, key.version):
                    raise ValueError("its key and its value name different versions")
                # When a writer loses a race, Redpanda leaves its record in the topic. A copy of the
                # topic has other offsets too, so the offset alone does not prove a loss.
                if key.seq in (None, offset) or not self._conflicts_with_stored(version):
                    self._put_version(version)
            case "DELETE_SUBJECT" if value:
                deleted = decode(value, type=r.DeletedSubject)
                for old in self.versions(deleted.subject):
                    if old.version <= deleted.version:
                        self._put_version(msgspec.structs.replace(old, deleted=True))
                return
            case "CONFIG" if value:
                config = decode(value, type=SubjectConfig)
                if config.compatibility_level not in (None, *LEVELS):
                    raise ValueError("it has an unknown compatibility level")
                self.configs[subject] = config
            case "CONFIG":
                self.configs.pop(subject, None)
            case "MODE" if value:
                self.modes[subject] = decode(value, type=r.Mode).mode
            case "MODE":
                self.modes.pop(subject, None)
            case "NOOP" if value and spelling == r.HIGHEST_ID_KEY:
                self.saved_highest_id = decode(value, type=r.HighestId).highest_id
                self.highest_id = max(self.highest_id, self.saved_highest_id)
                return
            case _:
                return
        canonical_key = r.encode_key(key.keytype, subject, key.version)
        if spelling != canonical_key and value:
            self._spellings.setdefault(canonical_key, set()).add(spelling)
        elif canonical_key in self._spellings and not value:
            self._spellings[canonical_key].discard(spelling)

    def tombstones(
        self, keytype: str, subject: str | None, version: int | None = None
    ) -> list[RawRecord]:
        """Return the tombstones that delete a key of `_schemas`.

        There is one tombstone for kcluster's JSON encoding of the key, and one for each other
        encoding in the topic. Compaction compares the bytes of keys, so with fewer tombstones the
        value would come back."""
        canonical_key = r.encode_key(keytype, subject, version)
        return [
            RawRecord(key, None)
            for key in (*sorted(self._spellings.get(canonical_key, ())), canonical_key)
        ]

    def _conflicts_with_stored(self, new: SchemaVersion) -> bool:
        stored = self.version_at(new.subject_version) or self.version_with_id(new.id)
        return stored is not None and (stored.id, stored.schema) != (new.id, new.schema)

    def _put_version(self, new: SchemaVersion) -> None:
        old = self.version_at(new.subject_version)
        if old is None or msgspec.structs.replace(old, deleted=new.deleted) != new:
            self._remove_version(new.subject_version)
            self._by_id.setdefault(new.id, {})[new.subject_version] = None
            self._by_guid.setdefault(new.get_or_compute_guid(), {})[new.subject_version] = None
            for ref in new.references or ():
                self._referrers.setdefault(ref.subject_version, {})[new.subject_version] = None
        self._subjects.setdefault(new.subject, {})[new.version] = new
        self.highest_id = max(self.highest_id, new.id)

    def _remove_version(self, subject_version: SubjectVersion) -> None:
        old = self.version_at(subject_version)
        if old is None:
            return
        _discard_from_index(self._subjects, old.subject, old.version)
        _discard_from_index(self._by_id, old.id, subject_version)
        _discard_from_index(self._by_guid, old.get_or_compute_guid(), subject_version)
        for ref in old.references or ():
            _discard_from_index(self._referrers, ref.subject_version, subject_version)

    # --- queries

    def names(self, *, deleted: bool = False) -> list[str]:
        """The subjects, sorted. `deleted` includes those whose versions are all soft-deleted."""
        return sorted(
            name
            for name, versions in self._subjects.items()
            if deleted or not all(v.deleted for v in versions.values())
        )

    def versions(self, subject: str, *, deleted: bool = False) -> list[SchemaVersion]:
        """The versions of a subject, oldest first. `deleted` includes the soft-deleted ones."""
        stored = sorted(self._subjects.get(subject, {}).items())
        return [version for _, version in stored if deleted or not version.deleted]

    def require_versions(self, subject: str, *, deleted: bool = False) -> list[SchemaVersion]:
        """Return the same as `versions`, but raise RegistryError if there is no version."""
        if versions := self.versions(subject, deleted=deleted):
            return versions
        raise RegistryError(RegistryErrorCode.NO_SUBJECT, f"Subject '{subject}' not found.")

    def version(self, subject: str, number: int, *, deleted: bool = False) -> SchemaVersion:
        """Return a version of a subject, or the newest for LATEST. Raises RegistryError if the
        subject or this version does not exist."""
        stored = self.version_at((subject, number))
        if stored is not None and (deleted or not stored.deleted):
            return stored
        versions = self.require_versions(subject, deleted=deleted)
        if number == LATEST:
            return versions[-1]
        raise RegistryError(RegistryErrorCode.NO_VERSION, f"Version {number} not found.")

    def version_at(self, subject_version: SubjectVersion) -> SchemaVersion | None:
        subject, number = subject_version
        return self._subjects.get(subject, {}).get(number)

    def version_with_id(self, schema_id: int) -> SchemaVersion | None:
        """Any version with this id, also a soft-deleted one."""
        return next(map(self.version_at, self._by_id.get(schema_id, ())), None)

    def versions_with_guid(self, guid: str) -> list[SchemaVersion]:
        return list(filter(None, map(self.version_at, self._by_guid.get(guid, ()))))

    def versions_using_id(self, schema_id: int, *, deleted: bool) -> list[SchemaVersion]:
        return self._versions_at(self._by_id.get(schema_id, ()), deleted)

    def referrers(self, version: SchemaVersion, *, deleted: bool = False) -> list[SchemaVersion]:
        return self._versions_at(self._referrers.get(version.subject_version, ()), deleted)

    def _versions_at(self, places: Iterable[SubjectVersion], deleted: bool) -> list[SchemaVersion]:
        versions = (self._subjects[subject][number] for subject, number in sorted(places))
        return [v for v in versions if deleted or not v.deleted]

    def config(self, subject: str | None) -> SubjectConfig:
        """The settings that apply to a subject: its own, else the registry's settings."""
        subject_config = self.configs.get(subject, SubjectConfig())
        shared = self.configs.get(None, SubjectConfig())
        return SubjectConfig(
            compatibility_level=subject_config.compatibility_level
            or shared.compatibility_level
            or "BACKWARD",
            normalize=shared.normalize
            if subject_config.normalize is None
            else subject_config.normalize,
        )

    def mode(self, subject: str | None) -> str:
        """The mode that applies to a subject."""
        shared = self.modes.get(None, "READWRITE")
        return shared if shared == "READONLY_OVERRIDE" else self.modes.get(subject, shared)


def _discard_from_index[K, M, V](index: dict[K, dict[M, V]], key: K, member: M) -> None:
    members = index.get(key, {})
    members.pop(member, None)
    if not members:
        index.pop(key, None)
