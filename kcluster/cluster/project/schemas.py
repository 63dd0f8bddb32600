"""Parses and registers the schemas of a project. Only a project with schemas imports this."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from kcluster.cluster.project.file import Project
from kcluster.cluster.project.tables import SchemaTable
from kcluster.errors import InvalidInput, NotFound, UsageError
from kcluster.registry.client import RegistryClient, SchemaEntry, SchemaReference
from kcluster.registry.formats.schema import InvalidSchema, Schema, SchemaType, parse
from kcluster.registry.schema_files import SchemaFiles


def parse_schemas(project: Project) -> dict[str, Schema | None]:
    """Return the schema of each subject, without a registry.

    The schema is None if it refers to a schema that only the registry has. Raises UsageError for a
    schema that is not valid."""
    if project.parsed_schemas is not None:
        return project.parsed_schemas
    known: dict[str, Schema | None] = {}
    for index, table in project.schemas.items():
        with project.errors_with_location("schemas", index):
            try:
                if table.path:
                    known |= _schema_files(project, table, None).schemas()
                elif table.references and None in known.values():
                    known[table.subject] = None
                else:
                    kind = _schema_type(table) or SchemaType.AVRO
                    references = _resolve_references(table, known)
                    known[table.subject] = parse(kind, table.text, references)
            except NotFound:
                known[table.subject or table.path] = None
            except InvalidSchema as error:
                raise InvalidInput("the schema is not valid", str(error)) from None
    project.parsed_schemas = known
    return known


def require_first_schemas_complete(project: Project) -> None:
    """Raise UsageError if the files of the project's first table refer to a schema that none of
    them defines. An empty registry would refuse them."""
    index, table = next(iter(project.schemas.items()))
    if table.path:
        with project.errors_with_location("schemas", index):
            try:
                _schema_files(project, table, None)
            except NotFound as error:
                raise UsageError(error.what) from None  # The registry's refusal has this exit code.


def unregistered_subjects(project: Project, registry: RegistryClient) -> list[str]:
    """Return the subjects that `register` would give a new version."""
    versions: dict[str, int | None] = {}
    new = []
    for table in project.schemas.values():
        current: dict[str, int | None] = {table.subject or table.path: None}
        with suppress(UsageError):  # The table may refer to an earlier schema that is missing too.
            if table.path:
                files = _schema_files(project, table, registry)
                current = {
                    checked.subject: checked.version for checked in files.check_compatibility()
                }
            elif stored := registry.look_up(table.subject, _registry_entry(table, versions)):
                current = {table.subject: stored.version}
        versions |= current
        new += [subject for subject, version in current.items() if version is None]
    return new


def register(project: Project, registry: RegistryClient, warn: Callable[[str], None]) -> None:
    """Register the schemas that the registry lacks.

    `warn` gets a sentence about each file that is left out."""
    versions: dict[str, int | None] = {}
    for index, table in project.schemas.items():
        with project.errors_with_location("schemas", index):
            if table.path:
                files = _schema_files(project, table, registry)
                for text in files.notes:
                    warn(text)
                versions |= {result.subject: result.version for result in files.register()}
            else:
                subject = table.subject
                entry = _registry_entry(table, versions)
                stored = registry.look_up(subject, entry) or registry.register(subject, entry)
                versions[subject] = stored.version


def _schema_files(
    project: Project, table: SchemaTable, registry: RegistryClient | None
) -> SchemaFiles:
    path = project.resolve_path(table.path)
    return SchemaFiles(registry, [path], table.subject or None, _schema_type(table))


def _schema_type(table: SchemaTable) -> SchemaType | None:
    return SchemaType[table.type.upper()] if table.type else None


def _resolve_references[T](table: SchemaTable, earlier: Mapping[str, T | None]) -> dict[str, T]:
    """Return what `earlier` has for each reference.

    A reference means the last version of its subject that the file declares before the
    reference."""
    resolved = {}
    for name, subject in table.references.items():
        if (value := earlier.get(subject)) is None:
            raise InvalidInput(f"no schema before this one has the subject {subject}")
        resolved[name] = value
    return resolved


def _registry_entry(table: SchemaTable, versions: Mapping[str, int | None]) -> SchemaEntry:
    references = tuple(
        SchemaReference(name, table.references[name], version)
        for name, version in _resolve_references(table, versions).items()
    )
    return SchemaEntry(table.text, _schema_type(table) or SchemaType.AVRO, references or None)
