"""Plans keep racks apart. The expected values come from trying all sets of brokers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from itertools import combinations, permutations
from random import Random

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cluster.operations.racks import NO_RACKS, Racks
from kcluster.cluster.operations.reassignment_plan import (
    assign_to_brokers,
    balance,
    diff_assignments,
)

Layout = dict[TopicPartition, list[int]]

SEEDS = range(400)
TWO_IN_A = Racks({1: "a", 2: "b", 3: "c", 4: "a"})


def orders(*replicas: list[int]) -> Layout:
    return {TopicPartition("orders", index): ids for index, ids in enumerate(replicas)}


def draw_cluster(random: Random) -> tuple[Layout, list[int], Racks]:
    """Return a layout, the brokers that can take replicas, and racks that are unequal or absent."""
    ids = range(1, random.randint(3, 8))
    names = random.choice(["ab", "abc", "aabc", "abcd", "ab-", "a--"])
    racks = Racks({id: name for id in ids if (name := random.choice(names)) != "-"})
    layout = {}
    for topic in "xyz":
        holders = random.sample(ids, random.randint(1, len(ids)))
        count = random.randint(1, min(4, len(holders)))
        for index in range(random.randint(1, 8)):
            layout[TopicPartition(topic, index)] = random.sample(holders, count)
    return layout, random.sample(ids, random.randint(len(ids) - 1, len(ids))), racks


def pairs_in_one_rack(ids: Iterable[int], racks: Racks) -> int:
    return sum(racks.by_broker.get(a) == racks.by_broker.get(b) for a, b in combinations(ids, 2))


def cost(ids: Collection[int], before: list[int], racks: Racks) -> tuple[int, int]:
    """Return what a plan has to minimize: first the shared racks, and then the copies."""
    return pairs_in_one_rack(ids, racks), len(set(ids) - set(before))


def test_assigned_replicas_are_as_far_apart_as_possible_with_the_fewest_copies() -> None:
    for seed in SEEDS:
        random = Random(seed)
        layout, brokers, racks = draw_cluster(random)
        replicas = random.choice([None, random.randint(1, len(brokers))])
        named = [tp for tp, ids in layout.items() if (replicas or len(ids)) <= len(brokers)]
        plan = assign_to_brokers(layout, named, brokers, replicas, racks)
        for tp in named:
            before = layout[tp]
            possible = list(combinations(sorted(brokers), replicas or len(before)))
            assert tuple(sorted(plan[tp])) in possible, seed
            lowest = min(cost(ids, before, racks) for ids in possible)
            assert cost(plan[tp], before, racks) == lowest, seed
            assert before[0] not in brokers or plan[tp][0] == before[0], seed


def test_balance_separates_racks_first_and_then_evens_out_the_counts() -> None:
    for seed in SEEDS:
        random = Random(seed)
        layout, brokers, racks = draw_cluster(random)
        sizes = {tp: random.randrange(5) for tp in layout}
        plan = balance(layout, brokers, sizes, racks)
        assert balance(plan, brokers, sizes, racks) == plan, seed
        load = Counter(id for ids in plan.values() for id in ids)
        for tp, before in layout.items():
            fixed = set(before) - set(brokers)
            possible = [fixed | set(ids) for ids in combinations(brokers, len(before) - len(fixed))]
            fewest = min(pairs_in_one_rack(ids, racks) for ids in possible)
            best = [ids for ids in possible if pairs_in_one_rack(ids, racks) == fewest]
            assert len(plan[tp]) == len(before) and set(plan[tp]) in best, seed
            for source, target in permutations(brokers, 2):
                if source in plan[tp] and set(plan[tp]) ^ {source, target} in best:
                    assert load[source] - load[target] < 2, seed


def test_a_new_broker_takes_replicas_only_from_its_own_rack() -> None:
    layout = orders(*[[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 4)
    plan = balance(layout, [1, 2, 3, 4], {}, TWO_IN_A)
    assert Counter(id for ids in plan.values() for id in ids) == {1: 6, 2: 12, 3: 12, 4: 6}
    assert sum(len(move.adding) for move in diff_assignments(layout, plan)) == 6


def test_balance_separates_racks_with_one_copy_for_each_partition() -> None:
    layout = orders(*[[1, 4, 2]] * 6)
    plan = balance(layout, [1, 2, 3, 4], {}, TWO_IN_A)
    assert [move.adding for move in diff_assignments(layout, plan)] == [[3]] * 6
    assert Counter(id for ids in plan.values() for id in ids) == {1: 3, 2: 6, 3: 6, 4: 3}


def test_balance_with_racks_looks_at_each_partition_only_a_few_times() -> None:
    looks = 0

    class Counted(TopicPartition):
        def __hash__(self) -> int:
            nonlocal looks
            looks += 1
            return super().__hash__()

    layout = {Counted(f"topic-{index % 20}", index): [1, 2, 3] for index in range(2_000)}
    balance({**layout}, [1, 2, 3, 4], {}, TWO_IN_A)
    assert looks < 50 * len(layout)


def test_the_warning_names_only_the_partitions_that_share_a_rack() -> None:
    assert TWO_IN_A.warning_for(orders([1, 2, 3], [1, 2, 4])) == (
        "several replicas share a rack in 1 partition (orders-1),"
        " because the brokers that can take them are in too few racks"
    )


def test_the_warning_explains_brokers_without_a_rack() -> None:
    warning = Racks({3: "a"}).warning_for(orders([1, 2, 3]))
    assert warning is not None and warning.endswith("without a rack count as one rack")


@pytest.mark.parametrize("racks", [NO_RACKS, TWO_IN_A])
def test_there_is_no_warning_without_a_shared_rack(racks: Racks) -> None:
    assert racks.warning_for(orders([1, 2, 3])) is None
