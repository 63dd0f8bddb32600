"""Replaces personal data in records by the rules of a file, and checks that the rules fit.

A rule that names nothing would let its field pass in clear without an error. So the plan tries the
rules on the schemas and on a sample of each topic. A rule that has still found nothing is checked
against each further record, and each further schema against its neighbouring versions. Each
record is also checked for masked values that it repeats in a place without a rule.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, NamedTuple

from kcluster.basics.wording import printable
from kcluster.errors import UsageError
from kcluster.registry.client import RegistryClient, RegistryRefused
from kcluster.registry.formats.schema import InvalidSchema
from kcluster.registry.values import ValueDecoder
from kcluster.tools.copy.masks.field_search import Searches
from kcluster.tools.copy.masks.fields import FieldMasker
from kcluster.tools.copy.masks.pseudonyms import Pseudonymizer, read_secret
from kcluster.tools.copy.masks.records import RecordMasker, initial_searches
from kcluster.tools.copy.masks.repeats import find_repeats, is_doubtful, may_repeat
from kcluster.tools.copy.masks.rules import (
    FieldPath,
    MaskRule,
    normalize_name,
    path_text,
    read_rules,
    toml_key,
)
from kcluster.tools.copy.masks.schema_versions import (
    VersionFields,
    find_renamed_fields,
    read_version_fields,
    subjects_with_schema,
)
from kcluster.tools.copy.masks.similar_names import nearest_field, nearest_topic
from kcluster.wire.records.batches import Record

PATHS_MAX: Final = 5_000
PATH_LENGTH_MAX: Final = 500
"""A set of paths stops growing at `PATHS_MAX`, and skips paths of more than `PATH_LENGTH_MAX`
characters, because a map can have any keys."""
NAMED_MAX: Final = 100
"""The plan names at most so many exposed places of a topic."""

NO_STRICT: Final = "--no-strict, which makes this a warning"
"""The hint for a refused `MaskWarning` that has none of its own."""

_EMAIL_WITH_DIGIT: Final = re.compile(r"[^@\s]*\d[^@\s]*@\S+")


class MaskWarning(NamedTuple):
    """A reason to think that personal data may be copied unmasked."""

    topic: str
    """The topic, or "masks" for a table of the rule file that matches no topic."""
    text: str
    hint: str = ""
    is_mistake: bool = False
    """Whether something points to a mistake. If not, the user may have intended the rules as they
    are."""


class _BoundedPathSet(dict[FieldPath, None]):
    """An ordered set of field paths with a maximum size."""

    def add(self, paths: list[FieldPath]) -> None:
        if len(self) < PATHS_MAX:
            short = (path for path in paths if sum(map(len, path)) <= PATH_LENGTH_MAX)
            self.update(dict.fromkeys(itertools.islice(short, PATHS_MAX)))


@dataclass(slots=True)
class _RuleUsage:
    """Records whether and where a masking rule has matched a field in one topic."""

    is_found: bool = False
    has_parent: bool = False
    elsewhere: FieldPath | None = None
    """A field that the rule has masked outside the path that the rule names, perhaps only in a
    schema or in the sample."""
    elsewhere_in_output: FieldPath | None = None
    """Such a field in a record that was masked for the output."""
    instead: _BoundedPathSet = field(default_factory=_BoundedPathSet)
    """The fields that have no rule, taken from the records in which this rule has found nothing."""

    def similar_field(self, rule: MaskRule, paths: Collection[FieldPath]) -> FieldPath | None:
        return None if rule.keeps_value else nearest_field(rule, paths, has_parent=self.has_parent)


@dataclass(slots=True)
class _TopicMaskState:
    name: str
    uses: dict[MaskRule, _RuleUsage]
    searches: dict[str, Searches]
    is_tried: bool = False
    """Whether the rules were tried on a record or on a schema."""
    has_output: bool = False
    """Whether a record has passed the rules and their checks."""
    schema_ids: set[tuple[str, int | str]] = field(default_factory=set)
    """The schemas of keys and of values that were compared with their neighbouring versions."""
    warnings: dict[MaskWarning, None] = field(default_factory=dict)
    """The warnings about the topic's schemas, and about records that cannot be masked."""
    exposed: dict[FieldPath, MaskWarning] = field(default_factory=dict)
    """The sampled places without a rule that repeat a masked value, or look like a masked field."""
    masked_names: dict[str, MaskRule] = field(default_factory=dict)
    """The names of the fields that were masked in sampled records, each with its rule."""
    lists_fields: bool = False
    """Whether a record has needed the full search for repeats. Later records probably need it too,
    so their fields are listed at once."""

    @property
    def has_masks(self) -> bool:
        return not all(rule.keeps_value for rule in self.uses)

    @property
    def has_repeat(self) -> bool:
        return any(warning.is_mistake for warning in self.exposed.values())


