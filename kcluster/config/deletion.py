"""Finds the changes of configs that can make a cluster delete what it has kept so far.

A start makes such a change only if the user has given the new value. Neither a file nor a missing
option deletes data.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from kcluster.config.settings import Settings
from kcluster.config.startup_settings import parse_settings
from kcluster.config.topics import TOPIC_SETTINGS
from kcluster.config.values import nonempty_items

POLICY: Final = "cleanup.policy"

TOPIC_LIMITS: Final = (
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
)
"""A topic deletes more records when one of these configs is lowered. -1 is no limit."""

OFFSETS_RETENTION: Final = "offsets.retention.minutes"
"""Committed offsets are records too, of the topic `__consumer_offsets`."""

CLEANER: Final = "log.cleaner.enable"


class DeletingChange(NamedTuple):
    """A change of a broker config that could delete records."""

    name: str
    """The name of the config, which stands for its synonyms too, such as `log.retention.ms`."""
    old: str
    new: str


def could_delete_more_records(name: str, old: str, new: str) -> bool:
    """Whether the new value of a config can delete records that the old value keeps.

    A config that both topics and brokers have goes by its name for topics."""
    if name == POLICY:
        return not set(nonempty_items(new)) <= set(nonempty_items(old))
    if name == CLEANER:
        return old.lower() == "false" and new.lower() == "true"
    if name in (*TOPIC_LIMITS, OFFSETS_RETENTION):
        return int(new) >= 0 and not 0 <= int(old) <= int(new)
    return False


def topic_could_delete_more(before: Mapping[str, str], after: Mapping[str, str]) -> bool:
    """Whether a topic with the configs `after` can delete records that the configs `before` keep.

    A config that only one side has counts as deleting, because its default is not known. So does a
    value that is not understood, because another release of Kafka may accept it."""
    for name in (*TOPIC_LIMITS, POLICY):
        if before.get(name) == after.get(name):
            continue
        try:
            if could_delete_more_records(name, before[name], after[name]):
                return True
        except KeyError, ValueError:
            return True
    return False


def deleting_changes(before: Mapping[str, str], after: Mapping[str, str]) -> list[DeletingChange]:
    """Compare the broker configs of two starts, and return the changes that could delete records. A
    config that a start lacks counts with its default."""
    old_settings = Settings(parse_settings(before).options)
    new_settings = Settings(parse_settings(after).options)
    changes = []
    for name in (*TOPIC_LIMITS, POLICY, OFFSETS_RETENTION, CLEANER):
        broker_name = TOPIC_SETTINGS[name].synonym if name in TOPIC_SETTINGS else name
        old = old_settings.get_str(broker_name)
        new = new_settings.get_str(broker_name)
        if could_delete_more_records(name, old, new):
            changes.append(DeletingChange(broker_name, old, new))
    return changes
