"""Masks the key, the value and the headers of one record.

A part of a record that has a rule is always written anew from its decoded form, so nothing that the
decoder has skipped reaches the target. Errors never quote a value of a record.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence

from kcluster.errors import UsageError
from kcluster.registry.formats import json_text
from kcluster.registry.formats.avro_values import TaggedUnionValue
from kcluster.registry.formats.schema import InvalidValue
from kcluster.registry.values import (
    KEY_HEADER,
    VALUE_HEADER,
    DecodedValue,
    SchemaMismatch,
    Undecodable,
    ValueDecoder,
)
from kcluster.tools.copy.masks.field_search import (
    MatchKind,
    RulePathSearch,
    Searches,
    find_routes,
    looks_like_json,
)
from kcluster.tools.copy.masks.fields import FieldMasker, MaskingError
from kcluster.tools.copy.masks.pseudonyms import Pseudonymizer
from kcluster.tools.copy.masks.rules import INTEGER, FieldPath, MaskRule, path_text, toml_key
from kcluster.wire.records.batches import Header, Record


def initial_searches(rules: Collection[MaskRule]) -> dict[str, Searches]:
    """Return a field search for each rule, by the part of a record that the rule is about."""
    return {
        part: tuple(RulePathSearch(rule, rule.path[1:]) for rule in rules if rule.path[0] == part)
        for part in ("key", "value", "header")
    }


def binary_integer(content: bytes | None) -> str:
    """Return the number that Kafka's Integer or Long deserializer would read, or "" if none."""
    return str(int.from_bytes(content, signed=True)) if content and len(content) in (4, 8) else ""