class TopicMasker:
    def __init__(self, file: Path, registry: RegistryClient | None) -> None:
        """Read the rules in `file`.

        `registry` is the source's schema registry. Raises UsageError for an invalid file or secret.
        """
        self._rules = read_rules(file)
        secret, self._secret_place = read_secret()
        self._pseudonyms = Pseudonymizer(secret)
        self._registry = registry
        self._values = ValueDecoder(registry, is_patient=True) if registry else None
        self._topics: dict[str, _TopicMaskState] = {}
        self._found_rules: set[MaskRule] = set()
        """The rules that have found their field in any topic."""

    def mask_function(
        self, name: str, *, samples: bool = False
    ) -> Callable[[Record], Record] | None:
        """Return the function that masks a record of this topic, or None if the topic has no rule.
        That function raises UsageError if it cannot mask a record. With `samples`, it also collects
        warnings from each record, as `dry_run_on_record` does."""
        topic = self._topic_state(name)
        return (lambda record: self._mask_record(topic, record, samples)) if topic.uses else None

    def rules_fingerprint(self, name: str) -> str:
        """Return a string that changes with the topic's rules and the secret, and reveals
        neither. A `keep` rule counts only if it makes an exception to a rule that masks, so a copy
        that has stopped at a field can resume with a `keep` rule for that field."""
        uses = self._topic_state(name).uses
        masking = [rule for rule in uses if not rule.keeps_value]
        rules = sorted(
            (rule.path, rule.kind)
            for rule in uses
            if any(_covers(outer, rule) for outer in masking)
        )
        return f"mask {self._pseudonyms.digest(f'label {rules}')[:6].hex()}" if rules else ""

    def has_masks(self, name: str) -> bool:
        """Whether a rule of this topic changes anything."""
        return self._topic_state(name).has_masks

    def _topic_state(self, name: str) -> _TopicMaskState:
        if name not in self._topics:
            # If a field has several rules with the same spelling, the last one counts.
            rules = {rule.spelling: rule for rule in self._rules if fnmatchcase(name, rule.topics)}
            uses = {rule: _RuleUsage() for rule in rules.values()}
            self._topics[name] = _TopicMaskState(name, uses, initial_searches(uses))
        return self._topics[name]

    # --- the plan

    def dry_run_on_record(self, name: str, record: Record) -> None:
        """Apply the topic's masking rules to a sampled record as a dry run, to collect warnings and
        learn which rules match."""
        topic = self._topic_state(name)
        masker = RecordMasker(self._pseudonyms, self._values, lists_fields=True)
        try:
            masker.mask_record(record, topic.searches, name)
        except UsageError as error:
            repeats = []
            if not topic.warnings:
                text = f"{error.what}, so masking stops there: {error.why}"
                topic.warnings[MaskWarning(name, text, error.hint)] = None
        else:
            repeats = list(find_repeats(masker))
        _track_unmasked_fields(topic, masker)
        self._track_rule_matches(topic, masker)
        for repeat in repeats:
            if len(topic.exposed) < NAMED_MAX or not topic.has_repeat:
                warning = MaskWarning(name, repeat.text, repeat.hint, is_mistake=True)
                topic.exposed[repeat.path] = warning
        _warn_about_look_alikes(topic, masker)
        _warn_about_kept_letters(topic, masker)

    def check_rules(self, names: Collection[str]) -> list[MaskWarning]:
        """Return the warnings about the rules of these topics, based on their schemas and on the
        records given to `dry_run_on_record`."""
        topics = [self._topic_state(name) for name in names]
        for topic, part in itertools.product(topics, ("key", "value")):
            if not any(tried_part == part for tried_part, _ in topic.schema_ids):
                self._dry_run_on_schemas(topic, part, None)
        return self.current_rule_warnings(names)

    def current_rule_warnings(self, names: Collection[str]) -> list[MaskWarning]:
        """Return the warnings about the rules again, after further records. This sends no request
        to the registry."""
        topics = map(self._topic_state, names)
        return [warning for topic in topics for warning in self._check_topic_rules(topic)]

    def unused_rule_table_warnings(
        self, in_source: Collection[str], copied: Collection[str]
    ) -> Iterator[MaskWarning]:
        """Yield a warning for each table of the rule file that matches no selected topic."""
        tables = dict.fromkeys(rule.topics for rule in self._rules)
        free = [name for name in copied if name not in tables]
        for table in tables:
            if any(fnmatchcase(name, table) for name in copied):
                continue
            text = printable(f"[{table}] matches no topic of")
            if any(fnmatchcase(name, table) for name in in_source):
                yield MaskWarning("masks", f"{text} the selection")
            elif near := nearest_topic(table, free):
                text += f" the source, and the similar topic {near} has no table"
                hint = f'["{near}"] in its place, or such a table with value = "keep"'
                yield MaskWarning(near, text, hint, is_mistake=True)
            else:
                yield MaskWarning("masks", f"{text} the source")

    def plan_lines(self) -> list[str]:
        """Return the lines of the copy's plan that list the rules of each topic."""
        lines = [printable(f"Masks, with the secret in {self._secret_place}:")]
        for name, topic in self._topics.items():
            uses_text = ", ".join(map(str, topic.uses)) or "no rule"
            lines.append(f"  {name}: {uses_text}{'' if topic.has_masks else ', so it is unmasked'}")
        return lines

    def _check_topic_rules(self, topic: _TopicMaskState) -> Iterator[MaskWarning]:
        name = topic.name
        yield from topic.warnings
        yield from topic.exposed.values()
        if not topic.uses:
            hint = f'rules under ["{name}"], or value = "keep" there if it has no personal data'
            yield MaskWarning(name, "it has no rule, so it is copied unmasked", hint)
        for rule, use in topic.uses.items():
            if rule.keeps_value and topic.has_masks:
                continue  # If it matches nothing, it exposes nothing. Its field may be rare.
            is_found = rule in self._found_rules
            near = use.similar_field(rule, use.instead) or (None if is_found else use.elsewhere)
            if near and is_found:
                text = f"where {rule} finds nothing, records have {path_text(near)}, without a rule"
                yield MaskWarning(name, text, _suggest_rule(near, rule))
            elif near:
                text = _typo_message(rule, near)
                yield MaskWarning(name, text, _suggest_rule(near, rule), is_mistake=True)
            elif topic.is_tried and not is_found:
                text = f"{rule} matches no field of its schemas or of the sampled records"
                yield MaskWarning(name, text)
            elif not is_found and rule.path[1:]:
                text = f"{rule} cannot be checked, as there is no record and no schema"
                yield MaskWarning(name, text, f"a command without {name}, or {NO_STRICT}")

    # --- the copy

    def result_notes(self, names: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yield a topic and a sentence for each note about masking in the result, such as a rule
        that matched nothing."""
        for topic in map(self._topic_state, names):
            masking = [use for rule, use in topic.uses.items() if not rule.keeps_value]
            has_masked = any(use.is_found or use.elsewhere for use in masking)
            if not masking or (topic.has_output and not has_masked):
                yield topic.name, "copied unmasked"
            for rule, use in topic.uses.items():
                if use.elsewhere_in_output:
                    yield topic.name, f"{rule} has also masked {path_text(use.elsewhere_in_output)}"
                elif topic.is_tried and rule not in self._found_rules:
                    yield topic.name, f"{rule} has matched nothing"

    def _mask_record(self, topic: _TopicMaskState, record: Record, is_sample: bool) -> Record:
        unproven = [
            rule for rule in topic.uses if not (rule.keeps_value or rule in self._found_rules)
        ]
        lists_fields = is_sample or topic.lists_fields or bool(unproven)
        masker = RecordMasker(self._pseudonyms, self._values, lists_fields=lists_fields)
        masked = masker.mask_record(record, topic.searches, topic.name)
        needs_search = is_sample or masker.schema_ids or may_repeat(masked, masker.replaced)
        if needs_search and not lists_fields:
            topic.lists_fields = True
            return self._mask_record(topic, record, is_sample)
        self._track_rule_matches(topic, masker)
        what = f"the record at offset {record.offset} of {topic.name} cannot be masked"
        if masker.schema_ids:
            for warning in topic.warnings:
                if warning.is_mistake:
                    raise UsageError(what, warning.text, warning.hint)
        for rule in unproven:
            use = topic.uses[rule]
            new = [path for path in masker.clear if path not in use.instead]
            if new and rule not in self._found_rules and rule not in masker.elsewhere:
                if near := use.similar_field(rule, new):
                    raise UsageError(what, _typo_message(rule, near), _suggest_rule(near, rule))
                use.instead.add(new)
        if needs_search and (repeat := next(find_repeats(masker), None)):
            raise UsageError(what, repeat.text, repeat.hint)
        topic.has_output = True
        for rule, path in masker.elsewhere.items():
            use = topic.uses[rule]
            use.elsewhere_in_output = use.elsewhere_in_output or path
        if is_sample:
            _track_unmasked_fields(topic, masker)
            _warn_about_look_alikes(topic, masker)
            _warn_about_kept_letters(topic, masker)
        return masked

    def _track_rule_matches(self, topic: _TopicMaskState, masker: FieldMasker) -> None:
        topic.is_tried = True
        self._found_rules |= masker.found_rules
        for rule, use in topic.uses.items():
            use.is_found |= rule in masker.found_rules
            use.has_parent |= rule in masker.rules_with_parent
            use.elsewhere = use.elsewhere or masker.elsewhere.get(rule)
        for part, id in masker.schema_ids.items():
            if (part, id) not in topic.schema_ids:
                self._dry_run_on_schemas(topic, part, id)

    # --- schemas

    def _dry_run_on_schemas(self, topic: _TopicMaskState, part: str, id: int | str | None) -> None:
        """Apply the masking rules to the fields of each schema version, to find rules that match
        nothing and fields that were renamed. This uses the subjects that have the schema `id`, or
        else the topic's own subject."""
        searches = topic.searches[part]
        topic_subject = f"{topic.name}-{part}"
        if self._registry is None or not any(search.rest for search in searches):
            return
        try:
            for subject in subjects_with_schema(self._registry, topic_subject, id):
                versions = read_version_fields(self._registry, subject, part)
                self._dry_run_on_schema_versions(topic, part, versions)
        except (RegistryRefused, InvalidSchema) as error:
            if isinstance(error, RegistryRefused) and error.status not in (401, 403):
                raise
            topic.warnings[_unreadable_schema_warning(topic.name, "its schemas", str(error))] = None
        if id is not None:
            topic.schema_ids.add((part, id))

    def _dry_run_on_schema_versions(
        self, topic: _TopicMaskState, part: str, versions: Iterator[VersionFields]
    ) -> None:
        version_maskers = []
        searches = topic.searches[part]
        for version in versions:
            topic.schema_ids.add((part, version.id))
            if version.flaw:
                topic.warnings[
                    _unreadable_schema_warning(topic.name, version.name, version.flaw)
                ] = None
                continue
            masker = FieldMasker(self._pseudonyms, lists_fields=True)
            masker.mask_value(version.skeleton_value((part,)), searches, (part,))
            _track_unmasked_fields(topic, masker)
            self._track_rule_matches(topic, masker)
            version_maskers.append((version, masker))
        for rule, text, new in find_renamed_fields(version_maskers):
            warning = MaskWarning(topic.name, text, _suggest_rule(new, rule), is_mistake=True)
            topic.warnings[warning] = None


def _covers(outer: MaskRule, rule: MaskRule) -> bool:
    """Whether `outer` may name the field of `rule`, or an object around that field."""
    pairs = zip(outer.path, rule.path, strict=False)
    is_on_path = all(first == second or "*" in (first, second) for first, second in pairs)
    return is_on_path and len(outer.path) <= len(rule.path)


def _track_unmasked_fields(topic: _TopicMaskState, masker: FieldMasker) -> None:
    """Note the fields without a rule that a rule may have been meant for."""
    for rule, use in topic.uses.items():
        if rule not in masker.found_rules and rule not in masker.elsewhere:
            use.instead.add(masker.clear)


def _warn_about_look_alikes(topic: _TopicMaskState, masker: RecordMasker) -> None:
    """Warn of each field of a record that has no rule, but the name or the value of a masked field.

    Schemas are not searched. A Protobuf file does not say which of its message types the records
    have, so the fields of a nested type would also appear as unmasked fields at the top level."""
    topic.masked_names |= {rule.path[-1]: rule for rule in masker.masked.values() if rule.path[1:]}
    whole_parts = {rule.path for rule in topic.uses}
    for path, what, rule in _find_look_alikes(topic, masker):
        if path not in topic.exposed and len(topic.exposed) < NAMED_MAX:
            text = f"{path_text(path)} has no rule, and has the {what} of a field that {rule} masks"
            hint = _suggest_rule(path, rule, is_quoted=path[:1] in whole_parts)
            topic.exposed[path] = MaskWarning(topic.name, text, hint)


def _find_look_alikes(
    topic: _TopicMaskState, masker: FieldMasker
) -> Iterator[tuple[FieldPath, str, MaskRule]]:
    """Yield each field without a rule that has the "name" or the "value" of a masked field."""
    all_fields = {(*path, name) for path, names in masker.clear_names for name in names}
    for path in masker.clear:
        rule = topic.masked_names.get(normalize_name(path[-1]))
        if rule and path[1:] and not _is_name_in_envelope(path, all_fields):
            yield path, "name", rule
    for path, text in (*masker.clear_texts, *masker.clear_amounts):
        if (rule := masker.replaced.get(text)) and is_doubtful(text, path):
            yield path, "value", rule


def _is_name_in_envelope(path: FieldPath, all_fields: set[FieldPath]) -> bool:
    """Whether this is the name of a Debezium connector, or of a schema of Kafka Connect."""
    if path[-2:] == ("source", "name"):
        return {(*path[:-1], "connector"), (*path[:-2], "op")} <= all_fields
    return path[1] == "schema" and path[-1] == "name" and (path[0], "payload") in all_fields


def _warn_about_kept_letters(topic: _TopicMaskState, masker: FieldMasker) -> None:
    for value, rule in masker.replaced.items():
        if rule.kind == "digits" and _EMAIL_WITH_DIGIT.fullmatch(value):
            text = f"{rule} keeps the letters of email addresses in the sample"
            topic.warnings[MaskWarning(topic.name, text, '"email" or "text" in its place')] = None


def _unreadable_schema_warning(topic: str, what: str, why: str) -> MaskWarning:
    return MaskWarning(topic, printable(f"a renamed field would not be noticed in {what}: {why}"))


def _typo_message(rule: MaskRule, near: FieldPath) -> str:
    return f"{rule} matches no field, and the similar field {path_text(near)} has no rule"


def _suggest_rule(path: FieldPath, rule: MaskRule, *, is_quoted: bool = False) -> str:
    key = toml_key(path, is_quoted=is_quoted)
    return f'{key} = "{printable(rule.kind)}", or "keep" if it has no personal data'
