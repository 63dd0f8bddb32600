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
from kcluster.registry.errors import Code, RegistryError
from kcluster.registry.formats.schema import InvalidSchema, SchemaType
from kcluster.registry.records import Entry, Version
from kcluster.registry.request import RULES, Request, unsupported
from kcluster.registry.subjects import LATEST, Subjects


class Needs(enum.Enum):
    """The access to the topic `_schemas` that a route needs: none, data that is already known,
    current data, or a write."""

    NOTHING = enum.auto()
    KNOWN = enum.auto()
    """The route reads what never changes, so it is served from memory while brokers are down."""
    CURRENT = enum.auto()
    WRITE = enum.auto()


@dataclass(frozen=True, slots=True)
class Decision:
    """The records that a request writes, and the response that is sent after they have been
    written."""

    entries: Sequence[Entry]
    response: object


Handler = Callable[[Subjects, Request], object]
"""A handler returns the response as bytes or as a value for JSON. The handler of a write returns a
RouteResult."""


@dataclass(frozen=True, slots=True)
class Route:
    method: str
    pattern: list[str]
    needs: Needs
    handler: Handler

    def decide(self, subjects: Subjects, request: Request) -> Decision:
        try:
            result = self.handler(subjects, request)
        except InvalidSchema as error:
            raise RegistryError(Code.INVALID_SCHEMA, f"Invalid schema: {error}") from None
        except UsageError as error:
            message = f"The registry cannot read it: {error.what}. Try: {error.hint}"
            raise RegistryError(Code.INVALID_SCHEMA, message) from None
        return result if isinstance(result, Decision) else Decision((), result)


_ROUTES: Final[list[Route]] = []

_UNSUPPORTED: Final = {
    "exporters": "exporters, which copy schemas to another registry",
    "dek-registry": RULES,
}


def route_of(method: str, request: Request) -> Route:
    """Find the route, and set `request.named`. Raises RegistryError if there is none."""
    segments, methods = request.segments or [""], []
    if segments[0] in _UNSUPPORTED:
        raise unsupported(_UNSUPPORTED[segments[0]])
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


def _route(method: str, needs: Needs, *patterns: str) -> Callable[[Handler], Handler]:
    def add(handler: Handler) -> Handler:
        _ROUTES.extend(Route(method, path[1:].split("/"), needs, handler) for path in patterns)
        return handler

    return add


_route("GET", Needs.NOTHING, "/")(lambda *_: {})
_route("GET", Needs.NOTHING, "/contexts")(lambda *_: ["."])
_route("GET", Needs.NOTHING, "/schemas/types")(lambda *_: list(SchemaType))


# --- the fields of responses ------------------------------------------------------------------


def _text(subjects: Subjects, request: Request, version: Version) -> str:
    if request.query.get("format") == "serialized" and version.type == SchemaType.PROTOBUF:
        return subjects.parsed.text(version, lambda schema: schema.serialized())
    if request.query.get("format") == "resolved" and version.type == SchemaType.AVRO:
        return subjects.parsed.text(version, lambda schema: schema.resolved())
    return version.schema


def _schema_fields(subjects: Subjects, request: Request, version: Version) -> dict[str, Any]:
    is_new = request.takes_new_fields
    fields = {
        "guid": is_new and version.global_id(),
        "schemaType": (is_new or version.type != SchemaType.AVRO) and version.type,
        "references": version.references,
        "metadata": version.metadata,
        "ruleSet": version.rule_set,
    }
    present = {name: value for name, value in fields.items() if value}
    return present | {"schema": _text(subjects, request, version)}


def _version_fields(subjects: Subjects, request: Request, version: Version) -> dict[str, Any]:
    fields = {"subject": version.subject, "version": version.version, "id": version.id}
    deleted = {"deleted": bool(version.deleted)} if request.takes_new_fields else {}
    return fields | _schema_fields(subjects, request, version) | deleted


# --- schemas ----------------------------------------------------------------------------------


def _with_id(subjects: Subjects, request: Request) -> Version:
    schema_id = request.id
    if schema_id is not None and (version := subjects.with_id(schema_id)):
        return version
    raise RegistryError(Code.NO_SCHEMA, f"Schema {request.named['id']} not found")


