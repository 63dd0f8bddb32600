"""These rules say which topics may get the dead letters of a share group (KIP-1191)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

ENABLED: Final = "errors.deadletterqueue.group.enable"
AUTO_CREATE: Final = "errors.deadletterqueue.auto.create.topics.enable"
PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"


def why_topic_is_refused(
    topic: str, is_enabled: bool | None, broker_setting: Callable[[str], str]
) -> str:
    """Return why a topic must not get dead letters, or an empty string if it may.

    `is_enabled` is the topic's setting `ENABLED`, or None if the topic does not exist. Kafka checks
    these rules for each dead letter, and not when a group is given the topic."""
    if not topic.startswith(prefix := broker_setting(PREFIX)):
        return f"its name does not begin with {prefix} ({PREFIX})"
    if is_enabled is None:
        is_created = broker_setting(AUTO_CREATE).lower() == "true"
        return "" if is_created else f"it does not exist, and {AUTO_CREATE} is false"
    return "" if is_enabled else f"it lacks {ENABLED}=true"
