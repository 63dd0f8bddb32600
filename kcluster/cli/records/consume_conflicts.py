"""The options of `kcluster consume` that exclude or need each other."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from kcluster.errors import InvalidInput

EXCLUDES: Final = "{option} and {other} exclude each other"
NEEDS: Final = "{option} needs {other}"


class Rule(NamedTuple):
    """A rule for two options. Its texts may have the fields of `check_conflicts`."""

    option: str
    relation: str
    """`EXCLUDES` or `NEEDS`."""
    other: str
    why: str
    hint: str = ""


_AS_QUEUE: Final = "{command} --share {share}"
_ONLY_QUEUES: Final = "only a share group counts deliveries and takes acknowledgements"
_GROUP_ASSIGNS: Final = "the group decides which partitions this member reads"

RULES: Final = (
    Rule("--strict", NEEDS, "--mask", "without rules, all records are unmasked"),
    Rule("--mask", EXCLUDES, "-g",
         "the group would commit records whose masked fields it has never got"),
    Rule("--mask", EXCLUDES, "--share",
         "the group would acknowledge records whose masked fields it has never got"),
    Rule("--mask", EXCLUDES, "--grep",
         "it searches the unmasked records, and its messages can quote them"),
    Rule("--mask", EXCLUDES, "--isolation-level read_uncommitted",
         "like a copy, it takes only committed records"),
    Rule("--share", EXCLUDES, "-g",
         "a group is either a consumer group or a share group", _AS_QUEUE),
    Rule("--share", EXCLUDES, "-p", _GROUP_ASSIGNS, _AS_QUEUE),
    Rule("--share", EXCLUDES, "--grep",
         "the records that do not match would be acknowledged, and no member would get them",
         _AS_QUEUE),
    Rule("--share", EXCLUDES, "-e",
         "a queue has no end, because released records come again; -n exits after N records",
         _AS_QUEUE),
    Rule("--share", EXCLUDES, "--isolation-level read_committed",
         "all members use the setting share.isolation.level of their group", _AS_QUEUE),
    Rule("--share", EXCLUDES, "--from {start}",
         "a new share group begins at start or end; `kcluster group reset` moves it",
         f"{_AS_QUEUE} --from start"),
    Rule("--ack", NEEDS, "--share", _ONLY_QUEUES, _AS_QUEUE),
    Rule("%d", NEEDS, "--share", _ONLY_QUEUES, _AS_QUEUE),
    Rule("-f", EXCLUDES, "-o jsonl", "-f prints text, not JSON", "{command} -o jsonl"),
    Rule("-g", EXCLUDES, "-p", _GROUP_ASSIGNS, "{command} -g {group}"),
    Rule("-g", EXCLUDES, "--grep",
         "group {group} would commit the records that do not match, and never get them",
         "{command} --grep {text} -e"),
    Rule("--ignore-case", NEEDS, "--grep",
         "there is no text to search for", "{command} --grep TEXT -e"),
)  # fmt: skip


def check_conflicts(is_given: Mapping[str, bool], **fields: str) -> None:
    """Raise InvalidInput for the first of `RULES` that a command line breaks.

    `is_given` has each option of the rules. `fields` has the `command` with which the hints begin,
    and the values `group`, `share`, `start` and `text`, quoted for a shell."""
    for rule in RULES:
        is_refused = is_given[rule.other] if rule.relation == EXCLUDES else not is_given[rule.other]
        if is_given[rule.option] and is_refused:
            what = rule.relation.format(option=rule.option, other=rule.other.format_map(fields))
            raise InvalidInput(what, rule.why.format_map(fields), rule.hint.format_map(fields))