@_route("GET", Needs.KNOWN, "/schemas/ids/{id}")
def _schema_by_id(subjects: Subjects, request: Request) -> object:
    highest = {"maxId": subjects.highest_id} if request.flag("fetchMaxId") else {}
    return _schema_fields(subjects, request, _with_id(subjects, request)) | highest


@_route("GET", Needs.KNOWN, "/schemas/ids/{id}/schema")
def _text_by_id(subjects: Subjects, request: Request) -> object:
    return _text(subjects, request, _with_id(subjects, request)).encode()


@_route("GET", Needs.KNOWN, "/schemas/guids/{guid}")
def _schema_by_guid(subjects: Subjects, request: Request) -> object:
    if versions := subjects.with_guid(request.named["guid"].lower()):
        return _schema_fields(subjects, request, versions[0])
    raise RegistryError(Code.NO_SCHEMA, f"Schema {request.named['guid']} not found")


@_route("GET", Needs.CURRENT, "/schemas/ids/{id}/versions")
def _versions_of_id(subjects: Subjects, request: Request) -> object:
    users = subjects.users_of(_with_id(subjects, request).id, deleted=request.flag("deleted"))
    return request.page([{"subject": v.subject, "version": v.version} for v in users])


@_route("GET", Needs.CURRENT, "/schemas/ids/{id}/subjects")
def _subjects_of_id(subjects: Subjects, request: Request) -> object:
    users = subjects.users_of(_with_id(subjects, request).id, deleted=request.flag("deleted"))
    return request.page(sorted({v.subject for v in users}))


@_route("GET", Needs.CURRENT, "/schemas")
def _schemas(subjects: Subjects, request: Request) -> object:
    deleted, prefix = request.flag("deleted"), request.prefix
    first = -1 if request.flag("latestOnly") else 0
    versions = [
        v
        for name in subjects.names(deleted=deleted)
        if name.startswith(prefix)
        for v in subjects.versions(name, deleted=deleted)[first:]
    ]
    return [_version_fields(subjects, request, v) for v in request.page(versions)]


# --- subjects ---------------------------------------------------------------------------------


def _candidate(subjects: Subjects, request: Request) -> changes.Candidate:
    return changes.candidate(subjects, request.schema(), normalize=request.flag("normalize"))


def _version(subjects: Subjects, request: Request) -> Version:
    return subjects.version(request.subject, request.version, deleted=request.flag("deleted"))


@_route("GET", Needs.CURRENT, "/subjects")
def _subjects(subjects: Subjects, request: Request) -> object:
    only_deleted, prefix = request.flag("deletedOnly"), request.prefix
    names = subjects.names(deleted=only_deleted or request.flag("deleted"))
    if only_deleted:
        names = [name for name in names if not subjects.versions(name)]
    return request.page([name for name in names if name.startswith(prefix)])


@_route("GET", Needs.CURRENT, "/subjects/{subject}/versions")
def _versions(subjects: Subjects, request: Request) -> object:
    only_deleted = request.flag("deletedOnly")
    versions = subjects.existing(request.subject, deleted=only_deleted or request.flag("deleted"))
    return request.page([v.version for v in versions if v.deleted or not only_deleted])


@_route("GET", Needs.KNOWN, "/subjects/{subject}/versions/{version}")
def _one_version(subjects: Subjects, request: Request) -> object:
    return _version_fields(subjects, request, _version(subjects, request))


@_route("GET", Needs.KNOWN, "/subjects/{subject}/versions/{version}/schema")
def _text_of_version(subjects: Subjects, request: Request) -> object:
    return _text(subjects, request, _version(subjects, request)).encode()


@_route("GET", Needs.CURRENT, "/subjects/{subject}/versions/{version}/referencedby")
def _referrers(subjects: Subjects, request: Request) -> object:
    version = subjects.version(request.subject, request.version, deleted=request.version != LATEST)
    return request.page(sorted({v.id for v in subjects.referrers(version)}))


