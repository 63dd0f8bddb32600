"""What a broker does when its own log, or another replica's, cannot be trusted (INV-23)."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces
from kcluster.core.metadata import records as r
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.stage import Member, Stage, produce


def with_record(value: bytes, cluster_id: str = "ours") -> Stage:
    stage = Stage(2)
    stage.dictate(r.ClusterCreated(cluster_id))
    stage.create([1, 2], min_insync_replicas="1")
    stage[1].asks(produce(value), 9)
    stage.deliver()
    return stage


@pytest.mark.parametrize(
    ("cluster_id", "has_old_files", "value"),
    [("ours", True, b"current"), ("theirs", False, b"current"), ("ours", False, b"other")],
)
def test_only_a_log_of_an_earlier_run_or_another_cluster_is_copied_again(
    cluster_id: str, has_old_files: bool, value: bytes
) -> None:
    """Both logs have the same offsets and epochs, so a truncation would find no difference."""
    other = with_record(b"other", cluster_id)[2]
    other.hears(SUPERVISOR, bus.Stop(False))
    stage = with_record(b"current")
    stage.kill(2)
    stage.change(isr=[1])
    stage.members[2] = Member(stage, id=2, incarnation=2, disk=other.disk, restart="clean")
    stage[2].run()
    registered = bus.Registered(
        incarnation=2, broker_epoch=9, metadata_offset=stage.offset, has_old_files=has_old_files
    )
    stage[2].hears(COORDINATOR, registered, r.encode_all(stage.records))
    stage.deliver()
    assert stage[2].records() == [value]


def test_a_follower_keeps_a_committed_record_where_its_leader_has_one_of_an_older_epoch() -> None:
    stage = with_record(b"a")
    stage[1].asks(produce(b"only on broker 1"), 9)
    stage.change(leader=2, isr=[2])
    stage[2].asks(produce(b"committed"), 9)
    stage.change(isr=[1, 2])
    stage[2].asks(produce(b"uncommitted"), 9)
    stage.wires.clear()
    stage.change(leader=1)
    stage.deliver()
    assert stage[2].records()[:2] == [b"a", b"committed"]
    assert [warning.text for warning in stage[2].traced(traces.Warned)] == [
        "orders-0: kept the committed records from offset 1 to 1, which leader 1 lacked"
    ]


def test_a_leader_reports_a_member_of_the_elr_that_lacks_committed_records() -> None:
    stage = with_record(b"a")
    stage.kill(2)
    stage.change(isr=[1], elr=[2])
    stage.start(2, incarnation=2)  # Its disk is empty.
    stage.deliver()
    assert [report.broker_id for report in stage[1].heard(bus.RecordsMissing)] == [2]
