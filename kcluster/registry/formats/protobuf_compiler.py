"""Turns `.proto` text into a descriptor, and checks descriptors, with Google's compiler protoc.

protoc runs in a short-lived process, so that its memory and its crashes stay out of the calling
process. It gets all imported files as descriptors. It would look for each import on the disk first,
also in the `include` directory beside Python, so every imported name gets a prefix that no file
there has.

Confluent's parser accepts fields whose names in JSON collide, enums that do not begin with 0, and
enum values that share a number. It also takes the name of an enum value as local to its enum, as
Java's descriptors do, while for protoc it has to be unique beside the enum. protoc gets such a file
with options, enum values and suffixes that make it valid, and these additions are removed from its
output.
"""

from __future__ import annotations

import hashlib
import itertools
import re
import subprocess
import tempfile
import threading
from collections.abc import Container, Iterable, Iterator, MutableSequence
from pathlib import Path
from typing import Any, Final

import grpc_tools  # noqa: F401 - without it, the import of this module has to fail
from google.protobuf import text_encoding
from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    EnumValueDescriptorProto,
    FileDescriptorProto,
    FileDescriptorSet,
)

from kcluster.basics import interpreter
from kcluster.errors import KclusterError
from kcluster.registry.formats.cache import LruCache
from kcluster.registry.formats.schema import DEPTH_MAX, InvalidSchema

SECONDS_MAX: Final = 10
"""How long protoc may work on one schema."""

META: Final = "confluent/meta.proto"

ADDED: Final = "kcluster_added_"
"""How the names of added enum values begin, and the reserved names that mark added options."""

IN_ENUM: Final = "_kcluster_in_"
"""The separator between the name of an enum value and the name of its enum. The name of the enum is
appended where the name of the value is already taken."""

_LENIENT_OPTIONS: Final = {
    "message": "deprecated_legacy_json_field_conflicts",
    "enum": "allow_alias",
}
_TOO_STRICT: Final = re.compile(
    "JSON name|first enum value must be zero|uses the same enum value|is already defined"
)
_PREFIX: Final = "kcluster-import:"
_NAME: Final = "schema.proto"
_MAP_ENTRY: Final = "kcluster_map_entry"
_SPECIAL_IMPORTS: Final = {("import", "public"), ("import", "weak"), ("import", "option")}
_WARNING: Final = re.compile(r"\S+ warning: |WARNING: |[WI]\d{4} |\s*$")
_TOKEN: Final = re.compile(
    r"""//[^\n]*|/\*.*?(?:\*/|\Z)|(?P<token>"(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|[\w.]+|\S)""",
    re.DOTALL,
)
_SYNTAX_ERROR: Final = re.compile(
    r"line \d+, column \d+: (Expected|Missing|Reached|Unmatched|Unexpected|Unrecognized syntax"
    r"|Invalid (control|escape)|Interpreting|End-of-file|Need space|Multiline|String literals)"
)
"""How the messages of protoc's tokenizer and parser begin."""

_OUTPUTS_BYTES_MAX: Final = 4 << 20
_OUTPUT_BYTES_MIN: Final = 2100
"""A smaller output counts as this many bytes, so that at most 2,000 outputs are kept."""
_outputs = LruCache[bytes | str](_OUTPUTS_BYTES_MAX)
"""The descriptors that protoc wrote lately, or its reasons for `ProtoLinkError`, by the hash of its
input. Each serializer that starts sends the same schemas several times."""


class ProtoLinkError(InvalidSchema):
    """Raised for a `.proto` file with valid syntax that does not compile, for example because an
    import is missing. It has its own class because Confluent's registry accepts such a file in the
    mode IMPORT."""


class ProtoSource:
    """A `.proto` text, and what has to be known about it before protoc runs."""

    def __init__(self, text: str) -> None:
        self.imports: list[str] = []
        self.map_entries = 0
        """Java's serializer writes a map as a nested message with `option map_entry = true`."""
        pieces: list[str] = []
        copied = depth = 0
        uses_meta = False
        before = ("", "", "")
        starts = (0, 0, 0)
        for match in _token_matches(text):
            token = match[0]
            if token in ("{", "<", "["):
                depth += 1
                if depth > DEPTH_MAX:
                    raise InvalidSchema(f"the schema is nested more than {DEPTH_MAX} levels deep")
            elif token in ("}", ">", "]"):
                depth = max(depth - 1, 0)
            elif token[0] in "\"'" and (before[2] == "import" or before[1:] in _SPECIAL_IMPORTS):
                self.imports.append(_unquote_import(token))
                pieces += [text[copied : match.start() + 1], _PREFIX]
                copied = match.start() + 1
            elif token == "true" and before == ("option", "map_entry", "="):
                # protoc refuses this option in text. A reserved name marks the message instead.
                self.map_entries += 1
                pieces += [text[copied : starts[0]], f'reserved "{_MAP_ENTRY}"']
                copied = match.end()
            elif before[2] == "(" and re.match(r"\.?confluent\.\w+_meta\b", token):
                uses_meta = True
            before = (*before[1:], token)
            starts = (*starts[1:], match.start())
        self.for_protoc = "".join(pieces) + text[copied:]
        if uses_meta and META not in self.imports:  # Confluent's registry needs no import for it
            self.imports.append(META)
            self.for_protoc += f'\nimport "{_PREFIX}{META}";'


