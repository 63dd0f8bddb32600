"""The front ends of the loss sweep. Each carries out a fault, and returns what it has reported."""

from __future__ import annotations

import json
import logging
import os
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from logging.handlers import BufferingHandler
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, NamedTuple

from kcluster import CheckFailed
from kcluster.errors import Unhealthy
from tests.support.commands import kcluster
from tests.support.live.loss_faults import Scene
from tests.support.waiting import wait_until

CAUSE_WORDS = {
    "acks_1": "with acks=1 that its successor had not copied",
    "power_loss": "lost their power",
    "unclean_election": "elected uncleanly",
    "files": "damaged, deleted or replaced",
}

WARNING = re.compile(
    r"(up to )?([\d,]+) acknowledged records? (?:is|are) lost in "
    r"(?:\d+ partitions of )?(\S+).*because .*"
)

COMMAND_S = 120


def causes_in(reason: str) -> frozenset[str]:
    return frozenset(cause for cause, words in CAUSE_WORDS.items() if words in reason)


class LostRange(NamedTuple):
    topic: str
    offsets: range
    is_upper_bound: bool
    causes: frozenset[str]

    @classmethod
    def from_json(cls, loss: Mapping[str, Any]) -> LostRange:
        """Read an element of `losses`, of `status` or of `other_topics`."""
        assert loss["first_offset"] >= 0, f"the loss is not certain: {loss}"
        offsets = range(loss["first_offset"], loss["last_offset"] + 1)
        assert loss.get("records", len(offsets)) == len(offsets)
        causes = frozenset(loss["causes"]) if "causes" in loss else causes_in(loss["reason"])
        return cls(loss["topic"], offsets, loss["is_upper_bound"], causes)


class Total(NamedTuple):
    """The size of the losses that have the same causes."""

    records: int
    is_upper_bound: bool


Totals = dict[frozenset[str], Total]


def totals_of(ranges: Iterable[LostRange]) -> Totals:
    """Return what the warnings have to say about these losses, apart from internal topics."""
    counts: Counter[frozenset[str]] = Counter()
    upper_bounds = set()
    for lost in ranges:
        if not lost.topic.startswith("__"):
            counts[lost.causes] += len(lost.offsets)
            if lost.is_upper_bound:
                upper_bounds.add(lost.causes)
    return {causes: Total(count, causes in upper_bounds) for causes, count in counts.items()}


def totals_in(text: str) -> Totals:
    """Return what the warnings in a text say, apart from those of internal topics."""
    totals = {}
    for match in WARNING.finditer(text):
        up_to, count, first_place = match.groups()
        if not first_place.startswith("__"):
            causes = causes_in(match[0])
            assert causes not in totals, text
            totals[causes] = Total(int(count.replace(",", "")), bool(up_to))
    return totals


@dataclass(frozen=True, kw_only=True)
class Report:
    """What a front end has said. A field is None if the front end does not have it."""

    output: str
    ranges: list[LostRange] | None = None
    totals: Totals | None = None
    lost: int | None = None
    exit_code_of_run: int | None = None


FrontEnd = Callable[[Scene, Path], Report]
"""Gets the scene and a directory for its files."""


def _run_meanwhile(scene: Scene, front_end: Future[Any] | None = None) -> None:
    """Wait for the kill, and do the rest of the fault, unless the front end ends without it."""
    fault = scene.fault
    victims = fault.kill.brokers if fault.kill else ()
    wait_until(lambda: scene.have_died(victims) or (front_end and front_end.done()), "the kill")
    if not scene.have_died(victims):
        raise AssertionError(f"no broker was killed: {front_end.result()}")
    if fault.meanwhile is not None:
        fault.meanwhile(scene)


def _with_fault[T](scene: Scene, kill: Callable[[], T]) -> T:
    """Run the commands of the fault, and then `kill` in a thread."""
    for line in scene.fault.commands:
        scene.run(line)
    if scene.fault.commands:
        scene.wait_for_writes()
    with ThreadPoolExecutor(1) as threads:
        killing = threads.submit(kill)
        _run_meanwhile(scene, killing)
        return killing.result()


# --- kill-broker --------------------------------------------------------------------------


def kill_broker(scene: Scene, options: str) -> CompletedProcess[str]:
    words = f"{scene.fault.kill.line} {options} -c {scene.cluster.name}".split()
    return _with_fault(scene, partial(kcluster, *words, timeout_s=COMMAND_S))


def _report_of_run(fields: Mapping[str, Any], exit_code: int, message: str) -> Report:
    impact = fields["other_topics"]
    output = f"{message}\nverdict {fields['verdict']}, {impact}"
    assert impact["are_losses_known"], output
    assert (fields["verdict"] == "ok") == (exit_code == 0), output
    ranges = [LostRange.from_json(loss) for loss in impact["losses"]]
    return Report(output=output, ranges=ranges, exit_code_of_run=exit_code)


def kill_as_run(options: str, scene: Scene, _directory: Path) -> Report:
    result = kill_broker(scene, f"{options} -o json")
    assert result.stdout, result.stderr
    return _report_of_run(json.loads(result.stdout), result.returncode, result.stderr)