@_route("POST", Needs.CURRENT, "/subjects/{subject}")
def _look_up(subjects: Subjects, request: Request) -> object:
    versions = subjects.existing(request.subject, deleted=request.flag("deleted"))
    version = changes.find_verbatim(request.schema(), versions)
    version = version or changes.find(subjects, new := _candidate(subjects, request), versions)
    if version is None:
        new.ensure_flawless()
        raise RegistryError(Code.NO_SCHEMA, "Schema not found")
    return _version_fields(subjects, request, version)


@_route("POST", Needs.WRITE, "/subjects/{subject}/versions")
def _register(subjects: Subjects, request: Request) -> object:
    normalize = request.flag("normalize")
    entries, version = changes.register(subjects, request.schema(), normalize=normalize)
    if not request.takes_new_fields:
        return Decision(entries, {"id": version.id})
    return Decision(entries, _version_fields(subjects, request, version))


@_route("DELETE", Needs.WRITE, "/subjects/{subject}")
def _delete_subject(subjects: Subjects, request: Request) -> object:
    permanent = request.flag("permanent")
    return Decision(*changes.delete_subject(subjects, request.subject, permanent=permanent))


@_route("DELETE", Needs.WRITE, "/subjects/{subject}/versions/{version}")
def _delete_version(subjects: Subjects, request: Request) -> object:
    subject, number, permanent = request.subject, request.version, request.flag("permanent")
    return Decision(*changes.delete_version(subjects, subject, number, permanent=permanent))


@_route(
    "POST",
    Needs.CURRENT,
    "/compatibility/subjects/{subject}/versions",
    "/compatibility/subjects/{subject}/versions/{version}",
)
def _compatibility(subjects: Subjects, request: Request) -> object:
    earlier = subjects.versions(request.subject)
    if "version" in request.named:
        number = request.version
        earlier = earlier[-1:] if number == LATEST else [e for e in earlier if e.version == number]
        if not earlier and number != LATEST:
            raise RegistryError(Code.NO_VERSION, f"Version {number} not found.")
    try:
        reasons = changes.incompatibilities(subjects, _candidate(subjects, request), earlier)
    except InvalidSchema as error:
        if not request.flag("verbose"):
            raise
        reasons = [f"Invalid schema: {error}"]
    messages = {"messages": reasons} if request.flag("verbose") else {}
    return {"is_compatible": not reasons} | messages


# --- levels and modes -------------------------------------------------------------------------

_CONFIG: Final = ("/config", "/config/{subject}")
_MODE: Final = ("/mode", "/mode/{subject}")


@_route("GET", Needs.CURRENT, *_CONFIG)
def _config(subjects: Subjects, request: Request) -> object:
    scope = request.scope
    if scope is None or scope in subjects.configs or request.flag("defaultToGlobal"):
        return subjects.config(scope)
    message = f"Subject '{scope}' does not have subject-level compatibility configured"
    raise RegistryError(Code.NO_LEVEL, message)


@_route("PUT", Needs.WRITE, *_CONFIG)
def _set_config(subjects: Subjects, request: Request) -> object:
    wanted = request.config()
    fields = {"compatibility": wanted.compatibility_level, "normalize": wanted.normalize}
    present = {name: value for name, value in fields.items() if value is not None}
    return Decision(changes.set_config(subjects, wanted), present)


@_route("DELETE", Needs.WRITE, *_CONFIG)
def _delete_config(subjects: Subjects, request: Request) -> object:
    return Decision(changes.delete_config(subjects, request.scope), subjects.config(request.scope))


@_route("GET", Needs.CURRENT, *_MODE)
def _mode(subjects: Subjects, request: Request) -> object:
    scope = request.scope
    if scope is None or scope in subjects.modes or request.flag("defaultToGlobal"):
        return {"mode": subjects.mode(scope)}
    message = f"Subject '{scope}' does not have subject-level mode configured"
    raise RegistryError(Code.NO_MODE, message)


@_route("PUT", Needs.WRITE, *_MODE)
def _set_mode(subjects: Subjects, request: Request) -> object:
    mode, force = request.mode(), request.flag("force")
    return Decision(changes.set_mode(subjects, request.scope, mode, force=force), {"mode": mode})


@_route("DELETE", Needs.WRITE, *_MODE)
def _delete_mode(subjects: Subjects, request: Request) -> object:
    scope = request.scope
    return Decision(changes.delete_mode(subjects, scope), {"mode": subjects.mode(scope)})
