"""Registers and checks schemas that are in files, together with the files to which they refer.

The extension of a file is the type of its schema, and the rest of its name is the subject. A
reference is looked for among the files first, and then among the subjects of the registry.

A Protobuf file also gets its import path as a subject, because Confluent's serializers look an
import up under that name (`DefaultReferenceSubjectNameStrategy`), and then look up the importing
schema with a reference to that subject. For Avro and JSON Schema, they derive no subject from a
reference.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple, NoReturn
from urllib.parse import unquote

import msgspec

from kcluster.basics import user_files
from kcluster.basics.text_decoding import decode_text
from kcluster.basics.wording import printable
from kcluster.errors import InvalidInput, NotFound, UsageError
from kcluster.registry.client import (
    RegistryClient,
    RegistryRefused,
    RequestFailed,
    SchemaEntry,
    SchemaReference,
    subject_path,
)
from kcluster.registry.formats.avro_types import AvroParser
from kcluster.registry.formats.schema import (
    DEPTH_MAX,
    TEXT_BYTES_MAX,
    InvalidSchema,
    Schema,
    SchemaType,
    compatibility_violations,
    parse,
    schema_class,
)
from kcluster.registry.schema_or_data import is_example_data

ENDINGS: Final = {".avsc": SchemaType.AVRO, ".json": SchemaType.JSON, ".proto": SchemaType.PROTOBUF}

OTHER_ENDINGS: Final = (".avro", ".avdl", ".avpr", ".jsonschema", ".schema", ".protobuf")
"""A user may expect that such files are read, so a note names them."""

FILES_MAX: Final = 10_000

_LETTER_BYTES_MAX: Final = 4
"""The limit of a schema applies to its text, which a file may have in UTF-32."""

_PACKAGE: Final = re.compile(r"(?:^|;)[ \t]*package\s+([\w.]+)\s*;", re.MULTILINE)

_WHY_DATA: Final = 'the file looks like data; if it is a JSON Schema, name its draft in "$schema"'


class RegisteredFile(NamedTuple):
    path: Path
    subject: str
    version: int
    id: int
    is_new: bool
    """False if the subject had this schema already."""


class FileCheckResult(NamedTuple):
    path: Path
    subject: str
    version: int | None
    """The version of the subject that is the same as the file, if there is one."""
    is_first: bool
    """Whether the registry does not have the subject."""
    incompatibilities: list[str]


@dataclass(eq=False, kw_only=True)
class _SchemaFile:
    path: Path
    subject: str
    type: SchemaType
    text: str
    references: dict[str, _SchemaFile | SchemaEntry] = field(default_factory=dict)
    stored: SchemaEntry | None = None
    """The same schema in the registry, once it is known."""
    schema: Schema | None = None
    imported: dict[str, _SchemaFile] = field(default_factory=dict)
    """The same file under each subject that is one of its import paths."""


class _CompatibilityResult(msgspec.Struct):
    is_compatible: bool
    messages: list[str] | None = None


class SchemaFiles:
    """A set of schema files with their references, which can be parsed, checked against a registry,
    and registered. All methods raise UsageError, which names the file."""

    def __init__(
        self,
        client: RegistryClient | None,
        paths: Sequence[Path],
        subject: str | None = None,
        schema_type: SchemaType | None = None,
    ) -> None:
        """Read these files and directories.

        `subject` and `schema_type` take the place of what the names of the given files say. Without
        a client, the files can only be parsed."""
        self._registry = client
        self._files: dict[Path, _SchemaFile] = {}
        """The files by their absolute paths. Each comes after the files to which it refers."""
        directories = filter(Path.is_dir, paths)
        places = {
            path: _SchemaDirectory(path, schema_type, is_recursive=True) for path in directories
        }
        parents = (path.parent for path in paths if path not in places)
        beside = {parent: _SchemaDirectory(parent, schema_type) for parent in parents}
        self._places = [*places.values(), *beside.values()]
        data: list[Path] = []
        for path in paths:
            if place := places.get(path):
                if not place.files:
                    why = f"the names of such files end with {', '.join(ENDINGS)}"
                    raise InvalidInput(f"{path} has no files with schemas", why)
                for child in place.files:
                    expects_schema = _is_topic_subject(child.stem)
                    if schema_type in (None, SchemaType.JSON) and _is_data_file(
                        child, expects_schema
                    ):
                        data.append(child)
                    else:
                        self._load_file(child, place, ())
            elif schema_type is None and _is_data_file(path, expects_schema=True):
                raise InvalidInput(f"{path} is not a schema", _WHY_DATA)
            else:
                place = beside[path.parent]
                self._load_file(path, place, ()).subject = subject or place.subject_of(path)
        if data and not self._files:
            what = f"{data[0]} is not a schema, and no other file is one"
            raise InvalidInput(what, _WHY_DATA)
        unused = [child for child in data if _absolute(child) not in self._files]
        self.notes = [printable(f"{child} is left out: it is no schema") for child in unused]
        """The command prints these sentences, although they report no error."""
        self.notes += [printable(note) for place in places.values() for note in place.notes]
        roots = set(map(_absolute, paths))
        self.given = {
            file.subject: file
            for path, file in self._files.items()
            if not roots.isdisjoint((path, *path.parents))
        }
        """The files in `paths` by their subjects. Only references have led to the others."""
        owners: dict[str, _SchemaFile] = {}
        for file in self._files.values():
            if (other := owners.setdefault(file.subject, file)) is not file:
                what = f"{other.path} and {file.path} have the same subject, {file.subject}"
                raise InvalidInput(what, "rename one of the files")
        self._add_import_path_subjects()

    @property
    def _client(self) -> RegistryClient:
        assert self._registry is not None
        return self._registry

    def _add_import_path_subjects(self) -> None:
        """Give each Protobuf file the paths under which it is imported as further subjects. A file
        that none of these files imports gets its path relative to its directory, so that other
        schemas can import it."""
        protos = [file for file in self._files.values() if file.type is SchemaType.PROTOBUF]
        targets: dict[str, set[_SchemaFile]] = {}
        for name, target in (pair for file in protos for pair in file.references.items()):
            if isinstance(target, _SchemaFile):
                targets.setdefault(name, set()).add(target)
        unused = set(protos).difference(*targets.values())
        for place in (p for p in self._places if p.is_recursive):
            for path in place.files:
                file = self._files.get(_absolute(path))
                if file in unused and not _is_topic_subject(file.subject):
                    targets.setdefault(os.path.relpath(path, place.root), {file})
        for name, (file, *others) in targets.items():
            if others:
                why = "serializers will not find it, because it means several files"
                self.notes.append(printable(f"the import {name} gets no subject: {why}"))
            else:
                file.imported[name] = replace(file, subject=name, imported={})

    def _copies_per_subject(self, file: _SchemaFile) -> list[_SchemaFile]:
        """Return the file once for each subject under which it is registered: its own, and its
        import paths.

        The own subject of a file that is only imported has no directory, as in `common` for
        `shop/common.proto`. That subject is left out if it belongs to another package, or if the
        registry has the import path and lacks that subject.
        """
        imported = list(file.imported.values())
        if not imported or file.subject in self.given:
            return [file, *imported]
        if stored := self._latest_version_of(file.subject):
            is_other = _PACKAGE.findall(stored.schema)[:1] != _PACKAGE.findall(file.text)[:1]
        else:
            is_other = any(self._latest_version_of(copy.subject) for copy in imported)
        return imported if is_other else [file, *imported]

    def _latest_version_of(self, subject: str) -> SchemaEntry | None:
        path = f"{subject_path(subject)}/versions/latest"
        return self._client.request_or_none(SchemaEntry, "GET", path)

    def schemas(self) -> dict[str, Schema]:
        """The parsed schema of each subject."""
        schemas = {}
        for file in self._files.values():
            with _name_file_in_errors(file.path):
                schemas[file.subject] = self._parse_schema(file)
        return schemas

    def register(self) -> Iterator[RegisteredFile]:
        """Register all files, and yield one result for each subject of each file."""
        for first in self._files.values():
            for file in self._copies_per_subject(first):
                with _name_file_in_errors(file.path, file.subject):
                    entry = _to_request_entry(file)
                    assert entry is not None
                    registered_version = self._find_registered_version(file)
                    file.stored = stored = registered_version or self._client.register(
                        file.subject, entry
                    )
                    first.stored = first.stored or stored
                yield RegisteredFile(
                    file.path,
                    file.subject,
                    stored.version or 0,
                    stored.id or 0,
                    registered_version is None,
                )

    def check_compatibility(self) -> Iterator[FileCheckResult]:
        """Find out whether `register` would succeed, without changing the registry. The subject of
        an import path only has a result if the file does not fit it."""
        for file in self._files.values():
            with _name_file_in_errors(file.path):
                checked, *more = map(self._check_file, self._copies_per_subject(file))
            yield checked
            yield from (result for result in more if result.incompatibilities)

    def _find_registered_version(self, file: _SchemaFile) -> SchemaEntry | None:
        """Return the version in the registry that equals the file, or None.

        Earlier releases referred to imports by subjects without an extension. Such a version is
        enough unless serializers use its subject: the subject of a topic, or the name of a message
        type.
        """
        name = re.escape(re.split("[.-]", file.subject)[-1])
        is_used = _is_topic_subject(file.subject) or re.search(rf"\bmessage\s+{name}\b", file.text)
        entries = [_to_request_entry(file)]
        if file.imported and not is_used:
            entries.append(_to_request_entry(file, by_import_path=False))
        matches = (self._client.look_up(file.subject, x) for x in dict.fromkeys(entries) if x)
        return next(filter(None, matches), None)

    def _check_file(self, file: _SchemaFile) -> FileCheckResult:
        client = self._client
        path = subject_path(file.subject)
        entry = _to_request_entry(file)
        versions = client.request_or_none(list[int], "GET", f"{path}/versions")
        verdict = None
        file.stored = self._find_registered_version(file) if versions else None
        if file.stored is not None:
            return FileCheckResult(file.path, file.subject, file.stored.version, False, [])
        if versions and entry is not None:
            route = f"/compatibility{path}/versions?verbose=true"
            verdict = client.request_or_none(_CompatibilityResult, "POST", route, entry)
        if verdict is None:
            # A registry cannot judge a schema whose references it does not have yet.
            reasons = self._compare_locally(file, sorted(versions or ()))
        elif verdict.is_compatible:
            reasons = []
        else:
            reasons = verdict.messages or ["no reason is given"]
        return FileCheckResult(file.path, file.subject, None, not versions, reasons)

    def _compare_locally(self, file: _SchemaFile, versions: list[int]) -> list[str]:
        new = self._parse_schema(file)
        level = self._client.compatibility_level(file.subject) if versions else "NONE"
        if not level.endswith("TRANSITIVE"):
            versions = [] if level == "NONE" else versions[-1:]
        reasons = []
        for version in versions:
            old, _ = self._client.parse_with_references(self._client.version(file.subject, version))
            if old.type is not new.type:
                reasons.append(f"Version {version} has the type {old.type}.")
                continue
            reasons += compatibility_violations(level, new, old, version)
        return reasons

    def _parse_schema(self, source: _SchemaFile | SchemaEntry) -> Schema:
        if isinstance(source, SchemaEntry):
            return self._client.parse_with_references(source)[0]
        if source.schema is None:
            references = {
                name: self._parse_schema(target) for name, target in source.references.items()
            }
            source.schema = parse(source.type, source.text, references)
        return source.schema

    # --- references

    def _load_file(
        self, path: Path, directory: _SchemaDirectory, chain: tuple[Path, ...]
    ) -> _SchemaFile:
        """Read a file and the files to which it refers.

        `chain` has the files that have led to it."""
        real = _absolute(path)
        if real in self._files:
            return self._files[real]
        if real in chain:
            names = " -> ".join(link.name for link in (*chain[chain.index(real) :], real))
            raise UsageError(f"{path} refers to itself in a circle", names)
        if len(chain) > DEPTH_MAX:
            why = f"a chain of references can have {DEPTH_MAX} files"
            raise UsageError(f"{chain[0]} refers to too many files", why)
        text = _read_schema_text(path)
        kind = directory.kind or ENDINGS.get(path.suffix.lower())
        if kind is None:
            why = f"its name does not end with {', '.join(ENDINGS)}"
            what = f"the type of the schema in {path} is not known"
            raise InvalidInput(what, why, "--type avro")
        file = _SchemaFile(path=path, subject=directory.subject_of(path), type=kind, text=text)
        with _name_file_in_errors(path):
            needed = schema_class(kind).reference_names(text)
            optional = schema_class(kind).optional_reference_names(text)
        for name in needed:
            other = self._find_referenced_file(name, file, directory)
            try:
                target: _SchemaFile | SchemaEntry
                if other:
                    target = self._load_file(*other, (*chain, real))
                else:
                    target = self._find_referenced_subject(name, file)
            except UsageError as error:
                if isinstance(error, RequestFailed) or name not in optional:
                    raise
                continue
            # One reference to a list of Avro types defines all of them.
            if kind is not SchemaType.AVRO or target not in file.references.values():
                file.references[name] = target
        self._files[real] = file
        return file

    def _find_referenced_file(
        self, name: str, file: _SchemaFile, home_directory: _SchemaDirectory
    ) -> tuple[Path, _SchemaDirectory] | None:
        """The file that a reference of `file` means, and the directory that gives its subject."""
        for place in (home_directory, *self._places):
            if path := place.find_reference(name, file):
                return path, place
        if file.type is SchemaType.AVRO:
            return None
        # A repository can have several roots, such as src/main/proto in each of its modules.
        referenced_path = PurePosixPath(unquote(name).lstrip("/"))
        ends = {
            _absolute(path): (path, place)
            for place in self._places
            for path in place.files
            if path.name == referenced_path.name
            and _absolute(path).parts[-len(referenced_path.parts) :] == referenced_path.parts
            and path != file.path
        }
        if len(ends) == 1:
            return ends.popitem()[1]
        beside = file.path.parent / referenced_path.name
        if beside != file.path and _is_schema_file(beside):
            return beside, home_directory
        return None

    def _find_referenced_subject(self, name: str, file: _SchemaFile) -> SchemaEntry:
        """The latest version of the subject that a reference means."""
        if self._registry is None:
            raise NotFound(f"{file.path} refers to {name}, which no file defines")
        subjects = [name]
        if file.type is not SchemaType.AVRO:
            subjects += [name.rpartition(".")[0], PurePosixPath(name).stem]
        for subject in filter(None, dict.fromkeys(subjects)):
            entry = self._latest_version_of(subject)
            if entry is not None and entry.type is file.type and subject != file.subject:
                return entry
        for entry in self._latest_versions:
            is_other = entry.type is file.type and entry.subject != file.subject
            if is_other and name in _defined_names(entry.type, entry.schema):
                return entry
        why = "no file beside it, no given file and no subject has this name or defines it"
        if file.type is SchemaType.JSON and PurePosixPath(name).name == file.path.name:
            why = 'if the schema means itself, it needs this name as its "$id"'
        raise UsageError(printable(f"{file.path} refers to {name}, which is not found"), why)

    @cached_property
    def _latest_versions(self) -> list[SchemaEntry]:
        return self._client.latest_versions()


@dataclass
class _SchemaDirectory:
    """A directory in which the references between schema files are resolved."""

    root: Path
    kind: SchemaType | None
    """The type of all files; None if their extensions determine it."""
    is_recursive: bool = False
    notes: list[str] = field(default_factory=list)
    """Each note names a path that `files` has left out, although it may have schemas."""

    @cached_property
    def files(self) -> list[Path]:
        """The files with schemas, without hidden ones."""
        files: list[Path] = []
        for directory, below, names in os.walk(self.root, onerror=_raise_unreadable):
            below[:] = sorted(name for name in below if self.is_recursive and name[0] != ".")
            links = filter(os.path.islink, (Path(directory, name) for name in below))
            self.notes += [f"{link} is left out: it is a link to a directory" for link in links]
            paths = [Path(directory, name) for name in sorted(names) if name[0] != "."]
            others = (path for path in paths if path.suffix.lower() in OTHER_ENDINGS)
            self.notes += [f"{path} is left out because of its extension" for path in others]
            files += [path for path in paths if path.suffix.lower() in ENDINGS]
            if len(files) > FILES_MAX:
                raise UsageError(f"{self.root} has more than {FILES_MAX:,} files with schemas")
        return files

    @cached_property
    def _files_by_type_name(self) -> dict[tuple[SchemaType, str], Path]:
        single: dict[tuple[SchemaType, str], Path] = {}
        secondary_names: dict[tuple[SchemaType, str], Path] = {}
        for path in filter(os.path.isfile, self.files):
            with contextlib.suppress(UsageError):  # the file may have nothing to do with ours
                kind = self.kind or ENDINGS[path.suffix.lower()]
                names = _defined_names(kind, _read_schema_text(path))
                for name in names:
                    # A file of its own counts before a list that repeats the type.
                    (single if len(names) == 1 else secondary_names).setdefault((kind, name), path)
        return secondary_names | single

    def subject_of(self, path: Path) -> str:
        """Return the subject of a file.

        Files in different directories often have the same name, so the subject begins with the
        directory, except for the subject of a topic."""
        below = Path(os.path.relpath(path.parent, self.root))
        is_plain = _is_topic_subject(path.stem) or ".." in below.parts
        return path.stem if is_plain else str(below / path.stem)

    def find_reference(self, name: str, file: _SchemaFile) -> Path | None:
        """The file that a reference of `file` means."""
        defining_file = self._files_by_type_name.get((file.type, name))
        if defining_file or file.type is SchemaType.AVRO:
            return defining_file
        folder = file.path.parent
        relative = unquote(name).lstrip("/")
        paths = [folder / relative, self.root / relative]
        if file.type is SchemaType.PROTOBUF:
            # An import begins at the root of the project's files, which may be further up.
            paths = [self.root / relative, *(up / relative for up in file.path.absolute().parents)]
        return next(filter(_is_schema_file, paths), None)


def _is_schema_file(path: Path) -> bool:
    return path.suffix.lower() in ENDINGS and os.path.isfile(path)  # noqa: PTH113 - never raises


def _is_topic_subject(subject: str) -> bool:
    return subject.endswith(("-key", "-value"))


def _absolute(path: Path) -> Path:
    return Path(os.path.abspath(path))  # noqa: PTH100 - a link to a file has its own subject


def _to_request_entry(file: _SchemaFile, *, by_import_path: bool = True) -> SchemaEntry | None:
    """Convert a schema file to the body of a registry request. Return None if one of its references
    is not in the registry yet."""
    references = []
    for name, target in file.references.items():
        if isinstance(target, _SchemaFile):
            stored = (target.imported.get(name, target) if by_import_path else target).stored
        else:
            stored = target
        if stored is None:
            return None
        references.append(SchemaReference(name, stored.subject or "", stored.version or 0))
    return SchemaEntry(file.text, file.type, tuple(references) or None)


def _defined_names(schema_type: SchemaType, text: str) -> list[str]:
    """The full name of an Avro type, or of each type in a list, or the `$id` of a JSON Schema."""
    with contextlib.suppress(InvalidSchema, ValueError, RecursionError):
        if schema_type is SchemaType.AVRO:
            types = AvroParser(text, {}).root.branches
            return [node.name for node in types if node.name and node.kind]
        match json.loads(text, strict=False):
            case {"$id": str(id)} | {"$schema": _, "id": str(id)}:  # Draft 4 has `id`.
                return [id.rstrip("#")]
    return []


def _is_data_file(path: Path, expects_schema: bool) -> bool:
    """Return whether a `.json` file has example data and not a schema. Data can be larger than a
    schema, so only its start is read."""
    if path.suffix.lower() != ".json" or not _is_schema_file(path):  # A pipe is read only once.
        return False
    text = decode_text(read_file_start(path), str(path), is_strict=False)
    return is_example_data(text, expects_schema=expects_schema)


def read_file_start(path: Path) -> bytes:
    """Return the content of a schema's file, or enough of it to show that it is too large."""
    try:
        return user_files.read_start(path, _LETTER_BYTES_MAX * (TEXT_BYTES_MAX + 1))
    except OSError as error:
        _raise_unreadable(error)


def _read_schema_text(path: Path) -> str:
    content = read_file_start(path)
    user_files.check_size(len(content) // _LETTER_BYTES_MAX, str(path), user_files.SCHEMA)
    text = decode_text(content, str(path))
    user_files.check_size(len(text), str(path), user_files.SCHEMA)
    if not text.strip():
        raise UsageError(f"{path} is empty")
    return text


def _raise_unreadable(error: OSError) -> NoReturn:
    raise InvalidInput(f"cannot read {error.filename}", str(error.strerror)) from None


@contextlib.contextmanager
def _name_file_in_errors(path: Path, subject: str = "") -> Iterator[None]:
    """Convert the schema errors and registry refusals of the block to a UsageError that names the
    file."""
    try:
        yield
    except InvalidSchema as error:
        raise UsageError(f"{path} is not a valid schema", printable(str(error))) from None
    except RegistryRefused as error:
        options = [] if subject in ("", path.stem) else ["--subject", subject]
        check = shlex.join(["kcluster", "schema", "check", str(path), *options])
        hint = check if error.status == 409 else error.hint
        raise UsageError(f"the schema registry refuses {path}", error.why, hint) from None
