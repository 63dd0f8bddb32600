"""`kcluster schema ...`: manage the schemas of a registry, and their compatibility levels."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from kcluster.basics.command_hints import runnable, shell_quote
from kcluster.basics.wording import printable
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    IfExists,
    OutputFormat,
    RegistryUrl,
)
from kcluster.cli.framework.parameters import argument, flag, option, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput, NotFound
from kcluster.registry.client import RegistryRefused, SchemaEntry
from kcluster.registry.errors import RegistryErrorCode
from kcluster.registry.file_checks import SchemaFilesWithTypeSearch, compare_schema_files
from kcluster.registry.find_version import find_version
from kcluster.registry.formats.schema import SchemaType
from kcluster.registry.schema_files import FileCheckResult, SchemaFiles
from kcluster.registry.subjects import LEVELS

app = typer.Typer(
    name="schema",
    help="""List, show, register, check and delete schemas.

The commands use the registry of a cluster that was started with --schema-registry, or any other
registry with --registry URL. A request that fails for a temporary reason, such as the status 429 or
503, is repeated up to 3 times within 90 s, and never earlier than its Retry-After says.
""",
    no_args_is_help=True,
)

Subject = Annotated[
    str | None,
    shared_option("--subject NAME", "Subject of the file, instead of the name of the file."),
]
Type = Annotated[
    SchemaType | None,
    shared_option(
        "--type", "Type of the schemas, instead of the one that the file extension gives."
    ),
]
NOT_COMPARED = "The subject does not exist. If it is meant to be new, add --allow-new."
FILES = "Files that end with .avsc, .json or .proto, or directories with such files."

SOFT_DELETED = (RegistryErrorCode.SUBJECT_SOFT_DELETED, RegistryErrorCode.VERSION_SOFT_DELETED)
MISSING = (RegistryErrorCode.NO_SUBJECT, RegistryErrorCode.NO_VERSION, *SOFT_DELETED)


@app.command()
@traits(only_reads=True)
def ls(
    cluster: ClusterName = DEFAULT_CLUSTER,
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """List the subjects, each with its latest version.

    \b
    kcluster schema ls
    kcluster schema ls --registry https://registry.example.com -o json
    """
    with connection_options.required_registry(cluster, bootstrap, registry) as client:
        entries = client.latest_versions()
    rows = []
    for entry in entries:
        references = [reference.subject for reference in entry.references or ()]
        rows.append([entry.subject, entry.type.value, entry.version, entry.id, references])
    columns = ["SUBJECT", "TYPE", "VERSION", "ID", "REFERENCES"]
    no_subjects = (
        f"no subjects; add one with {runnable('kcluster schema register orders-value.avsc')}"
    )
    table = Table(columns, rows, numbers=["VERSION", "ID"], if_empty=no_subjects)
    display(output_format, table, subjects=[_schema_fields(entry) for entry in entries])


@app.command()
@traits(only_reads=True)
def show(
    subject: str | None = argument("[SUBJECT]", "Subject, such as orders-value.", default=None),
    cluster: ClusterName = DEFAULT_CLUSTER,
    version: int | None = option("--version N", "Show this version, not the latest one.", min=1),
    id: int | None = option("--id N", "Show the schema with this id, without a subject.", min=1),
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Print the text of a schema.

    Its version, id and references go to standard error, so that the text can be saved as a file.

    \b
    kcluster schema show orders-value
    kcluster schema show orders-value --version 1 > orders-value.avsc
    """
    has_neither = id is None and not subject
    has_both = id is not None and (subject is not None or version is not None)
    if has_neither or has_both:
        why = "it needs either a subject, which may have a --version, or an --id"
        raise InvalidInput("the schema is not clear", why, "kcluster schema ls")
    more: dict[str, Any] = {}
    with connection_options.required_registry(cluster, bootstrap, registry) as client:
        if subject:
            entry = find_version(client, subject, version)
            more["versions"] = client.versions(subject)
            more["compatibility"] = client.compatibility_level(subject)
        else:
            entry = msgspec.structs.replace(client.schema_by_id(id or 0), id=id)
    about = f"{entry.type}, id {entry.id}"
    if more:
        about = f"{subject}, version {entry.version}: {about}, {more['compatibility']}"
    view = partial(_print_schema, entry, about)
    display(output_format, view, **_schema_fields(entry), **more, text=entry.schema)


