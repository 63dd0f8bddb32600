"""Parses and compares schemas when a request needs them, and keeps the latest results.

This work can take seconds, so the methods release the lock of the registry's state for it.
A result is kept under a hash of the texts that it was made of, so no later change can outdate it.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Final

from kcluster.registry.formats.cache import LruCache
from kcluster.registry.formats.schema import (
    DEPTH_MAX,
    InvalidSchema,
    Schema,
    SchemaType,
    imported,
    parse,
    violations,
)
from kcluster.registry.records import Place, Reference, Version

REFERENCES_MAX: Final = 1000
REFERENCED_BYTES_MAX: Final = 8 << 20
"""How many versions a schema can refer to, directly or not, and the size of their texts."""

CACHE_BYTES_MAX: Final = 1 << 20
"""The size of the texts whose parsed schemas are kept. Each counts with the texts that it refers
to, because it keeps their parsed schemas in memory."""

ENTRY_BYTES: Final = 1000
"""What each schema in the cache counts in addition to its text."""

DIGESTS_MAX: Final = 50_000
"""How many hashes of the forms of schemas are kept. They outlast the parsed schemas."""

PARSERS_MAX: Final = 4
"""How many schemas are parsed at a time. Each may need a process of protoc."""

Form = Callable[[Schema], str]
Unlocked = Callable[[], AbstractContextManager[object]]
"""Releases the lock of the registry's state, which the caller holds, for the time of a block."""