def _wait_option(scene: Scene) -> str:
    return "" if scene.fault.kill.pause_followers else "--wait elected"


def plain_kill_as_json(scene: Scene, _directory: Path) -> Report:
    result = kill_broker(scene, f"{_wait_option(scene)} -o json")
    assert result.returncode == 0, result.stderr
    fields = json.loads(result.stdout)
    assert fields["are_losses_known"], fields
    ranges = list(map(LostRange.from_json, fields["losses"]))
    return Report(output=result.stdout, ranges=ranges, lost=fields.get("lost"))


def plain_kill_as_text(scene: Scene, _directory: Path) -> Report:
    result = kill_broker(scene, _wait_option(scene))
    assert result.returncode == 0, result.stderr
    output = result.stdout + result.stderr
    if scene.fault.kill.pause_followers:
        counts = re.findall(r"has truncated (\d+) acknowledged records", result.stdout)
        return Report(output=output, lost=sum(map(int, counts)))
    return Report(output=output, totals=totals_in(result.stderr))


# --- Cluster.kill and Cluster.failover ----------------------------------------------------


@contextmanager
def _logged_warnings() -> Iterator[list[logging.LogRecord]]:
    handler = BufferingHandler(capacity=1_000)
    handler.setLevel(logging.WARNING)
    logger = logging.getLogger("kcluster")
    logger.addHandler(handler)
    try:
        yield handler.buffer
    finally:
        logger.removeHandler(handler)


def _call_in_python(scene: Scene, method: Callable[..., Any], wait: str) -> tuple[Any, str]:
    """Return the result of the method, and the warnings that it has logged."""
    kill = scene.fault.kill
    options = kill.options if kill.pause_followers else kill.options | {"wait": wait}
    with _logged_warnings() as records:
        result = _with_fault(scene, partial(method, *kill.ids, **options))
    return result, "\n".join(record.getMessage() for record in records)


def cluster_kill(scene: Scene, _directory: Path) -> Report:
    """Unlike `failover`, `kill` waits for new leaders by itself only after writes with acks=1."""
    _, warnings = _call_in_python(scene, scene.cluster.kill, wait="recovered")
    return Report(output=warnings, totals=totals_in(warnings))


def cluster_failover(scene: Scene, _directory: Path) -> Report:
    result, warnings = _call_in_python(scene, scene.cluster.failover, wait="elected")
    assert result.lost is not None, warnings
    return Report(output=warnings, totals=totals_in(warnings), lost=result.lost)


# --- scenarios ----------------------------------------------------------------------------


def _write_scenario(scene: Scene, directory: Path) -> Path:
    """Its kill is a plain one, so that only the verdict of the scenario can report a loss."""
    fault = scene.fault
    steps = [[fault.kill.line]] if fault.kill else []
    if fault.commands:
        steps.insert(0, list(fault.commands))
    lines = ['duration = "2m"', "[load]", "rate = 50"]
    for step, due in zip(steps, ['when = "the load is writing"', 'after = "1s"'], strict=False):
        lines += ["[[steps]]", due, f"run = {json.dumps(step)}"]
    path = directory / "scenario.toml"
    path.write_text("\n".join(lines))
    return path


def chaos_run(scene: Scene, directory: Path) -> Report:
    """The run ends with its program, which reads a pipe until the fault is complete."""
    pipe = directory / "pipe"
    os.mkfifo(pipe)
    scenario = _write_scenario(scene, directory)
    words = ["chaos", "run", str(scenario), "-c", scene.cluster.name, "-o", "json"]
    with ThreadPoolExecutor(1) as threads:
        with pipe.open("r+b", buffering=0):
            running = threads.submit(kcluster, *words, "--", "cat", str(pipe), timeout_s=COMMAND_S)
            _run_meanwhile(scene, running)
        result = running.result()
    assert result.stdout, result.stderr
    return _report_of_run(json.loads(result.stdout), result.returncode, result.stderr)


def cluster_chaos(scene: Scene, directory: Path) -> Report:
    chaos = scene.cluster.chaos(_write_scenario(scene, directory))
    try:
        with chaos:
            _run_meanwhile(scene)
    except (CheckFailed, Unhealthy) as error:
        return _report_of_run(chaos.report, error.exit_code, str(error))
    return _report_of_run(chaos.report, 0, "")


FRONT_ENDS: dict[str, FrontEnd] = {
    "recovered": partial(kill_as_run, "--wait recovered"),
    "check": partial(kill_as_run, "--check"),
    "times": partial(kill_as_run, "--times 2 --interval 2s --wait recovered"),
    "max-outage": partial(kill_as_run, "--max-outage 5m"),
    "chaos-run": chaos_run,
    "Cluster.chaos": cluster_chaos,
    "plain-json": plain_kill_as_json,
    "plain-text": plain_kill_as_text,
    "Cluster.kill": cluster_kill,
    "Cluster.failover": cluster_failover,
}
