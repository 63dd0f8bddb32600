"""The simulator notices each historical bug that is put back into the code.

For each mutant there is a seed that is known to notice it, or a story, or both. Seeds that take
many steps run in `make test-long`. `make mutants` searches for new seeds, and writes them into
`mutant_seeds.json`:

    python -m kcluster.sim.mutants --pin tests/sim/mutant_seeds.json

A change of a state machine changes the course of all seeds. This finds new seeds for the mutants
that their old ones no longer notice:

    python -m kcluster.sim.mutants --pin tests/sim/mutant_seeds.json --lost --starts 1
"""

import json
from pathlib import Path

import pytest

from kcluster.core.broker.broker import BrokerCore
from kcluster.sim.mutants import log
from kcluster.sim.mutants.catalog import (
    ALL_MUTANTS,
    BUGS,
    GROUP_MUTANTS,
    INEXPRESSIBLE,
    MUTANTS,
    SHARE_MUTANTS,
    STREAMS_MUTANTS,
    TRANSACTION_MUTANTS,
    MutantDetection,
    SeedSearchResult,
    cheapest_seeds,
    detect_mutant,
    format_result,
    is_caught,
)
from kcluster.sim.mutants.mutant import Mutant, patch
from tests.support.sim.story_runner import StoryRunner

QUICK_STEPS = 5_000
STORY_DIRECTORY = Path(__file__).parent.parent / "stories"
STORIES = {
    "truncates-without-dialogue": "kip-279-an-older-record-behind-a-newer-epoch",
    "joins-below-epoch-start": "bug-joined-below-the-epoch-start",
    "counts-who-diverges": "bug-counted-a-follower-before-its-truncation",
    "shrinks-at-once": "kip-497-the-controller-changes-the-isr",
    "forgets-empty-epochs": "kip-101-records-above-the-high-watermark-stay",
    "keeps-what-is-refused": "kip-903-a-restarted-broker-is-a-new-incarnation",
    "stale-broker-epoch-joins": "kip-903-a-restarted-broker-is-a-new-incarnation",
    "copies-do-not-wait": "rep-05-duplicate-waits",
    "refuses-after-the-append": "rep-12-too-few-in-sync",
    "opens-in-any-epoch": "kip-320-an-older-epoch-opens-no-stream",
    "rolls-back-what-is-unclear": "bug-withdrew-an-accepted-isr",
    "changes-without-compare-and-set": "kip-497-an-old-isr-change-is-refused",
    "asks-once-where-to-truncate": "bug-followed-this-leader-before",
    "sync-covers-too-much": "inv-18-a-sync-covers-earlier-writes",
    "completes-before-in-sync": "kip-455-replicas-move-when-the-new-ones-are-in-sync",
    "followers-keep-the-active-segment": "bug-followers-kept-deleted-records",
    "fenced-replica-joins": "bug-a-fenced-replica-joined-the-isr",
    "deletes-what-it-does-not-know": "inv-17-only-a-recorded-deletion-deletes",
    "names-the-dead": "rep-09-metadata-waits-for-an-election",
}
"""The story that fails with each of these mutants."""
PINS = json.loads((Path(__file__).parent / "mutant_seeds.json").read_text())


def test_every_known_bug_is_a_mutant_or_cannot_occur():
    named_bugs = {bug for bugs in BUGS.values() for bug in bugs}
    expressed = {bug for mutant in ALL_MUTANTS.values() for bug in mutant.bugs}
    assert not expressed & INEXPRESSIBLE.keys()
    assert named_bugs == expressed | INEXPRESSIBLE.keys()


def test_every_rule_of_replication_has_a_mutant():
    broken = {part.strip() for mutant in ALL_MUTANTS.values() for part in mutant.breaks.split(",")}
    assert {f"REP-{number}" for number in range(1, 13)} <= broken


def test_every_invariant_has_a_mutant():
    broken = {part.strip() for mutant in ALL_MUTANTS.values() for part in mutant.breaks.split(",")}
    assert {f"INV-{number}" for number in range(1, 22)} <= broken