class ParsedSchemas:
    """A cache that parses and compares the schemas of versions on demand. Each method raises
    InvalidSchema, or UsageError as `parse` does. A version need not be stored, and its schema may
    have a flaw."""

    def __init__(self, version_at: Callable[[Place], Version | None], unlocked: Unlocked) -> None:
        self._version_at, self._unlocked = version_at, unlocked
        self._schemas = LruCache[Schema](CACHE_BYTES_MAX)
        self._reasons = LruCache[list[str]](CACHE_BYTES_MAX)
        self._digests = LruCache[bytes](DIGESTS_MAX)
        self._parsers = [threading.Lock() for _ in range(PARSERS_MAX)]
        """The hash of a schema chooses its lock, so simultaneous requests parse it only once."""
        self._comparing = threading.Lock()

    def of(self, version: Version) -> Schema:
        needed = self._referenced(version)
        with self._unlocked():
            return self._parsed(version, needed)

    def text(self, version: Version, form: Form) -> str:
        schema = self.of(version)
        with self._unlocked():
            return form(schema)

    def has_text(self, version: Version, form: Form, text: str) -> bool:
        """Whether this form of a version is this text. False if the version cannot be parsed."""
        try:
            needed = self._referenced(version)
            with self._unlocked():
                key = _key(version, _keys(needed)), form
                if (digest := self._digests.get(key)) is None:
                    digest = _digest(form(self._parsed(version, needed)))
                    self._digests.put(key, digest)
                return digest == _digest(text)
        except InvalidSchema:
            return False

    def resembling(self, new: Version, versions: Sequence[Version]) -> list[Version]:
        """Return those of the versions that can have the same schema as `new`. This needs no
        protoc."""
        same_type = [v for v in versions if v.type == new.type]
        if new.type != SchemaType.PROTOBUF:
            return same_type
        with self._unlocked():
            wanted, unknown = self._outline(new.schema), _digest("")  # a descriptor has no outline
            return [v for v in same_type if self._outline(v.schema) in (wanted, unknown)]

    def _outline(self, text: str) -> bytes:
        if (digest := self._digests.get(key := _digest(text))) is None:
            protobuf = imported(SchemaType.PROTOBUF, "protobuf_schema").ProtobufSchema
            self._digests.put(key, digest := _digest(protobuf.outline(text)))
        return digest

    def violations(self, level: str, new: Version, old: Version) -> list[str]:
        """The reasons why a level does not let `new` follow `old`, which has the same type."""
        pair = [(v, self._referenced(v)) for v in (new, old)]
        with self._unlocked():
            key = level, old.version, *(_key(v, _keys(needed)) for v, needed in pair)
            if (reasons := self._reasons.get(key)) is None:
                ours, theirs = (self._parsed(v, needed) for v, needed in pair)
                with self._comparing:
                    reasons = violations(level, ours, theirs, old.version)
                self._reasons.put(key, reasons, ENTRY_BYTES + sum(map(len, reasons)))
            return reasons

    def _parsed(self, root: Version, needed: list[Version]) -> Schema:
        keys = _keys(needed)
        if known := self._schemas.get(_key(root, keys)):
            return known
        parsed: dict[Place, Schema] = {}
        sizes: dict[Place, int] = {}

        def parse_one(version: Version, size: int) -> Schema:
            if version.type not in SchemaType.__members__:
                known = ", ".join(SchemaType)
                raise InvalidSchema(f"the schema type '{version.type}' is none of {known}")
            key = _key(version, keys)
            if schema := self._schemas.get(key):
                return schema
            direct = {ref.name: parsed[_place(ref)] for ref in version.references or ()}
            with self._parsers[key[0] % PARSERS_MAX]:
                schema = self._schemas.get(key) or parse(
                    SchemaType(version.type), version.schema, direct, is_stored=True
                )
                self._schemas.put(key, schema, size)
            return schema

        total = 0
        for target in needed:
            total += len(target.schema) + ENTRY_BYTES
            # The sum counts shared references twice; `total` is another upper bound.
            below = sum(sizes[_place(ref)] for ref in target.references or ())
            sizes[target.place] = min(total, len(target.schema) + ENTRY_BYTES + below)
            try:
                parsed[target.place] = parse_one(target, sizes[target.place])
            except InvalidSchema as error:
                raise InvalidSchema(f"it refers to {_named(target.place)}: {error}") from None
        return parse_one(root, total + len(root.schema) + ENTRY_BYTES)

    def keep(self, version: Version, schema: Schema) -> None:
        """Keep a schema for a version that has its canonical text, which then needs no parsing."""
        needed = self._referenced(version)
        size = sum(len(v.schema) + ENTRY_BYTES for v in (*needed, version))
        self._schemas.put(_key(version, _keys(needed)), schema, size)

    def _referenced(self, root: Version) -> list[Version]:
        """All versions that `root` needs, each after those that it needs itself."""
        needed: list[Version] = []
        depths: dict[Place, int] = {}
        path: list[Place] = []

        def depth_below(version: Version) -> int:
            depth = 0
            for place in map(_place, version.references or ()):
                if place in path:
                    raise InvalidSchema(f"its references form a circle through {_named(place)}")
                if place not in depths and len(path) < DEPTH_MAX:
                    target = self._version_at(place)
                    if target is None:
                        raise InvalidSchema(f"it refers to {_named(place)}, which does not exist")
                    path.append(place)
                    depths[place] = depth_below(target)
                    path.pop()
                    needed.append(target)
                depth = max(depth, 1 + depths.get(place, 0))
                if len(path) + depth > DEPTH_MAX:
                    raise InvalidSchema(f"a chain of its references is longer than {DEPTH_MAX}")
                if len(needed) > REFERENCES_MAX:
                    raise InvalidSchema(f"it refers to more than {REFERENCES_MAX:,} schemas")
            return depth

        depth_below(root)
        if sum(len(v.schema) for v in needed) > REFERENCED_BYTES_MAX:
            raise InvalidSchema(f"its references have more than {REFERENCED_BYTES_MAX:,} bytes")
        return needed


def _keys(versions: list[Version]) -> dict[Place, bytes]:
    """Return the cache key of each version. In `versions`, each must come after those that it
    refers to."""
    keys: dict[Place, bytes] = {}
    for version in versions:
        keys[version.place] = _key(version, keys)
    return keys


def _key(version: Version, keys: dict[Place, bytes]) -> bytes:
    """Return a hash of the type, the text and the references of a version. `keys` has the keys of
    its references."""
    references = [(ref.name, keys[_place(ref)]) for ref in version.references or ()]
    return _digest(f"{version.type!r} {references} {version.schema}")


def _place(reference: Reference) -> Place:
    return reference.subject, reference.version


def _named(place: Place) -> str:
    subject, number = place
    return f"version {number} of the subject '{subject}'"


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()
