"""What a broker does when its own log, or another replica's, cannot be trusted (INV-23)."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces
from kcluster.core.metadata import records as r
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import BrokerHarness, Member, produce


def with_record(value: bytes, cluster_id: str = "ours") -> BrokerHarness:
    harness = BrokerHarness(2)
    harness.commit_metadata(r.ClusterCreated(cluster_id))
    harness.create([1, 2], min_insync_replicas="1")
    harness[1].send_request(produce(value), 9)
    harness.deliver()
    return harness


@pytest.mark.parametrize(
    ("cluster_id", "has_old_files", "value"),
    [("ours", True, b"current"), ("theirs", False, b"current"), ("ours", False, b"other")],
)
def test_only_a_log_of_an_earlier_run_or_another_cluster_is_copied_again(
    cluster_id: str, has_old_files: bool, value: bytes
) -> None:
    """Both logs have the same offsets and epochs, so a truncation would find no difference."""
    other = with_record(b"other", cluster_id)[2]
    other.receive(SUPERVISOR, bus.Stop(False))
    harness = with_record(b"current")
    harness.kill(2)
    harness.change(isr=[1])
    harness.members[2] = Member(harness, id=2, incarnation=2, disk=other.disk, restart="clean")
    harness[2].run()
    registered = bus.Registered(
        incarnation=2, broker_epoch=9, metadata_offset=harness.offset, has_old_files=has_old_files
    )
    harness[2].receive(COORDINATOR, registered, r.encode_all(harness.records))
    harness.deliver()
    assert harness[2].records() == [value]


def test_a_follower_keeps_a_committed_record_where_its_leader_has_one_of_an_older_epoch() -> None:
    harness = with_record(b"a")
    harness[1].send_request(produce(b"only on broker 1"), 9)
    harness.change(leader=2, isr=[2])
    harness[2].send_request(produce(b"committed"), 9)
    harness.change(isr=[1, 2])
    harness[2].send_request(produce(b"uncommitted"), 9)
    harness.wires.clear()
    harness.change(leader=1)
    harness.deliver()
    assert harness[2].records()[:2] == [b"a", b"committed"]
    assert [warning.text for warning in harness[2].traced(traces.Warned)] == [
        "orders-0: kept the committed records from offset 1 to 1, which leader 1 lacked"
    ]


def test_a_leader_reports_a_member_of_the_elr_that_lacks_committed_records() -> None:
    harness = with_record(b"a")
    harness.kill(2)
    harness.change(isr=[1], elr=[2])
    harness.start(2, incarnation=2)  # Its disk is empty.
    harness.deliver()
    assert [report.broker_id for report in harness[1].take_messages(bus.RecordsMissing)] == [2]
