"""The index of subscribers depends only on the current subscriptions."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.coordinators.groups.subscribers import SubscriberIndex

SUBSCRIPTIONS = st.dictionaries(
    st.sampled_from("abc"), st.lists(st.sampled_from("tuv"), max_size=3).map(tuple)
)


@given(SUBSCRIPTIONS, st.lists(SUBSCRIPTIONS, max_size=6))
def test_each_topic_has_its_subscribers_after_any_changes(
    prepared: dict[str, tuple[str, ...]],
    history: list[dict[str, tuple[str, ...]]],
) -> None:
    index = SubscriberIndex()
    for member, names in prepared.items():
        index.prepare(member, names)
    for subscriptions in history:
        expected = {
            topic: {member for member, names in subscriptions.items() if topic in names}
            for topics in subscriptions.values()
            for topic in topics
        }
        assert index.subscribers_by_name(subscriptions) == expected
