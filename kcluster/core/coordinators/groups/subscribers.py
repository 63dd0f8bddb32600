"""Finds the members of a consumer or share group that subscribe to each topic.

With 200 members and 5,000 topics, a group may have a million pairs of a member and a topic. Going
through them for each member that joins or leaves would hold up the broker (INV-21). So the index
keeps its last result, and applies only the subscriptions that have changed since.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Set

from kcluster.basics.partitions import TopicId
from kcluster.core.metadata.image import ClusterImage

TopicNames = tuple[str, ...]

Subscribers = Mapping[TopicId, Set[str]]
"""{topic id: the ids of the members that subscribe to it}, without topics that have none."""


class SubscriberIndex:
    def __init__(self) -> None:
        self._subscriptions: dict[str, TopicNames] = {}
        self._subscribers: defaultdict[str, set[str]] = defaultdict(set)

    def prepare(self, member: str, names: TopicNames) -> None:
        """Apply the subscription of one member in advance, while a group is loaded in parts. This
        changes no result, but the first request after the loading then has less to do."""
        self._change_subscription({member}, set(self._subscriptions.get(member, ())), set(names))
        self._subscriptions[member] = names

    def subscribers_by_name(
        self, subscriptions: Mapping[str, TopicNames]
    ) -> Mapping[str, Set[str]]:
        """Return the members that subscribe to each topic name, whether the topic exists or not.
        `subscriptions` has the topics of all members. The result is valid until the next call."""
        # Members with the same change, such as those with the same pattern, are updated together.
        changes: defaultdict[tuple[TopicNames, TopicNames], set[str]] = defaultdict(set)
        for member in {**self._subscriptions, **subscriptions}:
            previous_names = self._subscriptions.get(member, ())
            new_names = subscriptions.get(member, ())
            if previous_names is not new_names and previous_names != new_names:
                changes[previous_names, new_names].add(member)
        for (previous_names, new_names), members in changes.items():
            self._change_subscription(members, set(previous_names), set(new_names))
        self._subscriptions = dict(subscriptions)
        return self._subscribers

    def subscribers_by_id(
        self, subscriptions: Mapping[str, TopicNames], image: ClusterImage
    ) -> Subscribers:
        """Return the members that subscribe to each existing topic, like `subscribers_by_name`."""
        by_name = self.subscribers_by_name(subscriptions)
        topics = image.topics
        return {TopicId(topics[name].id): by_name[name] for name in by_name if name in topics}

    def _change_subscription(
        self, members: Set[str], previous_names: Set[str], new_names: Set[str]
    ) -> None:
        subscribers = self._subscribers
        for name in new_names - previous_names:
            subscribers[name].update(members)
        for name in previous_names - new_names:
            subscribers[name].difference_update(members)
            if not subscribers[name]:
                del subscribers[name]
