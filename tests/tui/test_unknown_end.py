"""One partition whose end offset is not known leaves the other lags in the TUI exact."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core import group_operations
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.tui.groups import rows
from kcluster.tui.groups.feed import LATE_S, GroupFeed
from kcluster.tui.groups.fetcher import GroupFetcher
from kcluster.tui.groups.lag_reasons import explain_lag
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.tui.widgets.symbols import UNICODE
from kcluster.wire.records.batches import Record
from tests.support.client.fake_kafka_release import FakeKafkaRelease
from tests.support.client_core.fake_admin_cluster import run
from tests.support.client_core.fake_cluster_with_groups import ORDERS_0
from tests.support.tui.group_examples import snapshot

STRICT_0 = TopicPartition("strict", 0)
UNKNOWN = "the end offset is not known in strict-0"
BELOW_MIN_ISR = f"{UNKNOWN}, where the ISR is below min.insync.replicas"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeKafkaRelease:
    """Broker 1 leads orders-0, where the lag is 2. Broker 2 leads strict-0, where it is 1."""
    cluster = FakeKafkaRelease()
    cluster.coordinate_at_one_broker()
    cluster.create("strict", 1)
    cluster.logs[STRICT_0].leader = 2
    cluster.logs[STRICT_0].add(*[Record(b"x")] * 6)
    cluster.offsets = {"classic": {ORDERS_0: (1, ""), STRICT_0: (5, "")}}
    admin = Mock(spec=Admin)
    admin.do = partial(run, cluster)
    admin.groups = lambda: run(cluster, group_operations.groups())
    monkeypatch.setattr(View, "admin", lambda *_: admin)
    return cluster


def reported(high_watermark: int, **changes: object) -> ClusterSnapshot:
    """Return a snapshot with this high watermark of strict-0, and these fields of its status. It
    is older than the commit in orders-0, so that the end of that log has to be asked for."""
    whole = snapshot({ORDERS_0: 0, STRICT_0: high_watermark})
    orders, strict = whole.partitions
    strict = replace(strict, leader=2, replicas=[replace(strict.replicas[0], broker=2)])
    return replace(whole, partitions=[orders, replace(strict, **changes)])


def fetch(view: View) -> None:
    GroupFeed(view, lambda change: change()).fetch_once(GroupFetcher(view))


@pytest.mark.parametrize(
    ("fault", "status", "why"),
    [
        ("no leader", reported(6, leader=NO_LEADER), "strict-0 has no leader"),
        ("paused", reported(4), UNKNOWN),
        ("no end offset", reported(4), UNKNOWN),
        ("no end offset", reported(4, min_isr=3), BELOW_MIN_ISR),
        ("no end offset", reported(5, min_isr=3), BELOW_MIN_ISR),
        ("no end offset", reported(5, stalled_by=[1]), UNKNOWN),
    ],
)
def test_the_other_lags_stay_exact(
    cluster: FakeKafkaRelease, fault: str, status: ClusterSnapshot, why: str
) -> None:
    match fault:
        case "no leader":
            cluster.logs[STRICT_0].leader = NO_LEADER
        case "paused":
            cluster.paused.add(2)
        case "no end offset":
            cluster.without_end.add(STRICT_0)
    view = View(name="dev", snapshot=status)
    fetch(view)
    assert cluster.now_ms < LATE_S * 1000
    watch = view.group_watch()
    group = watch.groups["classic"]
    assert (group.history.lag_of(ORDERS_0), group.history.lag_of(STRICT_0)) == (2, None)
    assert rows.format_lag(group.history.group_lag) == ">=2"
    assert explain_lag(group, watch).removesuffix(", so nobody can read there") == why


def test_a_leader_below_min_isr_may_know_its_end(cluster: FakeKafkaRelease) -> None:
    view = View(name="dev", snapshot=reported(6, min_isr=3))
    fetch(view)
    assert rows.format_lag(view.group_watch().groups["classic"].history.group_lag) == "3"


def test_a_partition_without_a_commit_shows_no_refused_end(cluster: FakeKafkaRelease) -> None:
    cluster.without_end.add(STRICT_0)
    del cluster.offsets["classic"][STRICT_0]
    view = View(name="dev", snapshot=reported(4, min_isr=3))
    fetch(view)
    watch = view.group_watch()
    row = rows.GroupRow(None, STRICT_0)
    line = rows.draw_row(row, watch.groups["classic"], watch, 140, 20, UNICODE)
    assert "not known" in plain_text(line)


def test_a_leader_that_was_elected_during_the_fetch_does_not_count(
    cluster: FakeKafkaRelease,
) -> None:
    view = View(name="dev", snapshot=reported(6))

    def change_after_election(change: Callable[[], object]) -> None:
        view.snapshot = reported(4, min_isr=3)
        change()

    GroupFeed(view, change_after_election).fetch_once(GroupFetcher(view))
    assert rows.format_lag(view.group_watch().groups["classic"].history.group_lag) == "3"
