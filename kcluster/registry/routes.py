"""The routes of the REST interface. Each is a function of the state and the request, without I/O.

Source: `rest/resources` of Confluent's registry.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

from kcluster.errors import UsageError
from kcluster.registry import changes
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.formats.schema import InvalidSchema, SchemaType
from kcluster.registry.records import RawRecord, SchemaVersion
from kcluster.registry.request import METADATA, RULES, RestRequest, unsupported_error
from kcluster.registry.subjects import LATEST, Subjects


class SchemasTopicAccess(enum.Enum):
    """The access to the topic `_schemas` that a route needs: none, data that is already known,
    current data, or a write."""

    NOTHING = enum.auto()
    KNOWN = enum.auto()
    """The route reads what never changes, so it is served from memory while brokers are down."""
    CURRENT = enum.auto()
    WRITE = enum.auto()


@dataclass(frozen=True, slots=True)
class RouteResult:
    """The records that a request writes, and the response that is sent after they have been
    written."""

    entries: Sequence[RawRecord]
    response: object


Handler = Callable[[Subjects, RestRequest], object]
"""A handler returns the response as bytes or as a value for JSON. The handler of a write returns a
RouteResult."""


@dataclass(frozen=True, slots=True)
class RestRoute:
    method: str
    pattern: list[str]
    needs: SchemasTopicAccess
    handler: Handler

    def run_handler(self, subjects: Subjects, request: RestRequest) -> RouteResult:
        try:
            result = self.handler(subjects, request)
        except InvalidSchema as error:
            message = f"Invalid schema: {error}"
            raise RegistryError(RegistryErrorCode.INVALID_SCHEMA, message) from None
        except UsageError as error:
            message = f"The registry cannot read it: {error.what}. Try: {error.hint}"
            raise RegistryError(RegistryErrorCode.INVALID_SCHEMA, message) from None
        return result if isinstance(result, RouteResult) else RouteResult((), result)


_ROUTES: Final[list[RestRoute]] = []

_UNSUPPORTED: Final = {
    "exporters": "exporters, which copy schemas to another registry",
    "dek-registry": RULES,
}


def find_route(method: str, request: RestRequest) -> RestRoute:
    """Find the route, and set `request.named`. Raises RegistryError if there is none."""
    segments = request.segments or [""]
    methods = []
    if segments[0] in _UNSUPPORTED:
        raise unsupported_error(_UNSUPPORTED[segments[0]])
    for route in _ROUTES:
        if len(route.pattern) != len(segments):
            continue
        pairs = list(zip(route.pattern, segments, strict=True))
        if all(part == segment or part.startswith("{") for part, segment in pairs):
            if route.method == method:
                request.named = {part[1:-1]: text for part, text in pairs if part.startswith("{")}
                return route
            methods.append(route.method)
    if methods:
        message = f"This path takes {', '.join(methods)}, and not {method}."
        raise RegistryError(HTTPStatus.METHOD_NOT_ALLOWED, message)
    # Serializers ask for /associations first. After a 404, they derive the subject from the topic.
    raise RegistryError(HTTPStatus.NOT_FOUND, "HTTP 404 Not Found")


def _add_route(
    method: str, access: SchemasTopicAccess, *patterns: str
) -> Callable[[Handler], Handler]:
    def register_handler(handler: Handler) -> Handler:
        _ROUTES.extend(RestRoute(method, path[1:].split("/"), access, handler) for path in patterns)
        return handler

    return register_handler


_add_route("GET", SchemasTopicAccess.NOTHING, "/")(lambda *_: {})
_add_route("GET", SchemasTopicAccess.NOTHING, "/contexts")(lambda *_: ["."])
_add_route("GET", SchemasTopicAccess.NOTHING, "/schemas/types")(lambda *_: list(SchemaType))


# --- the fields of responses ------------------------------------------------------------------


def _schema_text(subjects: Subjects, request: RestRequest, version: SchemaVersion) -> str:
    if request.query.get("format") == "serialized" and version.type == SchemaType.PROTOBUF:
        return subjects.parsed.format_schema(
            version, lambda schema: schema.serialized_format_text()
        )
    if request.query.get("format") == "resolved" and version.type == SchemaType.AVRO:
        return subjects.parsed.format_schema(version, lambda schema: schema.resolved_text())
    return version.schema


def _schema_response_fields(
    subjects: Subjects, request: RestRequest, version: SchemaVersion
) -> dict[str, Any]:
    is_new = request.takes_new_fields
    fields = {
        "guid": is_new and version.get_or_compute_guid(),
        "schemaType": (is_new or version.type != SchemaType.AVRO) and version.type,
        "references": version.references,
        "metadata": version.metadata,
        "ruleSet": version.rule_set,
    }
    present = {name: value for name, value in fields.items() if value}
    return present | {"schema": _schema_text(subjects, request, version)}


def _version_response_fields(
    subjects: Subjects, request: RestRequest, version: SchemaVersion
) -> dict[str, Any]:
    fields = {"subject": version.subject, "version": version.version, "id": version.id}
    deleted = {"deleted": bool(version.deleted)} if request.takes_new_fields else {}
    return fields | _schema_response_fields(subjects, request, version) | deleted


# --- schemas ----------------------------------------------------------------------------------


def _find_version_by_id(subjects: Subjects, request: RestRequest) -> SchemaVersion:
    schema_id = request.schema_id
    version = None if schema_id is None else subjects.version_with_id(schema_id)
    if version:
        return version
    raise RegistryError(RegistryErrorCode.NO_SCHEMA, f"Schema {request.named['id']} not found")


@_add_route("GET", SchemasTopicAccess.KNOWN, "/schemas/ids/{id}")
def _get_schema_by_id(subjects: Subjects, request: RestRequest) -> object:
    highest = {"maxId": subjects.highest_id} if request.has_flag("fetchMaxId") else {}
    return (
        _schema_response_fields(subjects, request, _find_version_by_id(subjects, request)) | highest
    )


@_add_route("GET", SchemasTopicAccess.KNOWN, "/schemas/ids/{id}/schema")
def _get_schema_text_by_id(subjects: Subjects, request: RestRequest) -> object:
    return _schema_text(subjects, request, _find_version_by_id(subjects, request)).encode()


@_add_route("GET", SchemasTopicAccess.KNOWN, "/schemas/guids/{guid}")
def _get_schema_by_guid(subjects: Subjects, request: RestRequest) -> object:
    if versions := subjects.versions_with_guid(request.named["guid"].lower()):
        return _schema_response_fields(subjects, request, versions[0])
    raise RegistryError(RegistryErrorCode.NO_SCHEMA, f"Schema {request.named['guid']} not found")


@_add_route("GET", SchemasTopicAccess.CURRENT, "/schemas/ids/{id}/versions")
def _list_versions_of_id(subjects: Subjects, request: RestRequest) -> object:
    schema_id = _find_version_by_id(subjects, request).id
    users = subjects.versions_using_id(schema_id, deleted=request.has_flag("deleted"))
    return request.paginate([{"subject": v.subject, "version": v.version} for v in users])


@_add_route("GET", SchemasTopicAccess.CURRENT, "/schemas/ids/{id}/subjects")
def _list_subjects_of_id(subjects: Subjects, request: RestRequest) -> object:
    schema_id = _find_version_by_id(subjects, request).id
    users = subjects.versions_using_id(schema_id, deleted=request.has_flag("deleted"))
    return request.paginate(sorted({v.subject for v in users}))


@_add_route("GET", SchemasTopicAccess.CURRENT, "/schemas")
def _list_schemas(subjects: Subjects, request: RestRequest) -> object:
    deleted = request.has_flag("deleted")
    prefix = request.subject_prefix
    first = -1 if request.has_flag("latestOnly") else 0
    names = [name for name in subjects.names(deleted=deleted) if name.startswith(prefix)]
    versions = [v for name in names for v in subjects.versions(name, deleted=deleted)[first:]]
    return [_version_response_fields(subjects, request, v) for v in request.paginate(versions)]


# --- subjects ---------------------------------------------------------------------------------


def _parse_request_schema(subjects: Subjects, request: RestRequest) -> changes.CandidateSchema:
    normalize = request.has_flag("normalize")
    return changes.parse_candidate(subjects, request.schema_from_body(), normalize=normalize)


def _find_requested_version(subjects: Subjects, request: RestRequest) -> SchemaVersion:
    return subjects.version(request.subject, request.version, deleted=request.has_flag("deleted"))


@_add_route("GET", SchemasTopicAccess.CURRENT, "/subjects")
def _list_subjects(subjects: Subjects, request: RestRequest) -> object:
    only_deleted = request.has_flag("deletedOnly")
    prefix = request.subject_prefix
    names = subjects.names(deleted=only_deleted or request.has_flag("deleted"))
    if only_deleted:
        names = [name for name in names if not subjects.versions(name)]
    return request.paginate([name for name in names if name.startswith(prefix)])


@_add_route("GET", SchemasTopicAccess.CURRENT, "/subjects/{subject}/versions")
def _list_versions(subjects: Subjects, request: RestRequest) -> object:
    only_deleted = request.has_flag("deletedOnly")
    deleted = only_deleted or request.has_flag("deleted")
    versions = subjects.require_versions(request.subject, deleted=deleted)
    return request.paginate([v.version for v in versions if v.deleted or not only_deleted])


@_add_route("GET", SchemasTopicAccess.KNOWN, "/subjects/{subject}/versions/{version}")
def _get_version(subjects: Subjects, request: RestRequest) -> object:
    return _version_response_fields(subjects, request, _find_requested_version(subjects, request))


@_add_route("GET", SchemasTopicAccess.KNOWN, "/subjects/{subject}/versions/{version}/schema")
def _get_version_text(subjects: Subjects, request: RestRequest) -> object:
    return _schema_text(subjects, request, _find_requested_version(subjects, request)).encode()


@_add_route(
    "GET", SchemasTopicAccess.CURRENT, "/subjects/{subject}/versions/{version}/referencedby"
)
def _list_referrers(subjects: Subjects, request: RestRequest) -> object:
    version = subjects.version(request.subject, request.version, deleted=request.version != LATEST)
    return request.paginate(sorted({v.id for v in subjects.referrers(version)}))


@_add_route("POST", SchemasTopicAccess.CURRENT, "/subjects/{subject}")
def _look_up_schema(subjects: Subjects, request: RestRequest) -> object:
    versions = subjects.require_versions(request.subject, deleted=request.has_flag("deleted"))
    version = changes.find_verbatim(request.schema_from_body(), versions)
    if version is None:
        new = _parse_request_schema(subjects, request)
        if (version := changes.find_matching_version(subjects, new, versions)) is None:
            new.ensure_strictly_valid()
            raise RegistryError(RegistryErrorCode.NO_SCHEMA, "Schema not found")
    return _version_response_fields(subjects, request, version)


@_add_route("POST", SchemasTopicAccess.WRITE, "/subjects/{subject}/versions")
def _register_schema(subjects: Subjects, request: RestRequest) -> object:
    normalize = request.has_flag("normalize")
    entries, version = changes.register_schema(
        subjects, request.schema_from_body(), normalize=normalize
    )
    if not request.takes_new_fields:
        return RouteResult(entries, {"id": version.id})
    return RouteResult(entries, _version_response_fields(subjects, request, version))


@_add_route("DELETE", SchemasTopicAccess.WRITE, "/subjects/{subject}")
def _delete_subject(subjects: Subjects, request: RestRequest) -> object:
    permanent = request.has_flag("permanent")
    return RouteResult(*changes.delete_subject(subjects, request.subject, permanent=permanent))


@_add_route("DELETE", SchemasTopicAccess.WRITE, "/subjects/{subject}/versions/{version}")
def _delete_version(subjects: Subjects, request: RestRequest) -> object:
    subject = request.subject
    number = request.version
    permanent = request.has_flag("permanent")
    return RouteResult(*changes.delete_version(subjects, subject, number, permanent=permanent))


@_add_route(
    "POST",
    SchemasTopicAccess.CURRENT,
    "/compatibility/subjects/{subject}/versions",
    "/compatibility/subjects/{subject}/versions/{version}",
)
def _check_compatibility(subjects: Subjects, request: RestRequest) -> object:
    earlier = subjects.versions(request.subject)
    if "version" in request.named:
        number = request.version
        earlier = earlier[-1:] if number == LATEST else [e for e in earlier if e.version == number]
        if not earlier and number != LATEST:
            raise RegistryError(RegistryErrorCode.NO_VERSION, f"Version {number} not found.")
    try:
        new = _parse_request_schema(subjects, request)
        reasons = changes.incompatibilities(subjects, new, earlier)
    except InvalidSchema as error:
        if not request.has_flag("verbose"):
            raise
        reasons = [f"Invalid schema: {error}"]
    messages = {"messages": reasons} if request.has_flag("verbose") else {}
    return {"is_compatible": not reasons} | messages


@_add_route("GET", SchemasTopicAccess.NOTHING, "/subjects/{subject}/metadata")
@_add_route("POST", SchemasTopicAccess.NOTHING, "/subjects/{subject}/versions/{version}/tags")
def _refuse_metadata(subjects: Subjects, request: RestRequest) -> object:
    raise unsupported_error(METADATA)


# --- levels and modes -------------------------------------------------------------------------

_CONFIG: Final = ("/config", "/config/{subject}")
_MODE: Final = ("/mode", "/mode/{subject}")


@_add_route("GET", SchemasTopicAccess.CURRENT, *_CONFIG)
def _get_config(subjects: Subjects, request: RestRequest) -> object:
    scope = request.optional_subject
    if scope is None or scope in subjects.configs or request.has_flag("defaultToGlobal"):
        return subjects.config(scope)
    message = f"Subject '{scope}' does not have subject-level compatibility configured"
    raise RegistryError(RegistryErrorCode.NO_LEVEL, message)


@_add_route("PUT", SchemasTopicAccess.WRITE, *_CONFIG)
def _set_config(subjects: Subjects, request: RestRequest) -> object:
    current_level = subjects.config(request.optional_subject).compatibility_level
    config = request.config_from_body(current_level)
    fields = {"compatibility": config.compatibility_level, "normalize": config.normalize}
    present = {name: value for name, value in fields.items() if value is not None}
    return RouteResult(changes.set_config(subjects, config), present)


@_add_route("DELETE", SchemasTopicAccess.WRITE, *_CONFIG)
def _delete_config(subjects: Subjects, request: RestRequest) -> object:
    scope = request.optional_subject
    return RouteResult(changes.delete_config(subjects, scope), subjects.config(scope))


@_add_route("GET", SchemasTopicAccess.CURRENT, *_MODE)
def _get_mode(subjects: Subjects, request: RestRequest) -> object:
    scope = request.optional_subject
    if scope is None or scope in subjects.modes or request.has_flag("defaultToGlobal"):
        return {"mode": subjects.mode(scope)}
    message = f"Subject '{scope}' does not have subject-level mode configured"
    raise RegistryError(RegistryErrorCode.NO_MODE, message)


@_add_route("PUT", SchemasTopicAccess.WRITE, *_MODE)
def _set_mode(subjects: Subjects, request: RestRequest) -> object:
    mode = request.mode_from_body()
    force = request.has_flag("force")
    entries = changes.set_mode(subjects, request.optional_subject, mode, force=force)
    return RouteResult(entries, {"mode": mode})


@_add_route("DELETE", SchemasTopicAccess.WRITE, *_MODE)
def _delete_mode(subjects: Subjects, request: RestRequest) -> object:
    scope = request.optional_subject
    return RouteResult(changes.delete_mode(subjects, scope), {"mode": subjects.mode(scope)})
