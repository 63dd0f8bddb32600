"""The properties of seeds differ much, and their faults stay within the guarantees."""

from __future__ import annotations

import pytest

from kcluster.sim.admin_changes import JUMP_LENGTHS_MS, JUMPS
from kcluster.sim.disk_faults import CORRUPT, POWER
from kcluster.sim.faults import CLOCK_JUMP_MAX_MS, KINDS, SimFaultInjector, fault_method_name
from kcluster.sim.leader_faults import ON_ROLES
from kcluster.sim.random_options import CHANGES, SimOptions, draw_options


@pytest.fixture(scope="module")
def drawn() -> list[SimOptions]:
    """The options of the first thousand seeds."""
    return [draw_options(seed) for seed in range(1, 1001)]


def test_a_seed_has_the_same_options_every_time() -> None:
    assert draw_options(7) == draw_options(7)
    assert "\n" not in str(draw_options(7))


@pytest.mark.extended
@pytest.mark.parametrize("kind", KINDS)
def test_every_kind_of_fault_exists_in_some_seeds_and_not_in_others(
    kind: str, drawn: list[SimOptions]
) -> None:
    count = sum(kind in options.faults for options in drawn)
    assert 0.05 * len(drawn) < count < 0.9 * len(drawn)


def test_some_seeds_have_one_kind_of_fault_and_some_nearly_all(drawn: list[SimOptions]) -> None:
    counts = [len(options.faults) for options in drawn]
    assert counts.count(1) > len(drawn) / 10
    assert sum(count >= 0.8 * len(KINDS) for count in counts) > len(drawn) / 20


def test_bytes_are_lost_on_fewer_brokers_than_acknowledge_a_write(
    drawn: list[SimOptions],
) -> None:
    for options in drawn:
        lowest = min(options.min_isr, int(options.settings["min.insync.replicas"]))
        if POWER in options.faults:
            assert options.flushes or options.victims < lowest
        if CORRUPT in options.faults:
            assert options.victims < lowest


def test_no_clock_moves_far_enough_to_expire_tombstones_that_a_seed_keeps(
    drawn: list[SimOptions],
) -> None:
    furthest_ms = JUMPS * max(JUMP_LENGTHS_MS) + 2 * CLOCK_JUMP_MAX_MS
    retentions_ms = {
        int(options.settings["log.cleaner.delete.retention.ms"])
        for options in drawn
        if options.is_compacted and options.keeps_tombstones
    }
    assert min(retentions_ms) > furthest_ms


@pytest.mark.parametrize("change", CHANGES)
def test_every_change_is_in_some_seeds(change: str, drawn: list[SimOptions]) -> None:
    assert sum(change in options.changes for options in drawn) > len(drawn) / 20


def test_each_kind_of_fault_has_a_method_that_causes_it() -> None:
    methods = {name for name in vars(SimFaultInjector) if name.startswith("do_")}
    assert methods == {fault_method_name(kind) for kind in KINDS if kind not in ON_ROLES}
