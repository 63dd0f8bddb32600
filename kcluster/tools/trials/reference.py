"""Runs the program without faults, and learns what it reads and writes.

The references differ in what must not matter: in their offsets, and in the portions in which the
input comes. What differs in their results then is left out of the comparison (`results.py`).
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Container, Sequence
from typing import Final

import msgspec

from kcluster.basics.model import TopicPartition, first_names
from kcluster.errors import Unhealthy
from kcluster.tools.trials.causes import Usage
from kcluster.tools.trials.feeders import CommandFeeder, Item, TopicFeeder
from kcluster.tools.trials.plan import Plan
from kcluster.tools.trials.results import FIELDS_NAMED, Output, Result, learn
from kcluster.tools.trials.run import STATE, Run, Setup, running, stale_state

BORDERS: Final = (0.2, 0.55, 0.35)
"""The share of the input in the first portion of each reference."""

INNER_WORDS: Final = ("changelog", "repartition", "subscription-re")
"""Kafka Streams and Quix Streams have one of these, and the id of their group, in the names of
topics that they keep for themselves."""


class Observed(msgspec.Struct, frozen=True):
    """What one reference has shown."""

    results: dict[str, list[Result]]
    """By the name of the output."""
    ends: dict[TopicPartition, int]
    groups: list[str]
    is_share_group: bool
    commit_s: float
    usages: set[Usage]
    rss_bytes: int


class Reference(msgspec.Struct, frozen=True):
    """What all references have shown."""

    first: Observed
    outputs: list[Output]

    @property
    def topics(self) -> list[str]:
        """The output topics, those with the most results first."""
        names = [output.name for output in self.outputs if output.name != STATE]
        return sorted(names, key=lambda name: -len(self.first.results.get(name, ())))

    def busiest(self, topic: str) -> TopicPartition:
        """The partition of an output topic that has the most results."""
        counts = Counter(result.partition for result in self.first.results[topic])
        return TopicPartition(topic, max(sorted(counts), key=counts.__getitem__))


def observe(setup: Setup, number: int, only: Container[int] | None = None) -> Observed:
    """Run the reference with this number, from 0. `only` has the lines of the input to use, if not
    all. Raises Unhealthy when the program does not do its work."""
    with running(setup, "reference") as run:
        feeder = run.feeder
        if number and isinstance(feeder, TopicFeeder):
            feeder.skip_offsets()
        run.begin()
        run.check_first_state()

        def portion(begin: float, end: float) -> list[Item]:
            items = run.portion(begin, end)
            return items if only is None else [item for item in items if item[1].number in only]

        run.send(portion(0, BORDERS[number]))
        _expect(run, lambda: feeder.is_nearly_confirmed)
        # The program has just committed, so the next commit shows its interval.
        sent_s, position = time.monotonic(), feeder.position
        run.send(portion(BORDERS[number], 1))
        _expect(run, lambda: feeder.position != position or feeder.is_confirmed)
        commit_s = time.monotonic() - sent_s
        setup.commit_s = max(setup.commit_s, commit_s)
        _expect(run, lambda: run.is_done(setup.plan.settle))
        if isinstance(feeder, CommandFeeder) and len(feeder.acknowledged) < feeder.position:
            what = "the program does not acknowledge each input without a fault"
            raise Unhealthy(what, feeder.refusal)
        return Observed(
            {name: run.results(name) for name in _outputs(run)},
            run.ends,
            [group.group for group in feeder.groups],
            feeder.is_share_group,
            commit_s,
            run.usages,
            run.programs.rss_bytes(),
        )


def _expect(run: Run, is_over: Callable[[], object]) -> None:
    if run.wait(is_over) and run.instance.exit_code is None:
        return
    feeder = run.feeder
    if isinstance(feeder, CommandFeeder) and not feeder.acknowledged:
        raise run.failure(feeder.refusal)
    if feeder.is_nearly_confirmed:
        raise run.failure("the program still writes; --results TOPIC names the topics with results")
    raise run.failure(f"the program has confirmed only {feeder.position_text}")


def _outputs(run: Run) -> list[str]:
    """The topics with results, and the state."""
    groups = [group.group for group in run.feeder.groups]

    def is_inner(topic: str) -> bool:
        has_word = any(word in topic for word in INNER_WORDS)
        return topic == "_schemas" or (has_word and any(group in topic for group in groups))

    counts = Counter({topic: -len(given) for topic, given in run.setup.project.records.items()})
    for tp, end in run.ends.items():
        counts[tp.topic] += end
    written = {topic for topic in +counts if not is_inner(topic)}
    return sorted(run.plan.outputs or written) + ([STATE] if run.plan.state else [])


def reference_of(setup: Setup, runs: Sequence[Observed]) -> Reference:
    """Raises Unhealthy when the runs give nothing to compare with."""
    plan, first = setup.plan, runs[0]
    names = sorted({name for run in runs for name in run.results if run.results[name]})
    if empty := {*plan.outputs, *plan.last_value, *first.results.keys() & {STATE}} - {*names}:
        if written := sorted({tp.topic for tp, end in first.ends.items() if end} - empty):
            what = f"the program has no results in {min(empty)} without a fault"
            raise Unhealthy(what, f"it writes to {first_names(written, FIELDS_NAMED)}")
        raise _no_results(plan, f" in {min(empty)}")
    if not names:
        raise _no_results(plan, "")
    fields = {
        field for results in first.results.values() for one in results for field in one.fields
    }
    ignored = {field for name in plan.ignore for field in _named(name, fields)}
    outputs = [
        learn(
            name,
            [run.results.get(name, []) for run in runs],
            by_last_value=name in plan.last_value,
            may_have_order=not first.is_share_group,
            ignored=ignored,
        )
        for name in names
    ]
    for output in outputs:
        before = output.marks(setup.first_state or ())
        if output.name == STATE and before == output.marks(output.results):
            raise stale_state()
    return Reference(first, outputs)


def _named(name: str, fields: set[str]) -> set[str]:
    """The field that `--ignore` names, or the fields inside it. Raises Unhealthy for none."""
    if named := {each for each in fields if f"{each}.".startswith((f"{name}.", f"{name}["))}:
        return named
    why = f"they have {first_names(sorted(fields), 3 * FIELDS_NAMED)}"
    raise Unhealthy(f"the results have no field {name!r} to ignore", why)


def _no_results(plan: Plan, where: str) -> Unhealthy:
    return Unhealthy(
        f"the program has no results{where} without a fault",
        "it has confirmed its input, and so there is nothing to compare",
        "--settle 30s if results come late"
        + ("" if plan.state else ", or --state COMMAND if they are in a database"),
    )
