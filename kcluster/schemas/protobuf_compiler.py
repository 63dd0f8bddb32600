"""Turns `.proto` text into a descriptor, and checks descriptors, with Google's compiler protoc.

protoc runs in a short-lived process, so that its memory and its crashes stay out of this one. It
gets all imported files as descriptors. It would look for each import on the disk first, also in the
`include` directory beside Python, so every imported name gets a prefix that no file there has.
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, MutableSequence
from pathlib import Path
from typing import Final

import grpc_tools
from google.protobuf import text_encoding
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet

from kcluster import interpreter
from kcluster.schemas.schema import DEPTH_MAX, InvalidSchema

SECONDS_MAX: Final = 10
"""How long protoc may work on one schema."""

META: Final = "confluent/meta.proto"

_PREFIX: Final = "kcluster-import:"
_NAME: Final = "schema.proto"
_MAP_ENTRY: Final = "kcluster_map_entry"
_TOKEN: Final = re.compile(
    r"""//[^\n]*|/\*.*?(?:\*/|\Z)|(?P<token>"(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|[\w.]+|\S)""",
    re.DOTALL,
)


class Source:
    """A `.proto` text, and what has to be known about it before protoc runs."""

    def __init__(self, text: str) -> None:
        self.imports: list[str] = []
        self.has_map_entries = False
        """Java's serializer writes a map as a nested message with `option map_entry = true`."""
        found = [match for match in _TOKEN.finditer(text) if match["token"]]
        tokens = [match[0] for match in found]
        edits: list[tuple[int, int, str]] = []
        depth, uses_meta = 0, False
        for index, token in enumerate(tokens):
            if token in ("{", "<", "["):
                depth += 1
                if depth > DEPTH_MAX:
                    raise InvalidSchema(f"the schema is nested more than {DEPTH_MAX} levels deep")
            elif token in ("}", ">", "]"):
                depth = max(depth - 1, 0)
            elif token[0] in "\"'" and _is_import(tokens[max(index - 2, 0) : index]):
                self.imports.append(_unquoted(token))
                edits.append((found[index].start() + 1, found[index].start() + 1, _PREFIX))
            elif tokens[index : index + 4] == ["option", "map_entry", "=", "true"]:
                # protoc refuses this option in text. A reserved name marks the message instead.
                self.has_map_entries = True
                end = found[index + 3].end()
                edits.append((found[index].start(), end, f'reserved "{_MAP_ENTRY}"'))
            elif re.fullmatch(r"\.?confluent\.\w+_meta", token) and tokens[index - 1] == "(":
                uses_meta = True
        pieces, position = [], 0
        for start, end, replacement in edits:
            pieces += [text[position:start], replacement]
            position = end
        self.for_protoc = "".join(pieces) + text[position:]
        if uses_meta and META not in self.imports:  # Confluent's registry needs no import for it
            self.imports.append(META)
            self.for_protoc += f'\nimport "{_PREFIX}{META}";'


def _is_import(before: list[str]) -> bool:
    return before[-1:] == ["import"] or (
        before[:1] == ["import"] and before[-1] in ("public", "weak", "option")
    )


def _unquoted(token: str) -> str:
    try:
        return text_encoding.CUnescape(token[1:-1]).decode()
    except ValueError:
        raise InvalidSchema(f"the import {token[:200]} is not a valid string") from None


def compiled(
    source: Source | FileDescriptorProto, imported: Iterable[FileDescriptorProto]
) -> FileDescriptorProto:
    """The checked descriptor, in which all names of types are full. Raises InvalidSchema."""
    given = FileDescriptorSet(file=imported)
    for file in given.file:
        file.name = _PREFIX + file.name
    if not isinstance(source, Source):
        given.file.append(source)
        given.file[-1].name = _NAME
    for file in given.file:
        for names in import_lists(file):
            names[:] = [_PREFIX + name for name in names]
    with tempfile.TemporaryDirectory(prefix="kcluster-protoc-") as name:
        directory = Path(name)
        (directory / "in").write_bytes(given.SerializeToString())
        if isinstance(source, Source):
            (directory / _NAME).write_bytes(source.for_protoc.encode(errors="replace"))
        _run_protoc(directory)
        file = FileDescriptorSet.FromString((directory / "out").read_bytes()).file[0]
    for names in import_lists(file):
        names[:] = [name.removeprefix(_PREFIX) for name in names]
    for _, message in messages_in(file):
        if _MAP_ENTRY in message.reserved_name:
            message.reserved_name.remove(_MAP_ENTRY)
            message.options.map_entry = True
            if [field.number for field in message.field] != [1, 2]:
                raise InvalidSchema(f"the map entry {message.name} needs the fields 1 and 2")
    return file


def _run_protoc(directory: Path) -> None:
    arguments = ["-I.", "--descriptor_set_in=in", "-oout", "--retain_options", _NAME]
    with (directory / "errors").open("w+", errors="replace") as errors:
        try:
            status = subprocess.run(
                interpreter.command(f"{grpc_tools.__name__}.protoc", *arguments),
                cwd=directory,
                env=interpreter.environment(),
                stdin=subprocess.DEVNULL,
                stdout=errors,
                stderr=errors,
                timeout=SECONDS_MAX,
                check=False,
            ).returncode
        except subprocess.TimeoutExpired:
            raise InvalidSchema(f"protoc needs more than {SECONDS_MAX} s for the schema") from None
        if status == 0:
            return
        errors.seek(0)
        lines = errors.read(1 << 16).replace(_PREFIX, "").splitlines()
    reasons = [
        re.sub(r"^(\d+):(\d+):", r"line \1, column \2:", line.removeprefix(f"{_NAME}:"))[:300]
        for line in lines
        if not re.match(r"\S+ warning: |WARNING: |[WI]\d{4} ", line)
    ]
    if status < 0 or not reasons:
        raise InvalidSchema(f"protoc ended with status {status} while it read the schema")
    raise InvalidSchema(" ".join(reason.strip() for reason in reasons[:3]))


def import_lists(file: FileDescriptorProto) -> list[MutableSequence[str]]:
    """The ordinary imports, and those with `import option` of edition 2024."""
    return [file.dependency, file.option_dependency]


def messages_in(file: FileDescriptorProto) -> Iterator[tuple[str, DescriptorProto]]:
    """All message types, the outer ones first, each with its full name, such as `.shop.Order`."""
    found = [(f"{scope_of(file)}.{message.name}", message) for message in file.message_type]
    for name, message in found:
        yield name, message
        found += [(f"{name}.{nested.name}", nested) for nested in message.nested_type]


def scope_of(file: FileDescriptorProto) -> str:
    """What the full names of the types of a file begin with."""
    return f".{file.package}" if file.package else ""