class RecordMasker(FieldMasker):
    def __init__(
        self, pseudonyms: Pseudonymizer, values: ValueDecoder | None, *, lists_fields: bool
    ) -> None:
        """Create a masker for one record. `values` decodes with the source's schema registry, and
        is None if there is none."""
        super().__init__(pseudonyms, lists_fields=lists_fields)
        self._values = values
        self._unmasked_parts: dict[FieldPath, tuple[bytes, Sequence[Header]]] = {}
        """The key and the value if they have no rule, each with the headers of the record."""
        self.clear_integers: list[tuple[FieldPath, str]] = []
        """The key and the headers without a rule that may be binary integers, with the numbers."""

    def mask_record(self, record: Record, searches: Mapping[str, Searches], topic: str) -> Record:
        """Return the masked record. `searches` is the result of `initial_searches`. Raises
        UsageError, which names the record's offset."""

        def mask_or_raise(content: bytes | None, searches: Searches, *place: str) -> bytes | None:
            try:
                return self._mask_part(content, searches, place, record.headers)
            except MaskingError as error:
                reason = error.args
            except ValueError, RecursionError:
                reason = ("it is nested too deeply, or has a number that JSON cannot hold",)
            what = f"the {place[0]} at offset {record.offset} of {topic} cannot be masked"
            raise UsageError(what, *reason)

        headers = []
        header_values = dict(record.headers)
        by_header = find_routes(searches["header"], header_values).by_field if header_values else {}
        for name, content in record.headers:
            names_schema = name in (KEY_HEADER, VALUE_HEADER)
            header_searches = () if names_schema else by_header.get(name, ())
            # The header `user` has nothing to do with a rule for the header `user.id`.
            header_searches = tuple(
                search
                for search in header_searches
                if search.match_kind is MatchKind.AS_WRITTEN or not search.rest
            )
            headers.append((name, mask_or_raise(content, header_searches, "header", name)))
        key = mask_or_raise(record.key, searches["key"], "key")
        value = mask_or_raise(record.value, searches["value"], "value")
        return Record(value, key, headers or (), record.timestamp, record.offset)

    def list_unmasked_parts(self) -> dict[FieldPath, FieldMasker]:
        """For the key and the value, if they have no rule at all and can be decoded, return a
        masker that has listed their fields."""
        listers = {}
        for path, (content, headers) in self._unmasked_parts.items():
            lister = FieldMasker(self._pseudonyms, lists_fields=True)
            with contextlib.suppress(MaskingError, ValueError, RecursionError):
                decoded = self._decode_with_schema(content, headers, path == ("key",))
                lister.mask_value(decoded.value if decoded else json_text.parse(content), (), path)
                if lister.clear_texts or any(names for _, names in lister.clear_names):
                    listers[path] = lister
        return listers

    def _mask_part(
        self,
        content: bytes | None,
        searches: Searches,
        path: FieldPath,
        headers: Sequence[Header],
    ) -> bytes | None:
        match = self.match_rule(searches, path)
        if self._lists_fields and not searches:
            self.note_unmasked(path, content and content.decode(errors="replace"))
            if content and len(path) == 1:
                self._unmasked_parts[path] = (content, headers)
            if path != ("value",) and (digits := binary_integer(content)):
                self.clear_integers.append((path, digits))
        if not searches or not content:
            return content
        whole = match.winner.rule if match else None
        if whole and whole.kind == "null":
            self.note_replaced(content.decode(errors="replace"), whole)
            return None
        if whole and whole.keeps_value and not any(search.rest for search in searches):
            return content
        if whole and whole.kind == INTEGER:
            if len(content) not in (4, 8):
                raise MaskingError(f"{whole} needs 4 or 8 bytes, and it has {len(content):,}")
            number = self.mask_scalar(int.from_bytes(content, signed=True), whole)
            # The pseudonym of the lowest number can lie outside the range.
            return int(number % 256 ** len(content)).to_bytes(len(content))
        is_key = path == ("key",)
        if len(path) == 1:
            decoded = self._decode_with_schema(content, headers, is_key)
            if decoded:
                self.schema_ids[path[0]] = decoded.id
                return self._mask_and_encode(decoded, searches, path)
        try:
            value = json_text.parse(content)
        except ValueError:
            value = None
        if isinstance(value, dict | list | str):
            if whole or not isinstance(value, str) or looks_like_json(value):
                return json_text.serialize(self.mask_value(value, searches, path)).encode()
        elif whole and not whole.keeps_value:
            text = content.decode(errors="surrogateescape")
            if whole.kind in ("digits", "date") and not text.isprintable():
                raise MaskingError(f"it is binary data, most of which {whole} would keep")
            return str(self.mask_scalar(text, whole)).encode()
        elif content == b"null":
            return content
        why = "it is not a JSON object and names no schema, so it has no fields to mask"
        hint = f'{toml_key(path)} = "text" in place of the rules for its fields, to mask all of it'
        raise MaskingError(why, hint)

    def _decode_with_schema(
        self, content: bytes, headers: Sequence[Header], is_key: bool
    ) -> DecodedValue | None:
        hint = f'key = "{INTEGER}", if the key is a number in 4 or 8 bytes' if is_key else ""
        try:
            decoded = self._values.decode(content, headers, is_key=is_key) if self._values else None
        except Undecodable as error:
            why = error.summary if isinstance(error, SchemaMismatch) else str(error)
            raise MaskingError(why, hint) from None
        header = dict(headers).get(KEY_HEADER if is_key else VALUE_HEADER)
        if decoded or not (content[0] == 0 or header):
            return decoded
        if self._values or len(content) < 5:
            raise MaskingError("it is binary data that names no schema", hint)
        hint = f"--from-registry URL, or {hint}" if is_key else "--from-registry URL"
        raise MaskingError("it seems to name a schema, and the source has no registry", hint)

    def _mask_and_encode(self, decoded: DecodedValue, searches: Searches, path: FieldPath) -> bytes:
        def fits(value: object) -> bool:
            try:
                decoded.encode_replacement(value)
            except InvalidValue:
                return False
            return True

        masked = self.mask_value(decoded.value, searches, path)
        with contextlib.suppress(InvalidValue):
            return decoded.encode_replacement(masked)
        # The error's message quotes the record, so the cause is found by trying each field.
        if not fits(decoded.value):
            raise MaskingError(f"it does not fit schema {decoded.id}")
        field = _refused_field(fits, decoded.value, masked, path)
        rules = {place: rule for rule, place in self.elsewhere.items()} | self.masked
        outer_paths = (field[:end] for end in range(len(field), 0, -1))
        rule = next((rules[outer] for outer in outer_paths if outer in rules), None)
        why = f"schema {decoded.id} does not allow the result of {rule or 'the rules'}"
        kinds = "digits, date, null or constant:VALUE"
        if rule and len(rule.path) == len(field) and field in self.masked:
            raise MaskingError(why, f"another kind for this field, such as keep, {kinds}")
        hint = f'{toml_key(field, is_quoted=True)} = "keep", or a kind that fits, such as {kinds}'
        raise MaskingError(f"{why} in {path_text(field)}", hint)


def _refused_field(
    fits: Callable[[object], bool], old: object, new: object, path: FieldPath
) -> FieldPath:
    """Return the innermost field whose change from `old` to `new` is enough to break the schema.
    `fits` says whether the schema allows a value at `path`."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name in old:

            def fits_field(item: object, name: str = name) -> bool:
                return fits({**old, name: item})

            if new[name] != old[name] and not fits_field(new[name]):
                inner = path if isinstance(old, TaggedUnionValue) else (*path, name)
                return _refused_field(fits_field, old[name], new[name], inner)
    elif isinstance(old, list) and isinstance(new, list):
        for index, new_item in enumerate(new):

            def fits_item(item: object, index: int = index) -> bool:
                return fits([*old[:index], item, *old[index + 1 :]])

            if new_item != old[index] and not fits_item(new_item):
                return _refused_field(fits_item, old[index], new_item, path)
    return path
