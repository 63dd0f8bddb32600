"""A member by kcluster's own client, over TCP. It does not tell generations."""

from __future__ import annotations

import time

from kcluster.client import ApiError, Consumer, MembershipSettings, TopicPartition
from tests.support.live.members.lines import (
    COMMIT_MS,
    POLL_MS,
    RECORDS_MAX,
    Member,
    Options,
    options,
    say,
    until_told,
)


def main() -> None:
    member_options = options()
    stop_requested = until_told()
    member = Member()

    def revoked(partitions: list[TopicPartition], event: str = "revoked") -> None:
        member.revoked((tp.partition for tp in partitions), event)

    consumer = Consumer(
        member_options.bootstrap,
        member_options.topic,
        group_id=member_options.group,
        group_protocol=member_options.protocol,
        enable_auto_commit=False,
        membership=membership(member_options),
        on_assigned=lambda partitions: member.assigned(tp.partition for tp in partitions),
        on_revoked=revoked,
        on_lost=lambda partitions: revoked(partitions, "lost"),
    )
    say("started")
    while not stop_requested.is_set():
        try:
            polled = consumer.poll(POLL_MS, RECORDS_MAX)
        except ApiError as error:
            say("error", error=str(error)[:200])
            continue
        member.records([(record.tp.partition, record.offset) for record in polled])
        if member.due:
            commit(consumer, member, member_options.topic)
    say("leaving")
    consumer.close()
    say("stopped")


def membership(member_options: Options) -> MembershipSettings:
    static_options = (
        {} if member_options.instance is None else {"instance_id": member_options.instance}
    )
    if member_options.protocol == "consumer":
        # Sessions and heartbeats are what the broker says.
        return MembershipSettings(server_assignor=member_options.strategy, **static_options)
    return MembershipSettings(
        assignor=member_options.strategy,
        **static_options,
        **member_options.times("session_ms", "heartbeat_ms"),
    )


def commit(consumer: Consumer, member: Member, topic: str) -> None:
    offsets = dict(member.due)
    began_ns = time.monotonic_ns()
    offsets_by_tp = {TopicPartition(topic, partition): at for partition, at in offsets.items()}
    try:
        consumer.commit(offsets_by_tp, COMMIT_MS / 1000)
    except ApiError as error:
        member.commit_failed(offsets, error)
    else:
        member.committed(offsets, began_ns)


if __name__ == "__main__":
    main()
