"""Reads the parts of a REST request: path, parameters and body.

Reading any part can raise RegistryError.

Clients differ in what they send. Unknown parameters and fields are ignored, except for some
settings (`config_settings.py`). Null stands for a missing field, `True` is `true`, and a path may
end with a slash.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

import msgspec

from kcluster.registry.changes import NOT_GIVEN
from kcluster.registry.config_settings import why_unsupported
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.records import (
    NUMBER_MAX,
    Number,
    SchemaVersion,
    StoredReference,
    SubjectConfig,
)
from kcluster.registry.subjects import LATEST

SUBJECT_CHARACTERS_MAX: Final = 1000

CONTEXTS: Final = "contexts: all subjects share one set of ids"
METADATA: Final = "metadata of schemas, such as tags"
RULES: Final = "rules (ruleSet), such as those for migration and encryption"

_NOT_FOLLOWED: Final = (
    "aliases", "associationType", "deletedAsNegative", "findTags", "lifecycle", "recursive",
    "referenceFormat", "resourceType", "ruleType",
)  # fmt: skip
"""The parameters in `rest/resources` of Confluent's registry that have no effect here."""


def unsupported_error(what: str) -> RegistryError:
    return RegistryError(HTTPStatus.UNPROCESSABLE_ENTITY, f"This registry does not support {what}.")


class _SchemaBody(msgspec.Struct, rename="camel"):
    schema: str | None = None
    schema_type: str | None = None
    references: tuple[StoredReference, ...] | None = None
    id: Number | None = None
    version: Number | None = None
    metadata: dict[str, Any] | None = None
    rule_set: dict[str, Any] | None = None
    schema_tags_to_add: Any = None
    schema_tags_to_remove: Any = None


class _ConfigBody(msgspec.Struct, rename="camel"):
    compatibility: str | None = None
    compatibility_level: Any = None
    normalize: bool | None = None


class _ModeBody(msgspec.Struct):
    mode: str | None = None