def without_custom_options(text: str, files: Container[str]) -> str:
    """The text without its custom options, which have no effect on the encoding, and without the
    imports that are not among `files`."""
    matches = list(_token_matches(text))
    tokens = [match[0] for match in matches]

    def find_next_token(stops: str, index: int) -> int:
        """The index of the next of these tokens outside of brackets, or else of the last token."""
        depth = 0
        while index < len(tokens) - 1 and (depth or tokens[index] not in stops):
            depth += (tokens[index] in "[{<") - (tokens[index] in "]}>")
            index += 1
        return index

    pieces = []
    copied = 0
    index = 0
    while index < len(tokens) - 1:
        first = index
        word = tokens[index]
        kept_parts = []
        names = [t for t in tokens[index + 1 : index + 3] if t[0] in "\"'"]
        if (word, tokens[index + 1]) == ("option", "(") or (
            word == "import" and names and _unquote_import(names[0]) not in files
        ):
            index = find_next_token(";", index)
        elif word == "[":
            while index < len(tokens) - 1 and tokens[index] != "]":
                start = index + 1
                index = find_next_token("],", index + 1)
                if tokens[start] != "(":
                    kept_parts.append(text[matches[start].start() : matches[index].start()])
        if index > first:
            pieces += [
                text[copied : matches[first].start()],
                f"[{','.join(kept_parts)}]" if kept_parts else "",
            ]
            copied = matches[index].end()
        index += 1
    return "".join(pieces) + text[copied:]


def field_and_enum_value_names(text: str) -> Iterator[str]:
    """Yield the names of the fields and enum values in a `.proto` text, found as `name = number`.
    `key` and `value` are left out because only one of the two forms of a map has them, and
    `default` because its number can be printed as `inf`."""
    tokens = [token for token in _TOKEN.findall(text) if token]
    for before, name, sign, number in zip(tokens, tokens[1:], tokens[2:], tokens[3:], strict=False):
        is_name = sign == "=" and name.isidentifier() and not before.endswith(".")
        if is_name and number[0] in "-0123456789" and name not in ("key", "value", "default"):
            yield name


def _token_matches(text: str) -> Iterator[re.Match[str]]:
    """Find the tokens of a `.proto` text, without its comments."""
    return (match for match in _TOKEN.finditer(text) if match["token"])


def _unquote_import(token: str) -> str:
    try:
        return text_encoding.CUnescape(token[1:-1]).decode()
    except ValueError:
        raise InvalidSchema(f"the import {token[:200]} is not a valid string") from None


def _add_leniency_options(text: str) -> str:
    """Add options and enum values to all messages and enums of a `.proto` text, so that protoc
    accepts what Confluent's more lenient parser accepts. `make_descriptor_lenient` does the same
    for a descriptor."""
    pieces = []
    copied = 0
    before = ("", "")
    missing: list[str | None] = []
    """For each open block, the option that it still needs."""
    for match in _token_matches(text):
        token = match[0]
        if token == "{":
            missing.append(_LENIENT_OPTIONS.get(before[0]) if before[1].isidentifier() else None)
            if missing[-1] and before[0] == "enum":
                zeros = [f"{name} = 0;" for name in _placeholder_zero_names(before[1])]
                pieces += [text[copied : match.end()], *zeros]
                copied = match.end()
        elif missing and (before[1], token) == ("option", missing[-1]):
            missing[-1] = None
        elif token == "}" and missing:
            option = missing.pop()
            if option:
                pieces += [
                    text[copied : match.start()],
                    f'option {option} = true; reserved "{ADDED}";',
                ]
                copied = match.start()
        before = (before[1], token)
    return "".join(pieces) + text[copied:]


