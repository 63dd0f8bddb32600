"""Finds the topics that match the regular expression of a subscription.

The syntax is that of the RE2 library, which Kafka's coordinator also uses. Its running time is
linear in the length of the text for every pattern. The whole name of a topic must match. The
library is imported when the first pattern arrives, because most brokers never need it.

Based on KIP-848 (SubscribedTopicRegex) and Kafka's TopicRegexResolver.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import Any, Final

from kcluster.errors import ApiError, ErrorCode

MaySeeTopic = Callable[[str], bool] | None
"""Whether ACLs let a client see the topic with this name. None if it sees all topics."""

PATTERNS_MAX: Final = 100
"""How many different patterns a group may have. All of them are matched against all topics when a
topic is created or deleted."""

PATTERN_CHARS: Final = 2_000
PATTERN_MEMORY_BYTES: Final = 1 << 20
"""How much memory a compiled pattern may use. RE2 refuses larger ones."""


def check_pattern(pattern: str, group_patterns: Collection[str]) -> None:
    """Raise ApiError with INVALID_REGULAR_EXPRESSION when the pattern is invalid, or when the group
    has too many patterns. `group_patterns` are the group's current patterns."""
    _compile_pattern(pattern)
    if pattern not in group_patterns and len(group_patterns) >= PATTERNS_MAX:
        problem = f"the group already has {PATTERNS_MAX} other patterns"
        raise _invalid_pattern_error(pattern, problem)


def matching_topics(
    pattern: str, topics: Iterable[str], may_see_topic: MaySeeTopic = None
) -> tuple[str, ...]:
    """Return the sorted names of the topics that match `pattern` and that the client may see.
    Raises ApiError if the pattern is invalid."""
    compiled = _compile_pattern(pattern)
    matches = sorted(topic for topic in topics if compiled.fullmatch(topic) is not None)
    return tuple(matches if may_see_topic is None else filter(may_see_topic, matches))


class PatternMatcher:
    """Matches the patterns of one group against the topics of the cluster.

    With 100 patterns and 5,000 topics, that takes more than a second. So the matcher keeps its
    results, and then tries only new patterns and new topics (INV-21)."""

    def __init__(self) -> None:
        self._topics: set[str] = set()
        self._matches: dict[str, list[str]] = {}
        """For each pattern, the sorted names in `_topics` that match it."""

    def prepare(self, pattern: str, topics: Iterable[str]) -> None:
        """Match one more pattern in advance, so that `match_all` has less to do. An invalid pattern
        is ignored."""
        with suppress(ApiError):
            self.match_all({*self._matches, pattern}, topics, None)

    def match_all(
        self, patterns: Collection[str], topics: Iterable[str], may_see_topic: MaySeeTopic
    ) -> dict[str, tuple[str, ...]]:
        """Return `matching_topics` for each pattern, and forget all other patterns."""
        names = set(topics) if patterns else set()
        new_names = names - self._topics
        matches = {}
        for pattern in patterns:
            if pattern in self._matches:
                kept = filter(names.__contains__, self._matches[pattern])
                matches[pattern] = sorted((*kept, *matching_topics(pattern, new_names)))
            else:
                matches[pattern] = list(matching_topics(pattern, names))
        self._topics = names
        self._matches = matches
        visible = set().union(*matches.values())
        if may_see_topic is not None:
            visible = set(filter(may_see_topic, sorted(visible)))
        return {
            pattern: tuple(filter(visible.__contains__, matches[pattern])) for pattern in patterns
        }


def _compile_pattern(pattern: str) -> Any:
    import re2  # noqa: PLC0415 - see above

    problem = f"longer than {PATTERN_CHARS} characters"
    if len(pattern) <= PATTERN_CHARS:
        options = re2.Options()
        options.max_mem = PATTERN_MEMORY_BYTES
        options.log_errors = False
        try:
            return re2.compile(pattern, options)
        except (re2.error, UnicodeError) as error:
            problem = _error_message(error)
    raise _invalid_pattern_error(pattern, problem)


def _invalid_pattern_error(pattern: str, problem: str) -> ApiError:
    return ApiError(
        ErrorCode.INVALID_REGULAR_EXPRESSION,
        f"SubscribedTopicRegex `{pattern[:100]}` is not a valid regular expression: {problem}.",
    )


def _error_message(error: Exception) -> str:
    [text] = error.args[:1] or [error]
    return text.decode(errors="replace") if isinstance(text, bytes) else str(text)
