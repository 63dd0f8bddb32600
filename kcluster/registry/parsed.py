"""Parses schemas with their references when a request needs them, and keeps the latest ones."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Final

from kcluster.registry.records import Place, Reference, Version
from kcluster.schemas.schema import DEPTH_MAX, InvalidSchema, Schema, SchemaType, parse

REFERENCES_MAX: Final = 1000
REFERENCED_BYTES_MAX: Final = 8 << 20
"""How many versions a schema can refer to, directly or not, and the size of their texts."""

CACHE_BYTES_MAX: Final = 1 << 20
"""The size of the texts whose parsed schemas are kept. Each counts with the texts that it refers
to, because it keeps their parsed schemas in memory."""

ENTRY_BYTES: Final = 1000
"""What each schema in the cache counts in addition to its text."""


class ParsedSchemas:
    def __init__(self, version_at: Callable[[Place], Version | None]) -> None:
        self._version_at = version_at
        self._cache: dict[Place, tuple[Schema, int]] = {}
        """Schemas with their sizes. The one that was used last comes last."""
        self._cached_bytes = 0
        self._digests: dict[tuple[Place, bool], bytes] = {}
        """Hashes of the canonical and the normalized text of versions that were compared."""

    def forget(self) -> None:
        """A version was removed or replaced, and any schema may have referred to it."""
        self._cache.clear()
        self._digests.clear()
        self._cached_bytes = 0

    def of(self, version: Version) -> Schema:
        """The schema of a stored version. Raises InvalidSchema, or UsageError as `parse` does."""
        schema, size = self._cache.get(version.place) or self._with_references(version)
        self._keep(version.place, schema, size)
        return schema

    def new(self, candidate: Version) -> Schema:
        """The schema of a version that is not stored. It may have a flaw. Raises as `of` does."""
        schema, _ = self._with_references(candidate)
        return schema

    def has_text(self, version: Version, text: str, *, normalize: bool) -> bool:
        """Whether a stored version has this canonical or normalized text. Another registry may have
        stored it in another form. One that cannot be parsed only has the text that is stored."""
        if version.schema == text:
            return True
        key = version.place, normalize
        if key not in self._digests:
            try:
                schema = self.of(version)
            except InvalidSchema:
                return False
            self._digests[key] = _digest(schema.normalized() if normalize else schema.text)
        return self._digests[key] == _digest(text)

    def _with_references(self, root: Version) -> tuple[Schema, int]:
        parsed: dict[Place, Schema] = {}
        sizes: dict[Place, int] = {}

        def parse_one(version: Version) -> Schema:
            if version.type not in SchemaType.__members__:
                known = ", ".join(SchemaType)
                raise InvalidSchema(f"the schema type '{version.type}' is none of {known}")
            direct = {each.name: parsed[_place(each)] for each in version.references or ()}
            return parse(SchemaType(version.type), version.schema, direct, is_stored=True)

        total = 0
        for each in self._referenced(root):
            total += len(each.schema) + ENTRY_BYTES
            # The sum counts shared references twice; `total` is another upper bound.
            below = sum(sizes[_place(one)] for one in each.references or ())
            sizes[each.place] = min(total, len(each.schema) + ENTRY_BYTES + below)
            try:
                schema, _ = self._cache.get(each.place) or (parse_one(each), 0)
            except InvalidSchema as error:
                raise InvalidSchema(f"it refers to {_named(each.place)}: {error}") from None
            parsed[each.place] = schema
            self._keep(each.place, schema, sizes[each.place])
        return parse_one(root), total + len(root.schema) + ENTRY_BYTES

    def _referenced(self, root: Version) -> list[Version]:
        """All versions that `root` needs, each after those that it needs itself."""
        found: list[Version] = []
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
                    found.append(target)
                depth = max(depth, 1 + depths.get(place, 0))
                if len(path) + depth > DEPTH_MAX:
                    raise InvalidSchema(f"a chain of its references is longer than {DEPTH_MAX}")
                if len(found) > REFERENCES_MAX:
                    raise InvalidSchema(f"it refers to more than {REFERENCES_MAX:,} schemas")
            return depth

        depth_below(root)
        if sum(len(each.schema) for each in found) > REFERENCED_BYTES_MAX:
            raise InvalidSchema(f"its references have more than {REFERENCED_BYTES_MAX:,} bytes")
        return found

    def _keep(self, place: Place, schema: Schema, size: int) -> None:
        self._drop(place)
        while self._cache and self._cached_bytes + size > CACHE_BYTES_MAX:
            self._drop(next(iter(self._cache)))
        self._cache[place] = schema, size
        self._cached_bytes += size

    def _drop(self, place: Place) -> None:
        _, size = self._cache.pop(place, (None, 0))
        self._cached_bytes -= size


def _place(reference: Reference) -> Place:
    return reference.subject, reference.version


def _named(place: Place) -> str:
    subject, number = place
    return f"version {number} of the subject '{subject}'"


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()