def _make_enum_values_unique(text: str) -> str:
    """Append the name of its enum to each enum value in a `.proto` text, because protoc refuses
    equal value names in neighbouring enums. If an option or a default uses a name, the first value
    with that name stays unchanged."""
    matches = list(_token_matches(text))
    tokens = ["", "", *(match[0] for match in matches), ""]
    used = {name for sign, name in itertools.pairwise(tokens) if sign in ("=", ":")}
    pieces = []
    copied = 0
    enums = [""]
    """For each open block, the name of the enum that it defines, or ""."""
    for index, match in enumerate(matches):
        keyword, before, token, after = tokens[index : index + 4]
        if token == "{":
            enums.append(before if keyword == "enum" else "")
        elif token == "}" and enums[1:]:
            enums.pop()
        elif enums[-1] and before in ("{", ";") and after == "=":
            if token in used:
                used.remove(token)
            else:
                pieces += [text[copied : match.end()], IN_ENUM, enums[-1]]
                copied = match.end()
    return "".join(pieces) + text[copied:]


def original_enum_value_name(enum_value: str) -> str:
    """The name that an enum value has in the user's schema."""
    return enum_value.partition(IN_ENUM)[0]


def _placeholder_zero_names(enum: str) -> list[str]:
    """Return the names of the values with the number 0 that are added to an enum. There are two,
    because protoc refuses `allow_alias` without an alias."""
    return [f"{ADDED}{number}_{enum}" for number in (1, 2)]


def make_descriptor_lenient(file: FileDescriptorProto, used_names: set[str]) -> None:
    """Modify a descriptor so that protoc and a descriptor pool accept it.

    Without the changes, only Confluent's more lenient parser may accept the file. `used_names` has
    the full names that earlier files define; the names of this file are added to it."""
    if file.syntax == "editions":  # Confluent's parser has no editions.
        return
    used_names.update(name for name, _ in enums_in(file))
    for name, message in messages_in(file):
        used_names.update([name, *(f"{name}.{field.name}" for field in message.field)])
        if not message.options.HasField("deprecated_legacy_json_field_conflicts"):
            message.options.deprecated_legacy_json_field_conflicts = True
            message.reserved_name.append(ADDED)
    for name, enum in enums_in(file):
        scope = name.removesuffix(enum.name)
        names = {scope + value.name for value in enum.value}
        for value in enum.value:
            if scope + value.name in used_names:
                value.name += IN_ENUM + enum.name
        used_names |= names
        numbers = [value.number for value in enum.value]
        needs_zero = file.syntax == "proto3" and any(numbers[:1])
        if needs_zero:
            for zero in _placeholder_zero_names(enum.name):
                enum.value.insert(0, EnumValueDescriptorProto(name=zero, number=0))
        if (needs_zero or len(set(numbers)) < len(numbers)) and not enum.options.allow_alias:
            enum.options.allow_alias = True
            enum.reserved_name.append(ADDED)


def _undo_leniency_edits(file: FileDescriptorProto) -> None:
    for kind, definitions in ("message", messages_in(file)), ("enum", enums_in(file)):
        node: Any
        for _, node in definitions:
            if kind == "enum":
                if node.value[0].name.startswith(ADDED):
                    del node.value[:2]
                for value in node.value:
                    value.name = original_enum_value_name(value.name)
            if ADDED in node.reserved_name:
                node.reserved_name.remove(ADDED)
                node.options.ClearField(_LENIENT_OPTIONS[kind])
                if not node.options.ByteSize():
                    node.ClearField("options")


def compile_proto(
    source: ProtoSource | FileDescriptorProto, imported: Iterable[FileDescriptorProto]
) -> FileDescriptorProto:
    """Run protoc on a text or a descriptor, and return the checked descriptor, in which all type
    names are fully qualified. Raises InvalidSchema."""
    inputs = FileDescriptorSet(file=imported)
    for file in inputs.file:
        file.name = _PREFIX + file.name
    if not isinstance(source, ProtoSource):
        inputs.file.append(source)
        inputs.file[-1].name = _NAME
    used_names: set[str] = set()
    for file in inputs.file:
        make_descriptor_lenient(file, used_names)
        for names in import_lists(file):
            names[:] = [_PREFIX + name for name in names]
    text = source.for_protoc if isinstance(source, ProtoSource) else ""
    try:
        output = _cached_protoc_output(inputs.SerializeToString(), text.encode(errors="replace"))
    except ProtoLinkError as error:
        has_edition = next(filter(None, _TOKEN.findall(text)), "") == "edition"
        # Only the message of protoc tells which rule the file breaks.
        if has_edition or not _TOO_STRICT.search(str(error)):
            raise
        text = _add_leniency_options(_make_enum_values_unique(text))
        output = _cached_protoc_output(inputs.SerializeToString(), text.encode(errors="replace"))
    file = FileDescriptorSet.FromString(output).file[0]
    _undo_leniency_edits(file)
    for names in import_lists(file):
        names[:] = [name.removeprefix(_PREFIX) for name in names]
    if isinstance(source, ProtoSource) and source.map_entries:
        entries = [m for _, m in messages_in(file) if _MAP_ENTRY in m.reserved_name]
        numbers = [[field.number for field in entry.field] for entry in entries]
        if numbers != [[1, 2]] * source.map_entries:
            raise InvalidSchema("only a message with the fields 1 and 2 can be a map_entry")
        for entry in entries:
            entry.reserved_name.remove(_MAP_ENTRY)
            entry.options.map_entry = True
    return file


