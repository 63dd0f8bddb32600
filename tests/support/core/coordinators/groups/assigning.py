"""Calls the assignors with the topics of each member, in place of the members of each topic."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer import assignors
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.share import assignor as share_assignor
from kcluster.core.coordinators.groups.subscribers import Subscribers


class SubscribedMember(NamedTuple):
    topics: frozenset[TopicId]
    instance_id: str | None
    had: frozenset[TopicIdPartition]


def subscribers_of(subscriptions: Mapping[str, Collection[TopicId]]) -> Subscribers:
    subscribers: dict[TopicId, set[str]] = {}
    for member, topics in subscriptions.items():
        for topic in topics:
            subscribers.setdefault(topic, set()).add(member)
    return subscribers


def assign_partitions(
    assignor: str, members: Mapping[str, SubscribedMember], partitions: Mapping[TopicId, int]
) -> assignors.TargetAssignment:
    specs = {
        id: assignors.MemberSpec(member.instance_id, member.had) for id, member in members.items()
    }
    subscribers = subscribers_of({id: member.topics for id, member in members.items()})
    return assignors.assign_partitions(assignor, specs, subscribers, partitions)


def assign_share_partitions(
    subscriptions: Mapping[str, Collection[TopicId]], partitions: Collection[TopicIdPartition]
) -> assignors.TargetAssignment:
    return share_assignor.assign_partitions(
        subscriptions, subscribers_of(subscriptions), partitions
    )
