"""Whether one Avro schema can read the data of another.

The rules are in "Schema Resolution" of the specification, as `SchemaCompatibility` of Apache Avro
for Java applies them. Logical types do not count.
"""

from __future__ import annotations

import enum
from typing import Final, NamedTuple

from kcluster.registry.formats.avro_types import STEPS_MAX, AvroType, join_names_truncated
from kcluster.registry.formats.schema import DEPTH_MAX

REASONS_MAX: Final = 100

_ALSO_READS: Final = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "bytes": ("string",),
    "string": ("bytes",),
}


class _Kind(enum.Enum):
    """The names of `SchemaCompatibility.SchemaIncompatibilityType` in Avro for Java. Confluent's
    registry puts them into its messages (`avro/Difference.java`), where users' tests match them."""

    NAME_MISMATCH = enum.auto()
    FIXED_SIZE_MISMATCH = enum.auto()
    MISSING_ENUM_SYMBOLS = enum.auto()
    READER_FIELD_MISSING_DEFAULT_VALUE = enum.auto()
    TYPE_MISMATCH = enum.auto()
    MISSING_UNION_BRANCH = enum.auto()


class _Reason(NamedTuple):
    kind: _Kind | None
    """None where Avro has no name, because it throws an exception."""
    text: str
    path: str = ""
    """The place of the incompatibility, such as `.items[].price`."""

    def below(self, step: str) -> _Reason:
        """Return this reason with `step` at the beginning of its path."""
        return self._replace(path=step + self.path)

    def describe(self, top: str) -> str:
        sentence = f"{top}{self.path}: {self.text}"
        return sentence if self.kind is None else f"{sentence} ({self.kind.name})"


_Reasons = list[_Reason]


class _TooComplex(Exception):
    pass


def incompatibilities(reader: AvroType, writer: AvroType) -> list[str]:
    try:
        reasons = _AvroComparison().find_incompatibilities(reader, writer, 0)
    except _TooComplex:
        limits = f"{STEPS_MAX:,} steps and {DEPTH_MAX} levels"
        return [f"the schemas are too complex to compare in {limits}"]
    top = reader.name_or_kind.rpartition(".")[2]
    return [reason.describe(top) for reason in reasons]


class _AvroComparison:
    def __init__(self) -> None:
        self._steps = 0
        self._reasons_by_pair: dict[tuple[AvroType, AvroType], _Reasons] = {}
        self._branches: dict[AvroType, dict[str, list[AvroType]]] = {}

    def find_incompatibilities(self, reader: AvroType, writer: AvroType, depth: int) -> _Reasons:
        pair = reader, writer
        if reader is writer:
            return []
        if pair not in self._reasons_by_pair:
            self._steps += 1 + len(reader.fields) + len(writer.inner)
            self._steps += (len(reader.symbols) + len(writer.symbols) + len(reader.aliases)) // 10
            if self._steps > STEPS_MAX or depth > DEPTH_MAX:
                raise _TooComplex
            self._reasons_by_pair[
                pair
            ] = []  # a recursive type is compatible if all its other parts are
            self._reasons_by_pair[pair] = self._compare(reader, writer, depth + 1)[:REASONS_MAX]
        return self._reasons_by_pair[pair]

    def _compare(self, reader: AvroType, writer: AvroType, depth: int) -> _Reasons:
        if writer.kind == "union":
            reasons_by_branch = [
                self.find_incompatibilities(reader, branch, depth) for branch in writer.inner
            ]
            return [reason for reasons in reasons_by_branch for reason in reasons]
        if reader.kind == "union":
            if not (branches := self._branches_for_writer(reader, writer)):
                text = f"the reader's union {reader} has no branch for the writer's {writer}"
                return [_Reason(_Kind.MISSING_UNION_BRANCH, text)]
            reasons_by_branch = [
                self.find_incompatibilities(branch, writer, depth) for branch in branches
            ]
            # Avro has one name for all that is wrong inside a union (`calculateCompatibility`).
            closest = min(reasons_by_branch, key=len)
            return [reason._replace(kind=_Kind.MISSING_UNION_BRANCH) for reason in closest]
        if reader.kind != writer.kind:
            if writer.kind in _ALSO_READS.get(reader.kind, ()):
                return []
            text = f"the reader's {reader} cannot read the writer's {writer}"
            return [_Reason(_Kind.TYPE_MISMATCH, text)]
        if reader.inner:
            inner = self.find_incompatibilities(reader.inner[0], writer.inner[0], depth)
            return [reason.below("[]") for reason in inner]
        reasons = []
        if (
            _kind_and_short_name(reader) != _kind_and_short_name(writer)
            and writer.name not in reader.aliases
        ):
            text = f"the reader's {reader} has no alias for the writer's name {writer.name}"
            reasons.append(_Reason(_Kind.NAME_MISMATCH, text))
        if reader.size != writer.size:
            text = f"the reader's size is {reader.size}, and the writer's is {writer.size}"
            reasons.append(_Reason(_Kind.FIXED_SIZE_MISMATCH, text))
        missing = set(writer.symbols).difference(reader.symbols)
        if missing and reader.default_symbol is None:
            lost = join_names_truncated(sorted(missing))
            text = f"the reader's {reader} has no default, and lacks the writer's {lost}"
            reasons.append(_Reason(_Kind.MISSING_ENUM_SYMBOLS, text))
        return reasons + self._compare_fields(reader, writer, depth)

    def _compare_fields(self, reader: AvroType, writer: AvroType, depth: int) -> _Reasons:
        reasons: _Reasons = []
        for name, field in reader.fields.items():
            self._steps += len(field.aliases)
            names = [alias for alias in (name, *field.aliases) if alias in writer.fields]
            if len(set(names)) > 1:
                names_text = join_names_truncated(names)
                text = f"the reader's field matches several of the writer: {names_text}"
                inner = [_Reason(None, text)]
            elif names:
                inner = self.find_incompatibilities(field.type, writer.fields[names[0]].type, depth)
            elif field.has_default:
                continue
            else:
                text = "the reader's field has no default, and the writer lacks it"
                kind = _Kind.READER_FIELD_MISSING_DEFAULT_VALUE
                if field.type.default_symbol is not None:
                    # Avro compares an enum that has a default with the writer's whole record
                    # (`checkReaderWriterRecordFields`).
                    kind = _Kind.TYPE_MISMATCH
                inner = [_Reason(kind, text)]
            if len(reasons) < REASONS_MAX:
                reasons += [reason.below(f".{name}") for reason in inner]
        return reasons

    def _branches_for_writer(self, union: AvroType, writer: AvroType) -> list[AvroType]:
        """Return the branches of the reader's union whose kind and name fit the writer's type. An
        index keeps large unions quick to compare."""
        if union not in self._branches:
            index = self._branches[union] = {}
            for branch in union.inner:
                self._steps += 1 + len(branch.aliases)
                aliases = [f"alias {alias}" for alias in branch.aliases]
                for key in (
                    _kind_and_short_name(branch),
                    *aliases,
                    *_ALSO_READS.get(branch.kind, ()),
                ):
                    index.setdefault(key, []).append(branch)
        index = self._branches[union]
        return index.get(_kind_and_short_name(writer), []) + index.get(f"alias {writer.name}", [])


def _kind_and_short_name(node: AvroType) -> str:
    """Return the kind and the short name of a type. Types match if these are equal, whatever their
    namespaces are."""
    return f"{node.kind} {node.name.rpartition('.')[2]}".strip()