def _cached_protoc_output(descriptors: bytes, text: bytes) -> bytes:
    key = hashlib.sha256(descriptors).digest() + hashlib.sha256(text).digest()
    output = _outputs.get(key) or _compile_in_temp_dir(descriptors, text)
    _outputs.put(key, output, max(len(output), _OUTPUT_BYTES_MIN))
    if isinstance(output, str):
        raise ProtoLinkError(output)
    return output


def _compile_in_temp_dir(descriptors: bytes, text: bytes) -> bytes | str:
    with tempfile.TemporaryDirectory(prefix="kcluster-protoc-") as name:
        directory = Path(name)
        (directory / "in").write_bytes(descriptors)
        if text:
            (directory / _NAME).write_bytes(text)
        try:
            _run_protoc(directory)
        except ProtoLinkError as error:
            return str(error)
        return (directory / "out").read_bytes()


def _run_protoc(directory: Path) -> None:
    """Run protoc in `directory`, and stop it at its first error, because it needs long to report a
    text full of errors. protoc has no error codes, so only its message tells the kind of an
    error."""
    arguments = ["-I.", "--descriptor_set_in=in", "-oout", "--retain_options", _NAME]
    with subprocess.Popen(
        interpreter.python_command("kcluster.registry.formats.protoc", *arguments),
        cwd=directory,
        env=interpreter.child_environment(),
        pass_fds=interpreter.child_descriptors(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
    ) as process:
        assert process.stderr is not None
        timer = threading.Timer(SECONDS_MAX, process.kill)
        timer.start()
        try:
            error = next((line for line in process.stderr if not _WARNING.match(line)), "")
            if error.startswith("Traceback"):
                raise KclusterError(f"protoc cannot start: {list(process.stderr)[-1].strip()}")
            if not error and process.wait() == 0:
                return
            is_late = timer.finished.is_set()
        finally:
            timer.cancel()
            process.kill()
    if is_late:
        raise InvalidSchema(f"protoc needs more than {SECONDS_MAX} s for the schema")
    if not error or re.match(r"F\d{4} ", error):
        raise InvalidSchema("protoc crashed on the schema, as it does on very deep options")
    error = re.sub(rf"^{_NAME}: ?|^E\d{{4}} .*?\] |{_PREFIX}|{IN_ENUM}\w+", "", error)
    error = re.sub(r"^(\d+):(\d+):", r"line \1, column \2:", error)[:400].strip()
    raise InvalidSchema(error) if _SYNTAX_ERROR.match(error) else ProtoLinkError(error)


def import_lists(file: FileDescriptorProto) -> list[MutableSequence[str]]:
    """The ordinary imports, and those with `import option` of edition 2024."""
    return [file.dependency, file.option_dependency]


def messages_in(file: FileDescriptorProto) -> Iterator[tuple[str, DescriptorProto]]:
    """All message types, the outer ones first, each with its full name, such as `.shop.Order`."""
    package = package_prefix(file)
    messages = [(f"{package}.{message.name}", message) for message in file.message_type]
    for name, message in messages:
        yield name, message
        messages += [(f"{name}.{nested.name}", nested) for nested in message.nested_type]


def enums_in(file: FileDescriptorProto) -> Iterator[tuple[str, EnumDescriptorProto]]:
    """All enum types, each with its full name."""
    yield from ((f"{package_prefix(file)}.{enum.name}", enum) for enum in file.enum_type)
    for scope, message in messages_in(file):
        yield from ((f"{scope}.{enum.name}", enum) for enum in message.enum_type)


def package_prefix(file: FileDescriptorProto) -> str:
    """What the full names of the types of a file begin with."""
    return f".{file.package}" if file.package else ""
