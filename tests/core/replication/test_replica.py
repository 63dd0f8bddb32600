"""A replica's change of roles, and the requests that wait on it meanwhile."""

from __future__ import annotations

import msgspec

from kcluster.core import traces
from kcluster.core.metadata.records import PartitionChanged
from kcluster.errors import ErrorCode
from tests.support.core.broker.harness import Member, fetch, fetched, produce, produced
from tests.support.core.broker.replicating import replicated


def apply_state(member: Member, state: PartitionChanged) -> bool:
    core = member.core
    return bool(
        member.replica.apply_partition_state(
            member.turn, member.id, state, core.parts.incoming, core.parts.outgoing
        )
    )


def test_a_write_that_waits_for_its_sync_fails_when_the_leadership_ends() -> None:
    harness = replicated([1, 2], flush_messages="1")
    harness[1].holds_syncs = True
    harness[1].send_request(produce(b"a", acks=1), 9)
    assert harness[1].answers() == []
    harness.change(leader=2)
    assert produced(harness[1].answer()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_fetch_that_waits_for_records_ends_when_the_leadership_ends() -> None:
    harness = replicated([1, 2])
    harness[1].send_request(fetch(0), 10)
    assert harness[1].answers() == []
    harness.change(leader=2)
    assert fetched(harness[1].answer()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_fetch_sessions_learn_that_a_follower_has_left_the_isr() -> None:
    """The follower then sends its consumers back to the leader (REP-14)."""

    class Session:
        is_woken = False

        def wake(self) -> None:
            self.is_woken = True

    harness = replicated([1, 2])
    session = Session()
    harness[2].log.watchers[session] = None
    harness.change(isr=[1])
    assert session.is_woken


def test_a_replica_that_is_offline_takes_no_role_in_a_later_epoch() -> None:
    harness = replicated([1, 2])
    member = harness[2]
    for cause in ("the first failure", "a later failure"):
        member.core.parts.roles.take_offline(member.replica, member.turn, cause)
    member.run()
    assert member.replica.offline == "the first failure"
    assert len(member.traced(traces.LogOffline)) == 1
    assert not apply_state(member, msgspec.structs.replace(harness.state, leader=2, leader_epoch=1))
    assert member.replica.leader is None
    assert member.replica.follower is None


def test_a_leader_does_not_adopt_the_isr_of_an_earlier_leader_epoch() -> None:
    harness = replicated([1, 2])
    earlier = msgspec.structs.replace(harness.state, isr=[1], partition_epoch=9)
    harness.change(leader=1)
    assert not apply_state(harness[1], earlier)
    assert harness[1].replica.leader.isr == (1, 2)