def _print_schema(entry: SchemaEntry, headline: str) -> None:
    output.note(headline)
    for ref in entry.references or ():
        output.note(f"refers to {ref.name}: {ref.subject}, version {ref.version}")
    text = entry.schema
    if entry.type is not SchemaType.PROTOBUF:
        with contextlib.suppress(ValueError, RecursionError):
            text = msgspec.json.format(text)
    output.print_document(text.rstrip())


@app.command()
def register(
    files: list[Path] = argument("FILE...", FILES),
    cluster: ClusterName = DEFAULT_CLUSTER,
    subject: Subject = None,
    kind: Type = None,
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Register schemas, after the files to which they refer.

    The file orders-value.avsc has the subject orders-value. A schema that its subject has already
    gets no new version. In a directory, common/money.proto has the subject common/money, unless its
    name ends with -key or -value. Hidden files and links to directories are left out, and so is a
    .json file that holds example data; --type json registers a named file in any case.

    A reference is looked for among the files first, beginning in the directory of the file, and
    then among the latest versions in the registry. Avro refers to a full name, JSON Schema to an
    $id or a path, and Protobuf to a path. References must not form a cycle.

    A .proto file also gets a subject for each path by which it is imported, such as
    common/money.proto, because serializers with auto.register.schemas=false look for it there.

    \b
    kcluster schema register orders-value.avsc
    kcluster schema register order.proto --subject orders-value
    """
    _ensure_one_file(files, subject)
    rows = []
    with connection_options.required_registry(cluster, bootstrap, registry) as client:
        schema_files = SchemaFiles(client, files, subject, kind)
        for note in schema_files.notes:
            output.note(note)
        for result in schema_files.register():
            rows.append({**result._asdict(), "path": printable(str(result.path))})
            if output_format is not Format.JSON:
                state = "registered as" if result.is_new else "is already"
                text = f"{result.path}: {state} version {result.version} of {result.subject}"
                output.print_line(f"{text}, id {result.id}")
    display(output_format, None, files=rows)


@app.command()
@traits(only_reads=True)
def check(
    files: list[Path] = argument("FILE...", FILES),
    cluster: ClusterName = DEFAULT_CLUSTER,
    subject: Subject = None,
    kind: Type = None,
    existing: bool = flag("--existing", "Fail for a file whose subject does not exist."),
    allow_new: bool = flag(
        "--allow-new",
        "Pass a new subject also if --subject names it, or another subject has the file's type.",
    ),
    against: Path | None = option(
        "--against OLD", "Compare with this file or directory, instead of a registry."
    ),
    level: str | None = option("--level LEVEL", "Level for --against, instead of BACKWARD."),
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Check whether schemas are compatible with their subjects.

    The command registers nothing. It names each incompatibility, and exits with 1 if there is one.
    It finds subjects and references as `kcluster schema register` does. A file whose subject does
    not exist passes as a new schema. It fails if there are signs that it should have been compared:
    if --subject names that subject, or another subject has the same type.

    --against pairs files by their subjects, and two single files whatever their names are. A file
    that only one side has is named, and fails only if it is new and --existing is given. If nothing
    was compared, the exit code is 2.

    \b
    kcluster schema check orders-value.avsc --existing
    kcluster schema check schemas/ --registry https://registry.example.com
    kcluster schema check schemas/ --against released/schemas/ --level FULL
    """
    _ensure_one_file(files, subject)
    if existing and allow_new:
        what = "--existing and --allow-new cannot be used together"
        raise InvalidInput(what, "one fails a new subject, and the other passes it")
    earlier: dict[str, Path] = {}
    same: dict[str, dict[str, list[str]]] = {}
    if against is not None:
        levels = [name for name in LEVELS if name != "NONE"]
        level = _parse_level("BACKWARD" if level is None else level, levels)
        results, earlier = compare_schema_files(
            paths=files,
            against=against,
            level=level,
            subject=subject,
            schema_type=kind,
            note=output.note,
        )
    elif level is not None:
        why = "a registry applies the level of each subject"
        raise InvalidInput("--level needs --against", why, "kcluster schema config")
    else:
        with connection_options.required_registry(cluster, bootstrap, registry) as client:
            checked = SchemaFilesWithTypeSearch(client, files, subject, kind)
            for note in checked.notes:
                output.note(note)
            results = list(checked.check_compatibility())
            new_subjects = [result.subject for result in results if result.is_first]
            same = {name: checked.subjects_sharing_types(name) for name in new_subjects}
    for result in results:
        if existing and result.is_first:
            result.incompatibilities.append("The subject does not exist, and --existing needs it.")
        elif (
            result.is_first
            and against is None
            and not allow_new
            and (subject or same[result.subject])
        ):
            result.incompatibilities.append(NOT_COMPARED)
    subjects = {result.subject for result in results}
    only_old = [printable(str(path)) for name, path in earlier.items() if name not in subjects]
    is_compatible = not any(result.incompatibilities for result in results)

    def print_text() -> None:
        for result in results:
            for line in _compatibility_lines(result, earlier, same.get(result.subject, {})):
                output.print_line(line)
        for path in only_old:
            output.print_line(f"! {path} has no new file, and was not compared")

    rows = [
        result._asdict()
        | {"path": printable(str(result.path)), "same_types": same.get(result.subject, {})}
        for result in results
    ]
    more = {} if against is None else {"only_old": only_old}
    display(output_format, print_text, is_compatible=is_compatible, files=rows, **more)
    if not is_compatible:
        raise typer.Exit(1)


def _deletion_question(subject: str, version: int | None, permanent: bool, **_: object) -> str:
    versions = f"version {version}" if version else "all versions"
    return f"{'permanently ' * permanent}delete {versions} of subject {subject}"


@app.command()
@traits(deletes=True, question=_deletion_question)
def delete(
    subject: str = argument("SUBJECT", "Subject, such as orders-value."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    version: int | None = option("--version N", "Delete this version, not all of them.", min=1),
    permanent: bool = flag("--permanent", "Also remove the ids, which readers of records need."),
    if_exists: IfExists = False,
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Delete a subject, or one of its versions.

    Without --permanent, the deletion is soft: records with these schemas can still be read.

    \b
    kcluster schema delete orders-value --version 2
    kcluster schema delete orders-value --permanent
    """
    _refuse_empty_subject(subject)
    name = f"subject {subject}" if version is None else f"version {version} of {subject}"
    versions: list[int] = []
    with connection_options.required_registry(cluster, bootstrap, registry) as client:
        permanence_of_steps = [False, True] if permanent else [False]
        for is_permanent in permanence_of_steps:
            try:
                versions = client.delete(subject, version, permanent=is_permanent)
                outcome = "permanently deleted" if is_permanent else "soft-deleted"
                output.success(f"{name} {outcome}")
            except RegistryRefused as refusal:
                if refusal.code not in MISSING:
                    raise
                if is_permanent != permanent:
                    continue  # The subject or version may be soft-deleted already.
                if if_exists:
                    output.note(f"there is no {name}")
                    break
                if refusal.code in SOFT_DELETED:
                    what = f"{name} is soft-deleted already"
                    why = "--permanent also removes ids"
                    raise NotFound(what, why, "kcluster schema ls") from None
                # The error of `find_version` names what exists.
                find_version(client, subject, version)
                raise
    display(output_format, None, subject=subject, versions=versions, is_permanent=permanent)


@app.command()
@traits(changes_only_with=("level", "reset"))
def config(
    subject: str | None = argument("[SUBJECT]", "Subject; without it, the registry.", default=None),
    cluster: ClusterName = DEFAULT_CLUSTER,
    level: str | None = option("--level LEVEL", f"Set the level: {', '.join(LEVELS)}."),
    reset: bool = flag("--reset", "Remove the settings, so that the registry's or defaults apply."),
    output_format: OutputFormat = Format.TABLE,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Show the compatibility level, or change it.

    The level of the registry applies to each subject that has no level of its own.

    \b
    kcluster schema config
    kcluster schema config orders-value --level FULL
    """
    _refuse_empty_subject(subject)
    level = None if level is None else _parse_level(level, LEVELS)
    if level and reset:
        why = "one sets the level, and the other removes it"
        raise InvalidInput("--level cannot be used with --reset", why)
    with connection_options.required_registry(cluster, bootstrap, registry) as client:
        if subject and level and subject not in client.subjects():
            output.note(f"there is no subject {subject} yet; its versions will have this level")
        elif subject and not level and not client.has_own_compatibility(subject):
            find_version(client, subject)  # A mistyped subject would show the registry's level.
        if level or reset:
            client.set_compatibility(subject, level)
            output.success(f"level of {subject or 'the registry'} {'set' if level else 'reset'}")
        source = "subject" if subject and client.has_own_compatibility(subject) else "registry"
        level = client.compatibility_level(subject)
    row = {"subject": subject, "compatibility": level, "source": source}
    display(output_format, Table(["SUBJECT", "COMPATIBILITY", "SOURCE"], [row]), **row)


def _refuse_empty_subject(subject: str | None) -> None:
    """Raise UsageError for an empty subject, so that an unset variable in a script does not turn a
    request into one for the whole registry."""
    if subject is not None and not subject.strip():
        why = "a subject has a name, such as orders-value"
        raise InvalidInput("the subject is empty", why, "kcluster schema ls")


def _parse_level(text: str, levels: Sequence[str]) -> str:
    if (level := text.upper().replace("-", "_")) not in levels:
        why = f"it has to be one of {', '.join(levels)}"
        raise InvalidInput(f"--level {text!r} cannot be used", why, "--level BACKWARD")
    return level


def _compatibility_lines(
    result: FileCheckResult, earlier: dict[str, Path], same_types: dict[str, list[str]]
) -> Iterator[str]:
    other = earlier.get(result.subject, result.subject)
    if result.incompatibilities:
        verdict = "was not compared" if result.is_first else "is not compatible"
        yield f"✗ {result.path} {verdict} with {other}"
        yield from (f"  {why}" for why in result.incompatibilities)
    elif result.is_first and earlier:
        yield f"! {result.path} has no old file, and was not compared"
    elif result.is_first:
        yield f"✓ {result.path} is new, and would be the first version of {other}"
    elif result.version is not None:
        yield f"✓ {result.path} is version {result.version} of {other}"
    else:
        yield f"✓ {result.path} is compatible with {other}"
    for subject, names in same_types.items():
        hint = f"--subject {shell_quote(subject)} compares the file with it"
        yield f"  The subject {subject} also has {', '.join(names)}; {hint}."


def _ensure_one_file(paths: list[Path], subject: str | None) -> None:
    if subject is not None and (not subject or len(paths) > 1 or paths[0].is_dir()):
        why = "it needs a name, and exactly one file"
        raise InvalidInput("--subject cannot be used here", why)


def _schema_fields(entry: SchemaEntry) -> dict[str, Any]:
    return {
        "subject": entry.subject,
        "version": entry.version,
        "id": entry.id,
        "type": entry.type,
        "references": entry.references or (),
    }
