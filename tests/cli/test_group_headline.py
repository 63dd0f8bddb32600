"""The first line of `kcluster group describe`."""

import msgspec
import pytest

from kcluster.cli.commands.group import _group_headline, _print_groups
from kcluster.client_core.group_lag import GroupLag, group_lag
from kcluster.client_core.results import GroupOffset
from tests.support.tui import group_examples


@pytest.mark.parametrize(
    ("lags", "total"), [([1, 2], "3"), ([0, None], "not known"), ([2, None], "at least 2")]
)
def test_the_total_lag_says_when_it_lacks_an_offline_partition(lags, total):
    partitions = [
        GroupOffset(
            topic="orders",
            partition=index,
            committed=0,
            log_start=0,
            log_end=lag,
            lag=lag,
            member=None,
            host=None,
            client_id=None,
        )
        for index, lag in enumerate(lags)
    ]
    group = msgspec.structs.replace(group_examples.group("team", []), partitions=partitions)
    assert _group_headline(group, group_lag(partitions)).endswith(f"  lag {total}")


def test_the_workers_of_connect_are_not_said_to_lack_partitions(capsys):
    group = group_examples.group("workers", [group_examples.member(1, [])])
    group = msgspec.structs.replace(group, protocol_type="connect")
    _print_groups([group], {"workers": GroupLag()}, {}, {"workers": []}, is_wide=False)
    output = capsys.readouterr()
    assert output.out.startswith("workers  connect group  Stable")
    assert "workers of Kafka Connect" in output.err
    assert "no partitions are assigned" not in output.err
