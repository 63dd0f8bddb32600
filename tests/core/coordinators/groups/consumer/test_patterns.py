"""Subscriptions by regular expression."""

from __future__ import annotations

import pytest

from kcluster.core.coordinators.groups.consumer.patterns import (
    PATTERNS_MAX,
    PatternMatcher,
    check_pattern,
    matching_topics,
)
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
    Topics,
)
from tests.support.core.coordinators.groups.harness import FailOver, Refused


def test_the_whole_name_matches() -> None:
    assert matching_topics("order.*", ["orders", "reorders", "order"]) == ("order", "orders")


@pytest.mark.parametrize("pattern", ["(", r"(a)\1", "(?=a)", "[", "a{1001}", "\ud800"])
def test_a_pattern_that_re2_does_not_support_is_refused(pattern: str) -> None:
    with pytest.raises(ApiError) as caught:
        matching_topics(pattern, ["a"])
    assert caught.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION
    assert "is not a valid regular expression" in (caught.value.message or "")


def test_the_number_of_patterns_of_a_group_is_limited() -> None:
    patterns = [f"{number}.*" for number in range(PATTERNS_MAX)]
    check_pattern(patterns[0], patterns)
    check_pattern("others", patterns[1:])
    with pytest.raises(ApiError):
        check_pattern("others", patterns)


def test_a_pattern_takes_time_that_is_linear() -> None:
    assert matching_topics("(a*)*b", ["a" * 249]) == ()


def test_a_member_gets_what_its_pattern_matches_now_and_later() -> None:
    story = ConsumerStory({"orders": 1, "clicks": 1})
    story >> SendHeartbeat("a", pattern="ord.*") << HeartbeatReply("a", 1, {"orders": [0]})
    story >> Topics({"orders": 1, "clicks": 1, "ordinary": 2})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [0], "ordinary": [0, 1]})
    story >> Topics({"orders": 1, "clicks": 1, "ordinary": 2, "other": 1})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)


def test_a_member_may_subscribe_by_names_and_by_a_pattern() -> None:
    story = ConsumerStory({"orders": 1, "clicks": 1})
    story >> SendHeartbeat("a", topics=["clicks"], pattern="o.*")
    story << HeartbeatReply("a", 1, {"clicks": [0], "orders": [0]})
    story >> SendHeartbeat("a", pattern="") << HeartbeatReply("a", 1, {"clicks": [0]})


def test_a_pattern_that_nobody_subscribes_to_is_forgotten() -> None:
    story = ConsumerStory({"orders": 1, "clicks": 1})
    story >> SendHeartbeat("a", pattern="o.*")
    story.forget() >> SendHeartbeat("b", pattern="c.*")
    story.forget()
    assert set(story.consumer_group.stored_state.patterns) == {"o.*", "c.*"}
    story >> SendHeartbeat("b", epoch=-1)
    story.forget() >> FailOver()
    assert set(story.consumer_group.stored_state.patterns) == {"o.*"}


def test_a_wrong_pattern_changes_nothing() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a", pattern="(") << Refused("a", ErrorCode.INVALID_REGULAR_EXPRESSION)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1)


def test_a_matcher_follows_changes_of_patterns_topics_and_acls() -> None:
    matcher = PatternMatcher()
    for patterns, topics, may_see in [
        (["a.*"], ["ac", "b"], None),
        (["a.*", ".b"], ["ac", "ab", "b"], lambda topic: topic != "ac"),
        (["a.*", ".b"], ["ac", "ab", "b"], None),
        ([".b"], ["ad", "bb"], None),
        (["a.*", ".b"], ["ad", "ab"], None),
        ([], ["ad"], None),
        (["a.*"], ["ad"], None),
    ]:
        expected = {pattern: matching_topics(pattern, topics, may_see) for pattern in patterns}
        assert matcher.match_all(patterns, topics, may_see) == expected