@dataclass(slots=True)
class RestRequest:
    segments: list[str]
    """The parts of the path, with percent signs decoded."""
    query: dict[str, str]
    body: bytes
    takes_new_fields: bool
    """Whether the client ignores fields that it does not know. Old Java clients fail on them."""
    named: dict[str, str] = field(default_factory=dict)
    """The segments that stand for a subject, a version or an id in the pattern of the route."""
    settings: dict[str, object] = field(default_factory=dict)
    """All keys of the body of `PUT /config`, once `config_from_body` has read them."""

    @classmethod
    def parse(cls, target: str, body: bytes, *, takes_new_fields: bool) -> RestRequest:
        path, _, query = target.partition("?")
        try:
            segments = [unquote(part, errors="strict") for part in path.strip("/").split("/")]
        except UnicodeDecodeError:
            raise RegistryError(HTTPStatus.BAD_REQUEST, "The path is not UTF-8.") from None
        if segments[0] == "contexts" and len(segments) > 1:
            if segments[1] not in (".", ":.:"):
                raise unsupported_error(CONTEXTS)
            del segments[:2]
        return cls(segments, dict(parse_qsl(query)), body, takes_new_fields)

    def has_flag(self, name: str) -> bool:
        return self.query.get(name, "").lower() == "true"

    def ignored_parameters(self) -> list[str]:
        """Return the parameters that this request sets and that have an effect only in Confluent's
        registry. The result comes from a fixed set of strings."""
        names = [name for name in _NOT_FOLLOWED if self.query.get(name, "false").lower() != "false"]
        if self.has_flag("force") and self.segments[0] == "subjects":
            names.append("force")
        if (form := self.query.get("format", "").lower()) in ("ignore_extensions", "logical"):
            names.append(f"format={form}")
        return names

    def paginate[T](self, items: list[T]) -> list[T]:
        """Return the part of a list that the parameters `offset` and `limit` select. A limit below
        1 means no limit."""
        try:
            offset = int(self.query.get("offset", 0))
            limit = int(self.query.get("limit", -1))
        except ValueError:
            message = "The parameters offset and limit must be whole numbers."
            raise RegistryError(HTTPStatus.BAD_REQUEST, message) from None
        rest = items[max(offset, 0) :]
        return rest if limit < 1 else rest[:limit]

    @property
    def subject_prefix(self) -> str:
        """The parameter `subjectPrefix` without its context. `:*:` asks for the subjects of all
        contexts."""
        return _strip_default_context(self.query.get("subjectPrefix", "").removeprefix(":*:"))

    @property
    def subject(self) -> str:
        return _strip_default_context(self.named["subject"])

    @property
    def optional_subject(self) -> str | None:
        """The subject to which a config or mode request applies; None for the whole registry."""
        if "subject" in self.named and self.subject:
            return self._validated_subject()
        return None

    @property
    def version(self) -> int:
        text = self.named["version"].strip()
        if text.lower() in ("latest", "-1"):
            return LATEST
        if number := _parse_id_or_version(text):
            return number
        raise RegistryError(
            RegistryErrorCode.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. Allowed values are between"
            ' [1, 2^31-1] and the string "latest".',
        )

    @property
    def schema_id(self) -> int | None:
        _strip_default_context(self.query.get("subject", ""))
        return _parse_id_or_version(self.named["id"])

    def schema_from_body(self) -> SchemaVersion:
        """The schema in the body, as a version of the subject in the path."""
        body = self._decode_body(_SchemaBody)
        if any((body.rule_set or {}).values()):
            raise unsupported_error(RULES)
        changes_tags = body.schema_tags_to_add or body.schema_tags_to_remove
        if changes_tags or any((body.metadata or {}).values()):
            raise unsupported_error(METADATA)
        if not body.schema:
            message = "Empty schema: the field `schema` is missing."
            raise RegistryError(RegistryErrorCode.INVALID_SCHEMA, message)
        kind = (body.schema_type or "AVRO").upper()
        return SchemaVersion(
            subject=self._validated_subject(),
            version=body.version or NOT_GIVEN,
            id=body.id or NOT_GIVEN,
            schema_type=None if kind == "AVRO" else kind,
            references=tuple(
                StoredReference(ref.name, _strip_default_context(ref.subject), ref.version)
                for ref in body.references or ()
            ),
            schema=body.schema,
            deleted=False,
        )

    def config_from_body(self, current_level: str | None) -> SubjectConfig:
        """The settings in the body. `current_level` is the compatibility level that applies now."""
        body = self._decode_body(_ConfigBody)
        self.settings = self._decode_body(dict)
        for name, value in self.settings.items():
            if value and name in ("defaultRuleSet", "overrideRuleSet"):
                raise unsupported_error(f"{RULES}, so it refuses the setting {name}")
            if unsupported := why_unsupported(name, value):
                raise unsupported_error(unsupported)
        level = body.compatibility
        if level is None and body.compatibility_level not in (None, "", current_level):
            message = "Only responses have compatibilityLevel. Set the level with compatibility."
            raise RegistryError(RegistryErrorCode.INVALID_LEVEL, message)
        return SubjectConfig(self.optional_subject, level and level.upper(), body.normalize)

    def mode_from_body(self) -> str:
        return (self._decode_body(_ModeBody).mode or "").upper()

    def _validated_subject(self) -> str:
        subject = self.subject
        if not 0 < len(subject) <= SUBJECT_CHARACTERS_MAX or re.search("[\0-\x1f\x7f]", subject):
            rule = f"1 to {SUBJECT_CHARACTERS_MAX:,} characters, and no control characters"
            raise RegistryError(RegistryErrorCode.INVALID_SUBJECT, f"A subject has {rule}.")
        return subject

    def _decode_body[T](self, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(self.body.removeprefix(b"\xef\xbb\xbf") or b"{}", type=kind)
        except msgspec.ValidationError as error:
            status = HTTPStatus.UNPROCESSABLE_ENTITY
            why = str(error)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            status = HTTPStatus.BAD_REQUEST
            why = str(error)
        except RecursionError:
            status = HTTPStatus.BAD_REQUEST
            why = "it is nested too deeply"
        raise RegistryError(status, f"The body is not the JSON that this request needs: {why}.")


def _strip_default_context(subject: str) -> str:
    """Remove the prefix `:.:` of the default context from a subject. Raises RegistryError for
    another context, such as `:.dev:`."""
    subject = subject.removeprefix(":.:")
    if subject.startswith(":."):
        raise unsupported_error(CONTEXTS)
    return subject


def _parse_id_or_version(text: str) -> int | None:
    if re.fullmatch("[0-9]{1,10}", text) and int(text) <= NUMBER_MAX:
        return int(text)
    return None
