"""Copies schemas from one registry to another, with their ids, versions and levels.

A record names its schema by id, and a registry only takes a given id in the mode IMPORT. Each run
compares both registries first, and writes only what the target lacks. So a run that was killed at
any point can be repeated.
"""

from __future__ import annotations

import contextlib
import graphlib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from kcluster.errors import UsageError
from kcluster.model import counted, printable
from kcluster.registry.client import Entry, Refused, RegistryClient, subject_path
from kcluster.registry.errors import Code
from kcluster.registry.records import Place
from kcluster.schemas.schema import InvalidSchema

_RECORD_NAME: Final = re.compile(r"(?!\d)[\w.]+(?<!\.proto)")
"""The full name of a record type, which Confluent's RecordNameStrategy uses as the subject."""


class _Version(msgspec.Struct, frozen=True):
    """What `Entry` lacks of the answer for a version."""

    id: int
    metadata: dict[str, Any] | None = None
    rules: dict[str, Any] | None = msgspec.field(name="ruleSet", default=None)


@dataclass(frozen=True, slots=True)
class _Subject:
    versions: frozenset[int]
    """The numbers of all versions, including the soft-deleted ones."""
    live: frozenset[int]
    level: str | None
    """The subject's own level of compatibility, if it has one."""


class SchemaCopy:
    """The constructor only reads. It and `carry_out` raise `Refused` and `Unreachable`."""

    def __init__(
        self, source: RegistryClient, target: RegistryClient, topics: Sequence[str] | None
    ) -> None:
        """Without `topics`, all subjects are copied."""
        self._source, self._target, self._topics = source, target, topics
        self._entries: dict[Place, Entry] = {}
        self._notes: dict[str, None] = {}
        self._done: dict[str, _Subject] = {}
        """The subjects as the source had them when they were last copied."""
        self._compare()

    def lines(self) -> list[str]:
        """What the plan says about schemas."""
        if not self._wanted:
            return [*map(printable, self._notes)]
        count = sum(len(each.versions) for each in self._wanted.values())
        line = f"{counted(count, 'version')} of {counted(len(self._wanted), 'subject')}"
        if there := count - len(self._missing):
            line += f", of which the target already has {there:,}"
        return [f"Schemas: {line}.", *map(printable, self._notes)]

    def carry_out(self) -> None:
        """Write what the target lacks at this moment. Raises UsageError for conflicts, before it
        writes anything."""
        self._compare()
        if self.conflicts:
            why = "\n".join(self.conflicts[:20])
            raise UsageError("the schemas cannot be copied with their ids", why)
        with contextlib.ExitStack() as modes:
            importing = {subject for subject, _ in self._missing}
            for subject, mode in self._modes.items():
                if mode == "IMPORT" or subject in importing:
                    modes.callback(self._end_import, subject, mode)
                if subject in importing:
                    self._begin_import(subject)
            for place in self._missing:
                self._import(self._entries[place])
        # A version cannot be deleted while a live one refers to it.
        for subject, number in reversed(self._ordered):
            theirs = self._found[subject]
            is_live = number in theirs.live or number not in theirs.versions
            if is_live and number not in self._wanted[subject].live:
                path = f"{subject_path(subject)}/versions/{number}"
                _unless(self._target, "DELETE", path, None, Code.STILL_REFERENCED)
        for subject, level in self._levels.items():
            self._target.request("PUT", _path("config", subject), {"compatibility": level})
        self._done |= self._wanted

    # --- reading the source

    def _chosen(self) -> list[str]:
        try:
            names = self._source.ask(list[str], "GET", "/subjects?deleted=true")
        except Refused as refusal:
            if refusal.status != 403:
                raise
            self._note(f"No schema is copied, since {refusal.what}: {refusal.why}")
            return []
        if any(name.startswith(":.") for name in names):
            self._note("Subjects outside the default context are left out.")
            names = [name for name in names if not name.startswith(":.")]
        if self._topics is None:
            return names
        chosen, without = [], []
        for topic in self._topics:
            own = [
                name
                for name in names
                if name.startswith(f"{topic}-") and _RECORD_NAME.fullmatch(name, len(topic) + 1)
            ]
            chosen += own
            if set(own) <= {f"{topic}-key"}:
                without.append(topic)
        if without and (records := list(filter(_RECORD_NAME.fullmatch, names))):
            self._note(
                f"The values of {', '.join(without)} have no subject with the name of the topic, so"
                " all subjects that are named after record types are copied."
            )
            return chosen + records
        if without:
            self._note(f"The source has no subject for the values of {', '.join(without)}.")
        return chosen

    def _changed(self) -> dict[str, _Subject]:
        """The chosen subjects and those to which they refer, without what is copied already."""
        subjects: dict[str, _Subject] = {}
        names = self._chosen()
        while names:
            if (name := names.pop()) in subjects:
                continue
            subjects[name] = self._subject(self._source, name)
            for number in subjects[name].versions:
                if (name, number) not in self._entries or subjects[name] != self._done.get(name):
                    self._entries[name, number] = self._entry(name, number)
                names += [each.subject for each in self._entries[name, number].references or ()]
        return {name: each for name, each in subjects.items() if each != self._done.get(name)}

    def _entry(self, subject: str, number: int) -> Entry:
        path = f"{subject_path(subject)}/versions/{number}?deleted=true"
        answer = self._source.request("GET", path)
        try:
            entry, rest = msgspec.convert(answer, Entry), msgspec.convert(answer, _Version)
        except msgspec.ValidationError as error:
            what = f"{self._source.url} does not answer like a schema registry"
            raise UsageError(what, printable(str(error))) from None
        if any((rest.metadata or {}).values()) or any((rest.rules or {}).values()):
            self._note(f"The metadata and the rules of {subject} are left out.")
        return msgspec.structs.replace(entry, subject=subject, version=number)

    def _subject(self, registry: RegistryClient, name: str) -> _Subject:
        path = f"{subject_path(name)}/versions"
        versions = registry.find(frozenset[int], "GET", f"{path}?deleted=true") or frozenset()
        live = versions and (registry.find(frozenset[int], "GET", path) or frozenset())
        return _Subject(versions, live, self._setting(registry, "config", name))

    def _setting(self, registry: RegistryClient, route: str, subject: str | None) -> str | None:
        """The own level ("config") or mode ("mode") of a subject, or that of the registry."""
        try:
            found = registry.find(dict[str, Any], "GET", _path(route, subject)) or {}
        except Refused as refusal:
            if refusal.status != 403:
                raise
            self._note(f"{registry.url} does not let this user read some settings in /{route}.")
            return None
        return found.get("mode" if route == "mode" else "compatibilityLevel")

    def _note(self, text: str) -> None:
        self._notes[text] = None

    # --- comparing

    def _compare(self) -> None:
        target = self._target
        self._wanted = wanted = self._changed()
        self._found = {name: self._subject(target, name) for name in wanted}
        self._modes = {name: self._setting(target, "mode", name) for name in wanted}
        self._ordered = self._references_first()
        self._missing = [
            (name, number)
            for name, number in self._ordered
            if number not in self._found[name].versions
        ]
        # The level of the whole target also concerns other subjects, so it stays as it is.
        ours, theirs = (self._setting(each, "config", None) for each in (self._source, target))
        self._levels = {
            name: level
            for name, each in wanted.items()
            if (level := each.level or (ours if ours != theirs else None))
            and level != self._found[name].level
        }
        for name, mode in self._modes.items():
            if mode == "IMPORT":
                self._note(f"The target has {name} in the mode IMPORT. The copy ends that mode.")
        self.conflicts = [printable(text) for text in dict.fromkeys(self._conflicts())]
        """Why the target cannot take the schemas with their ids. Then nothing is written."""

    def _references_first(self) -> list[Place]:
        places = [(name, number) for name, each in self._wanted.items() for number in each.versions]
        needs = {
            place: [(each.subject, each.version) for each in self._entries[place].references or ()]
            for place in sorted(places)
        }
        try:
            return [
                each for each in graphlib.TopologicalSorter(needs).static_order() if each in needs
            ]
        except graphlib.CycleError as error:
            subject, _ = error.args[1][0]
            raise UsageError(printable(f"the references of {subject} form a circle")) from None

    def _conflicts(self) -> list[str]:
        target, found = self._target, []
        if not self._ordered:
            return []
        shared_mode = self._setting(target, "mode", None)
        for name in {name for name, _ in self._missing} | set(self._levels):
            if (mode := self._modes[name] or shared_mode or "").startswith("READONLY"):
                found.append(f"The target has {name} in the mode {mode}.")
        ids = {each.id for each in self._entries.values()}
        listed = target.find(list[Entry], "GET", "/schemas?deleted=true") if self._missing else []
        other_ids = {_content(each): each.id for each in listed or () if each.id not in ids}
        for name, number in self._ordered:
            ours, where = self._entries[name, number], f"version {number} of {name}"
            theirs = target.find(Entry, "GET", f"/schemas/ids/{ours.id}")
            if theirs and not self._is_same(ours, theirs):
                found.append(
                    f"The id {ours.id} of {where} belongs to another schema in the target."
                )
                continue
            if number in self._found[name].versions:
                id = target.version(name, number, deleted=True).id
            else:  # Some registries refuse a second id for a schema (schema-registry#1748).
                id = ours.id if theirs else other_ids.get(_content(ours), ours.id)
            if id != ours.id:
                found.append(f"The source has the id {ours.id} for {where}, the target has {id}.")
            for each in ours.references or ():
                if (each.subject, each.version) not in self._entries:
                    found.append(
                        f"The source lacks version {each.version} of {each.subject}, to which"
                        f" {where} refers."
                    )
        return found

    def _is_same(self, ours: Entry, theirs: Entry) -> bool:
        if _content(ours) == _content(theirs):
            return True
        if (ours.type, set(ours.references or ())) != (theirs.type, set(theirs.references or ())):
            return False
        try:  # Each registry formats the text in its own way.
            one, other = self._source.parsed(ours)[0], self._target.parsed(theirs)[0]
        except InvalidSchema:
            return False
        return one.text == other.text or one.normalized() == other.normalized()

    # --- writing

    def _begin_import(self, subject: str) -> None:
        # Redpanda before 25.3 lacks the mode, and takes ids without it (redpanda#9691).
        path = f"{_path('mode', subject)}?force=true"
        _unless(self._target, "PUT", path, {"mode": "IMPORT"}, Code.INVALID_MODE, 404, 405)

    def _end_import(self, subject: str, earlier: str | None) -> None:
        """A subject that was in the mode IMPORT before was left so by a copy that was killed."""
        path = _path("mode", subject)
        if earlier in (None, "IMPORT"):
            _unless(self._target, "DELETE", path, None, 404, 405)
        else:
            self._target.request("PUT", path, {"mode": earlier})

    def _import(self, entry: Entry) -> None:
        assert entry.subject is not None
        what = printable(f"version {entry.version} of {entry.subject} cannot be copied")
        path = f"{subject_path(entry.subject)}/versions"
        try:
            id = self._target.ask(_Version, "POST", path, entry).id
        except Refused as refusal:
            raise UsageError(what, f"{refusal.what}: {refusal.why}", refusal.hint) from None
        if id != entry.id:
            raise UsageError(what, f"the target has given it the id {id} instead of {entry.id}")


def _path(route: str, subject: str | None) -> str:
    return f"/{route}" if subject is None else subject_path(subject, route)


def _content(entry: Entry) -> Entry:
    return Entry(entry.schema, entry.type, entry.references or None)


def _unless(registry: RegistryClient, method: str, path: str, body: object, *harmless: int) -> None:
    """Send a request, and ignore a refusal with one of these codes or HTTP statuses."""
    try:
        registry.request(method, path, body)
    except Refused as refusal:
        if refusal.code not in harmless and refusal.status not in harmless:
            raise
