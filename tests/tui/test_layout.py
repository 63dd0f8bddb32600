"""The header has a fixed height and hides no trouble, and the partitions keep their room."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.view import View
from kcluster.wire.bus.faults import ActiveFault
from kcluster.wire.bus.losses import Loss
from tests.support.observe.fake_journal import FakeJournal
from tests.support.tui import examples, group_examples
from tests.support.tui.screens import draw
from tests.tui.test_overview import lines_of, row_of, view_of, with_broker

FAULTS = [
    ActiveFault(1, "link", "1-2", "drops all messages", examples.NOON_MS, brokers=[1, 2]),
    ActiveFault(2, "clients", "2", "drops all requests", examples.NOON_MS, brokers=[2]),
    ActiveFault(3, "disk", "1", "has no free space", examples.NOON_MS, brokers=[1]),
]


def busy_cluster() -> ClusterSnapshot:
    snapshot = examples.large(3, 16)
    internal = replace(snapshot.partitions[0], topic="__consumer_offsets")
    return replace(snapshot, partitions=[internal, *snapshot.partitions[1:]])


def inject_four_faults(view: View) -> None:
    snapshot = with_broker(busy_cluster(), 3, state="killed", pid=None)
    partitions = [replace(partition, isr=[1], min_isr=2) for partition in snapshot.partitions]
    broken = with_health(replace(snapshot, faults=FAULTS, partitions=partitions))
    journal = FakeJournal()
    journal.killed(0, 3)
    view.update(ClusterUpdate(broken, journal.events))
    assert view.outages.recent


@pytest.mark.parametrize(("size", "least_rows"), [((140, 40), 12), ((80, 24), 6)])
def test_the_partitions_keep_their_place_and_their_room_after_four_faults(size, least_rows):
    view = view_of(busy_cluster())
    view.groups = group_examples.some()
    view.load = LoadState("running")
    healthy = lines_of(view, size)
    inject_four_faults(view)
    top = healthy.index(row_of(healthy, "PARTITION"))
    for lines in (healthy, lines_of(view, size)):
        assert "PARTITION" in lines[top]
        rows = [line for line in lines if re.match(r"│. topic-0-\d", line)]
        assert len(rows) >= least_rows
        assert all(len(re.findall(r"▆[^│]* \d+ *│", row)) == 3 for row in rows)
        brokers = " ".join(lines[4:top]).split()
        assert brokers.count("48") == 3, "each broker has 16 logs of 3 segments"
        assert "LAG" in brokers or brokers.count("lag") == 3


def test_a_small_terminal_names_each_fault_in_the_header_and_beside_its_brokers():
    view = view_of(replace(busy_cluster(), faults=FAULTS))
    lines = lines_of(view, (80, 24))
    assert ("▲ FAULT ACTIVE", "warn") in draw(view, 80, 24)[1]
    assert "3 faults: link 1-2, clients 2, disk 1" in lines[1]
    kinds = [re.findall("link|clients|disk", line) for line in lines[6:9]]
    assert kinds == [["link", "disk"], ["link", "clients"], []]


def test_the_header_of_a_healthy_cluster_warns_of_a_possible_loss():
    snapshot = examples.snapshot(is_third_down=False)
    loss = Loss(topic="orders", topic_id="", partition=3, at_ms=1, causes=["before_start"])
    view = view_of(
        with_health(replace(snapshot, partitions=snapshot.partitions[-1:], losses=[loss]))
    )
    _, health, warning, step, *_ = lines_of(view, (80, 24))
    assert "▲ HEALTHY  3/3 brokers up  1 warning" in health
    assert "lost" in warning and "orders-3" in warning
    assert re.search("next: .* why .*orders-3", step)


def test_a_leader_stands_out_more_than_a_follower():
    lines = draw(view_of(busy_cluster()), 140, 40)[1:]
    letters = {span for line in lines for span in line if span[0].strip() in ("L", "F")}
    assert letters == {("L", "reverse"), ("F", "dim")}