def test_every_rule_of_transactions_that_the_simulation_checks_has_a_mutant():
    broken = {part.strip() for mutant in ALL_MUTANTS.values() for part in mutant.breaks.split(",")}
    # Tests of the log and of the group coordinator cover the other two.
    assert {f"TXN-{number}" for number in range(1, 15)} - broken == {"TXN-9", "TXN-13"}


def test_every_rule_of_share_groups_has_a_mutant():
    broken = {part.strip() for mutant in ALL_MUTANTS.values() for part in mutant.breaks.split(",")}
    assert {f"SHR-{number}" for number in range(1, 14)} <= broken


def test_every_rule_of_streams_groups_has_a_mutant():
    broken = {mutant.breaks for mutant in STREAMS_MUTANTS.values()}
    assert broken == {f"STR-{number}" for number in range(1, 7)}


def test_names_are_unique_and_have_no_spaces_or_capitals():
    parts = MUTANTS, GROUP_MUTANTS, TRANSACTION_MUTANTS, SHARE_MUTANTS, STREAMS_MUTANTS
    assert len(ALL_MUTANTS) == sum(map(len, parts))
    assert all(name == name.lower() and " " not in name for name in ALL_MUTANTS)


def test_every_mutant_has_a_seed_or_a_story_that_catches_it():
    assert PINS.keys() | STORIES.keys() == ALL_MUTANTS.keys()


@pytest.mark.extended
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.long] if pin["steps"] > QUICK_STEPS else [])
        for name, pin in sorted(PINS.items())
    ],
)
def test_a_mutant_is_caught(name):
    assert detect_mutant(ALL_MUTANTS[name], PINS[name]["seed"]) is not None


@pytest.mark.parametrize("name", STORIES)
def test_a_mutant_breaks_the_story_of_its_bug(name):
    story = (STORY_DIRECTORY / f"{STORIES[name]}.txt").read_text()
    with ALL_MUTANTS[name].apply_temporarily():
        try:
            transcript = StoryRunner().run(story)
        except AssertionError:
            # An invariant is violated, or an expectation of the story fails.
            return
    assert transcript != story


def test_a_mutant_is_removed_completely_after_its_use():
    before = [
        (patch.owner, patch.attribute, patch.owner.__dict__[patch.attribute])
        for mutant in ALL_MUTANTS.values()
        for patch in mutant.patches
    ]
    for mutant in ALL_MUTANTS.values():
        with mutant.apply_temporarily():
            pass
    assert all(owner.__dict__[name] is original for owner, name, original in before)


@pytest.mark.extended
def test_is_caught_says_whether_a_seed_catches_a_mutant():
    name = min(PINS, key=lambda name: PINS[name]["steps"])
    assert is_caught(name, PINS[name]["seed"])
    assert not is_caught("fenced-replica-joins", 5)


@pytest.mark.parametrize("file, is_caught", [(log.__file__, False), ("broker.py", True)])
def test_an_error_in_the_function_of_a_mutant_is_not_its_effect(file, is_caught):
    functions = {}
    exec(compile("def settle(self, turn): self.there_is_none", file, "exec"), functions)
    mutant = Mutant(
        "m", "", "", (), patch(BrokerCore, "after_writes", lambda _real: functions["settle"])
    )
    if is_caught:
        assert detect_mutant(mutant, 1).by == "AttributeError in a core"
    else:
        with pytest.raises(AttributeError):
            detect_mutant(mutant, 1)


def test_a_table_has_the_median_of_the_seeds_and_the_searches_without_success():
    mutant = ALL_MUTANTS["shrinks-at-once"]
    hunts = [
        SeedSearchResult(mutant.name, n, n, MutantDetection("INV-4", 100 * n, ""))
        for n in (9, 2, 4)
    ]
    assert "| 4 | INV-4 |" in format_result(mutant, hunts, is_markdown=True)
    assert cheapest_seeds(hunts) == {mutant.name: {"seed": 2, "steps": 200}}
    hunts.append(SeedSearchResult(mutant.name, 50, 50, None))
    assert "1 of 4 never" in format_result(mutant, hunts, is_markdown=False)
