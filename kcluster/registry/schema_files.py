"""Registers and checks schemas that are in files, together with the files to which they refer.

The ending of a file is the type of its schema, and the rest of its name is the subject. A reference
is looked for among the files first, and then among the subjects of the registry.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple, NoReturn
from urllib.parse import unquote

import msgspec

from kcluster.errors import EXIT_USAGE, UsageError
from kcluster.files.encodings import decoded
from kcluster.model import printable
from kcluster.registry.client import Entry, Reference, Refused, RegistryClient, subject_path
from kcluster.schemas.schema import (
    DEPTH_MAX,
    TEXT_BYTES_MAX,
    InvalidSchema,
    Schema,
    SchemaType,
    class_of,
    parse,
    violations,
)

ENDINGS: Final = {".avsc": SchemaType.AVRO, ".json": SchemaType.JSON, ".proto": SchemaType.PROTOBUF}

FILES_MAX: Final = 10_000


class Registered(NamedTuple):
    path: Path
    subject: str
    version: int
    id: int
    is_new: bool
    """False if the subject had this schema already."""


class Checked(NamedTuple):
    path: Path
    subject: str
    version: int | None
    """The version of the subject that is the same as the file, if there is one."""
    is_first: bool
    """Whether the registry does not have the subject."""
    incompatibilities: list[str]


@dataclass(eq=False)
class _File:
    path: Path
    subject: str
    type: SchemaType
    text: str
    references: dict[str, _File | Entry] = field(default_factory=dict)
    stored: Entry | None = None
    """The same schema in the registry, once it is known."""
    schema: Schema | None = None


class _Verdict(msgspec.Struct):
    is_compatible: bool
    messages: list[str] | None = None


def register_directory(client: RegistryClient, path: Path | str) -> list[Registered]:
    """Register the schemas in a directory and below it. A file that is registered already gets no
    new version. Raises UsageError, which names the file."""
    if not Path(path).is_dir():
        raise UsageError(f"there is no directory {path}", "", "", EXIT_USAGE)
    return list(SchemaFiles(client, [Path(path)]).register())


class SchemaFiles:
    """All methods raise UsageError, which names the file."""

    def __init__(
        self,
        client: RegistryClient,
        paths: Sequence[Path],
        subject: str | None = None,
        kind: SchemaType | None = None,
    ) -> None:
        """Read these files and directories. `subject` and `kind` take the place of what the names
        of the given files say."""
        self._client = client
        self._files: dict[Path, _File] = {}
        """The files by their absolute paths. Each comes after the files to which it refers."""
        places: dict[Path, _Place] = {}
        for path in paths:
            if path.is_dir():
                place = _Place(path, kind, is_recursive=True)
                if not place.files:
                    why = f"the names of such files end with {', '.join(ENDINGS)}"
                    raise UsageError(f"{path} has no files with schemas", why, "", EXIT_USAGE)
                for each in place.files:
                    self._load(each, place, ())
            else:
                place = places.setdefault(path.parent, _Place(path.parent, kind))
                self._load(path, place, ()).subject = subject or place.subject_of(path)
        owners: dict[str, _File] = {}
        for file in self._files.values():
            if (other := owners.setdefault(file.subject, file)) is not file:
                what = f"{other.path} and {file.path} have the same subject, {file.subject}"
                raise UsageError(what, "rename one of the files", "", EXIT_USAGE)

    def register(self) -> Iterator[Registered]:
        for file in self._files.values():
            with _about(file.path):
                entry = _entry(file)
                assert entry is not None
                known = self._client.look_up(file.subject, entry)
                file.stored = stored = known or self._client.register(file.subject, entry)
            yield Registered(
                file.path, file.subject, stored.version or 0, stored.id or 0, known is None
            )

    def check(self) -> Iterator[Checked]:
        """Find out whether `register` would succeed, without changing the registry."""
        for file in self._files.values():
            with _about(file.path):
                checked = self._check(file)
            yield checked

    def _check(self, file: _File) -> Checked:
        client, path, entry = self._client, subject_path(file.subject), _entry(file)
        versions = client.find(list[int], "GET", f"{path}/versions")
        verdict = None
        if versions and entry is not None:
            file.stored = client.look_up(file.subject, entry)
            if file.stored is not None:
                return Checked(file.path, file.subject, file.stored.version, False, [])
            route = f"/compatibility{path}/versions?verbose=true"
            verdict = client.find(_Verdict, "POST", route, entry)
        if verdict is None:
            # A registry cannot judge a schema whose references it does not have yet.
            found = self._compare(file, sorted(versions or ()))
        else:
            found = [] if verdict.is_compatible else verdict.messages or ["no reason is given"]
        return Checked(file.path, file.subject, None, not versions, found)

    def _compare(self, file: _File, versions: list[int]) -> list[str]:
        new = self._schema(file)
        level = self._client.level(file.subject) if versions else "NONE"
        if not level.endswith("TRANSITIVE"):
            versions = [] if level == "NONE" else versions[-1:]
        found = []
        for version in versions:
            old, _ = self._client.parsed(self._client.version(file.subject, version))
            if old.type is not new.type:
                found.append(f"Version {version} has the type {old.type}.")
                continue
            found += violations(level, new, old, version)
        return found

    def _schema(self, source: _File | Entry) -> Schema:
        if isinstance(source, Entry):
            return self._client.parsed(source)[0]
        if source.schema is None:
            references = {name: self._schema(each) for name, each in source.references.items()}
            source.schema = parse(source.type, source.text, references)
        return source.schema

    # --- references

    def _load(self, path: Path, place: _Place, chain: tuple[Path, ...]) -> _File:
        """Read a file and those to which it refers. `chain` has the files that have led to it."""
        real = Path(os.path.abspath(path))  # noqa: PTH100 - a link to a file has its own subject
        if real in self._files:
            return self._files[real]
        if real in chain:
            names = " -> ".join(each.name for each in (*chain[chain.index(real) :], real))
            raise UsageError(f"{path} refers to itself in a circle", names)
        if len(chain) > DEPTH_MAX:
            why = f"a chain of references can have {DEPTH_MAX} files"
            raise UsageError(f"{chain[0]} refers to too many files", why)
        text, kind = _read(path), place.kind or ENDINGS.get(path.suffix.lower())
        if kind is None:
            why = f"its name does not end with {', '.join(ENDINGS)}"
            what = f"the type of the schema in {path} is not known"
            raise UsageError(what, why, "--type avro", EXIT_USAGE)
        file = _File(path, place.subject_of(path), kind, text)
        with _about(path):
            needed = class_of(kind).names_in(text)
        for name in needed:
            other = place.find(name, file)
            file.references[name] = (
                self._load(other, place, (*chain, real)) if other else self._stored(name, file)
            )
        self._files[real] = file
        return file

    def _stored(self, name: str, file: _File) -> Entry:
        """The latest version of the subject that a reference means."""
        if file.type is SchemaType.AVRO:
            subjects = [name]
        else:
            subjects = [name, name.rpartition(".")[0], PurePosixPath(name).stem]
        for subject in filter(None, dict.fromkeys(subjects)):
            found = self._client.find(Entry, "GET", f"{subject_path(subject)}/versions/latest")
            if found is not None and found.type is file.type and subject != file.subject:
                return found
        for found in self._latest:
            is_other = found.type is file.type and found.subject != file.subject
            if is_other and _own_name(found.schema) == name:
                return found
        raise UsageError(
            printable(f"{file.path} refers to {name}, which is not found"),
            "neither a file beside it nor a subject of the registry has this name or defines it",
        )

    @cached_property
    def _latest(self) -> list[Entry]:
        return self._client.latest()


@dataclass
class _Place:
    """A directory in which files look for each other."""

    root: Path
    kind: SchemaType | None
    """The type of all files; None if their endings say it."""
    is_recursive: bool = False

    @cached_property
    def files(self) -> list[Path]:
        """The files with schemas, without hidden ones."""
        found: list[Path] = []
        for directory, below, names in os.walk(self.root, onerror=_unreadable):
            below[:] = sorted(each for each in below if self.is_recursive and each[0] != ".")
            paths = (Path(directory, name) for name in sorted(names) if name[0] != ".")
            found += [path for path in paths if path.suffix.lower() in ENDINGS]
            if len(found) > FILES_MAX:
                raise UsageError(f"{self.root} has more than {FILES_MAX:,} files with schemas")
        return found

    @cached_property
    def _by_name(self) -> dict[tuple[SchemaType, str], Path]:
        found: dict[tuple[SchemaType, str], Path] = {}
        for path in filter(os.path.isfile, self.files):
            with contextlib.suppress(UsageError):  # the file may have nothing to do with ours
                kind = self.kind or ENDINGS[path.suffix.lower()]
                found.setdefault((kind, _own_name(_read(path))), path)
        return found

    def subject_of(self, path: Path) -> str:
        """Files in different directories often have the same name, so the subject begins with the
        directory, unless it is that of a topic."""
        below = Path(os.path.relpath(path.parent, self.root))
        is_plain = path.stem.endswith(("-key", "-value")) or ".." in below.parts
        return path.stem if is_plain else str(below / path.stem)

    def find(self, name: str, file: _File) -> Path | None:
        """The file that a reference of `file` means."""
        if (named := self._by_name.get((file.type, name))) or file.type is SchemaType.AVRO:
            return named
        here, relative = file.path.parent, unquote(name).lstrip("/")
        paths = [here / relative, self.root / relative]
        if file.type is SchemaType.PROTOBUF:
            # An import begins at the root of the project's files, which may be further up.
            paths = [self.root / relative, *(up / relative for up in file.path.absolute().parents)]
        beside = here / PurePosixPath(relative).name
        paths += [beside] if beside != file.path else []
        has_schema = (path for path in paths if path.suffix.lower() in ENDINGS)
        return next(filter(os.path.isfile, has_schema), None)


def _entry(file: _File) -> Entry | None:
    """The file as a request has it. None if one of its references is not in the registry."""
    references = []
    for name, each in file.references.items():
        stored = each.stored if isinstance(each, _File) else each
        if stored is None:
            return None
        references.append(Reference(name, stored.subject or "", stored.version or 0))
    return Entry(file.text, file.type, tuple(references) or None)


def _own_name(text: str) -> str:
    """The full name of an Avro schema, or the `$id` of a JSON Schema; "" if it has neither."""
    try:
        schema = json.loads(text, strict=False)
    except (ValueError, RecursionError):
        return ""
    match schema:
        case {"$id": str(id)}:
            return id.rstrip("#")
        case {"name": str(name), "namespace": str(space)} if space and "." not in name:
            return f"{space}.{name}"
        case {"name": str(name)}:
            return name
    return ""


def _read(path: Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(4 * TEXT_BYTES_MAX + 1)  # UTF-32 has 4 bytes for a letter
    except OSError as error:
        _unreadable(error)
    if (
        len(content) > 4 * TEXT_BYTES_MAX
        or len(text := decoded(content, str(path))) > TEXT_BYTES_MAX
    ):
        raise UsageError(f"{path} is too large", f"a schema can have {TEXT_BYTES_MAX:,} bytes")
    if not text.strip():
        raise UsageError(f"{path} is empty")
    return text


def _unreadable(error: OSError) -> NoReturn:
    raise UsageError(f"cannot read {error.filename}", str(error.strerror), "", EXIT_USAGE) from None


@contextlib.contextmanager
def _about(path: Path) -> Iterator[None]:
    """Name the file in the errors of the block."""
    try:
        yield
    except InvalidSchema as error:
        raise UsageError(f"{path} is not a valid schema", printable(str(error))) from None
    except Refused as error:
        hint = (
            f"kcluster schema check {shlex.quote(str(path))}" if error.status == 409 else error.hint
        )
        raise UsageError(f"the schema registry refuses {path}", error.why, hint) from None
