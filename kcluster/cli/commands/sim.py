"""`kcluster sim`: run simulated clusters, which use the same state machines as the real processes.

--seed N              runs one seed in this process, and prints its result, or a trace with it
--seed N --shrink     searches for the fewest faults that still cause the same failure
--seeds N             runs many seeds in worker processes; an interrupted run can be continued
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer

from kcluster.basics import open_files
from kcluster.basics.command_hints import runnable
from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import Format, OutputFormat, parse_duration_ms
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.framework.printer import SCHEMA_FIELD, Table, display, print_json_or_text
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, InvalidInput

if TYPE_CHECKING:
    from rich.progress import Progress

    from kcluster.sim.results import FailedSeed, SimRunSummary
    from kcluster.sim.shrink import ShrinkAttempt, ShrinkResult
    from kcluster.sim.trial import SimTrial, TrialOutcome

app = typer.Typer()


SEEDS_MAX = 10_000_000
WORKER_DESCRIPTORS = 3
"""This process keeps the standard streams of each worker open."""
PROGRESS_S = 30.0
"""The seconds between two progress lines when there is no terminal."""
SHOWN_LINES = 12
"""How many lines of each failure's message the summary of many seeds prints. `--seed` prints the
whole message."""


@app.command()
def sim(
    seed: int | None = option("--seed N", "Run the simulation of this seed.", min=0),
    trace: bool = flag("--trace", "With --seed: print the faults and the events of the servers."),
    shrink: bool = flag(
        "--shrink", "With --seed: find the fewest faults that make the simulation fail."
    ),
    shrink_runs: int | None = option(
        "--shrink-runs N",
        "With --shrink: maximum number of simulations; 200 by default.",
        min=1,
        max=100_000,
    ),
    without: str = option(
        "--without 3,7-9,12-",
        "With --seed: leave out these faults, by their numbers in the trace.",
        default="",
    ),
    seeds: int | None = option(
        "--seeds N", "Run the simulations of N seeds.", min=1, max=SEEDS_MAX
    ),
    first: int | None = option("--from N", "With --seeds: the first seed; 1 by default.", min=0),
    jobs: int | None = option(
        "-j, --jobs N",
        "With --seeds: number of simulations at a time; by default one per CPU core.",
        min=1,
        max=256,
    ),
    resume: Path | None = option(
        "--resume FILE",
        "With --seeds: store results in this file, and skip seeds that it already has.",
    ),
    exit_first: bool = flag("-x, --exit-first", "With --seeds: stop at the first seed that fails."),
    fault_ms: int | None = option(
        "--fault-ms N",
        "How long faults happen, in ms of simulated time; 12000 by default.",
        min=0,
        max=3_600_000,
    ),
    mutant: str = option(
        "--mutant NAME|list",
        "Put a historical bug back, to see if the simulation finds it; list prints all.",
        default="",
    ),
    share_groups: int | None = option(
        "--share-groups N",
        "Number of share groups; from the third on, they have dead letters. "
        "By default the seed decides.",
        min=0,
        max=10,
    ),
    streams_groups: int | None = option(
        "--streams-groups N",
        "Number of streams groups; by default the seed decides.",
        min=0,
        max=10,
    ),
    timeout: str = option("--timeout TIME", "Maximum real time for a seed.", "5m"),
    output_format: OutputFormat = Format.TABLE,
) -> int:
    """Test kcluster itself in a simulation with faults.

    A simulated cluster writes and reads records while processes, disks and the network fail. Then
    all faults end, and the cluster has to recover. Most invariants of docs/internals/invariants.md
    in kcluster's repository are checked after every step. A seed decides everything that happens,
    so each run can be repeated. The exit code is 11 if a check fails.

    \b
    kcluster sim --seeds 1000                  # many simulations
    kcluster sim --seed 7 --trace              # one simulation, with its faults and events
    kcluster sim --mutant list                 # the bugs that the simulation has to find
    kcluster sim --seed 7 --mutant acks-all-at-write --shrink    # fewer faults, same failure
    """
    output.be_quiet_if(output_format is Format.JSON)
    if mutant == "list":
        return _list_mutants(output_format)
    if seed is None and seeds is None:
        why = "use --seed for one seed, or --seeds for many"
        raise InvalidInput("no seed is given", why, "kcluster sim --seeds 100")
    single = {"--seed": seed, "--trace": trace, "--shrink": shrink, "--without": without}
    many = {
        "--seeds": seeds,
        "--from": first,
        "--jobs": jobs,
        "--resume": resume,
        "--exit-first": exit_first,
    }
    _refuse_mixed_options(single, many)
    _refuse_mixed_options({"--trace": trace}, {"--shrink": shrink})
    if shrink_runs is not None and not shrink:
        why = "it limits the runs of --shrink"
        raise InvalidInput("--shrink-runs needs --shrink", why, "kcluster sim --seed 7 --shrink")
    limit_s = parse_duration_ms(timeout) / 1000
    if limit_s <= 0:
        raise InvalidInput("--timeout must be more than 0", "", "--timeout 5m")

    from kcluster.sim.trial import FAULT_MS, NumberRanges, SimTrial, find_mutant
    from kcluster.world.platform import usable_cpu_count

    trial = SimTrial(
        seed=seed or 0,
        fault_ms=FAULT_MS if fault_ms is None else fault_ms,
        without=str(NumberRanges.parse(without)),
        mutant=find_mutant(mutant).name if mutant else "",
        share_groups=share_groups,
        streams_groups=streams_groups,
    )
    if seeds is not None:
        start = 1 if first is None else first
        many_seeds = range(start, start + seeds)
        wanted_jobs = jobs or usable_cpu_count()
        jobs = max(open_files.count_fitting(wanted_jobs, WORKER_DESCRIPTORS), 1)
        if jobs < wanted_jobs:
            output.warning(open_files.describe_fewer_jobs(jobs, wanted_jobs))
        return _run_many_seeds(
            trial=trial,
            seeds=many_seeds,
            jobs=jobs,
            limit_s=limit_s,
            resume=resume,
            is_exit_first=exit_first,
            output_format=output_format,
        )
    if shrink:
        return _shrink_failure(trial, shrink_runs or 200, limit_s, output_format)
    return _run_one_seed(trial, output_format, is_traced=trace)


def _refuse_mixed_options(fields: dict[str, Any], others: dict[str, Any]) -> None:
    def names_of_set_options(options: dict[str, Any]) -> list[str]:
        return [name for name, v in options.items() if v is not False and v not in (None, "")]

    first = names_of_set_options(fields)
    second = names_of_set_options(others)
    if first and second:
        what = f"{first[0]} and {second[0]} cannot be used together"
        raise InvalidInput(what, "they belong to different kinds of runs", "kcluster sim --help")


def _list_mutants(output_format: Format) -> int:
    from kcluster.sim.mutants.catalog import ALL_MUTANTS

    rows = [{"name": mutant.name, "breaks": mutant.breaks} for mutant in ALL_MUTANTS.values()]
    display(output_format, Table(["MUTANT", "BREAKS"], rows), mutants=rows)
    return 0


# --- one seed ---------------------------------------------------------------------------------


def _run_one_seed(trial: SimTrial, output_format: Format, *, is_traced: bool) -> int:
    from kcluster.sim.trial import run

    journal: list[str] = []
    try:
        outcome = run(trial, journal.extend)
    except KeyboardInterrupt:
        if is_traced and output_format is not Format.JSON:
            _print_lines(journal)
        at_ms = journal[-1].split()[0] if journal else "0"
        output.note(f"stopped at {at_ms} ms of simulated time")
        return EXIT_INTERRUPTED
    result = _outcome_json(trial, outcome) | ({"trace": journal} if is_traced else {})
    view = partial(_print_outcome, trial, outcome, journal if is_traced else [])
    display(output_format, view, **result)
    return 0 if outcome.failure is None else EXIT_CHECK_FAILED


def _print_lines(lines: list[str]) -> None:
    if lines:
        output.print_document("\n".join(lines))


def _outcome_json(trial: SimTrial, outcome: TrialOutcome) -> dict[str, Any]:
    import msgspec

    return {
        **SCHEMA_FIELD,
        **msgspec.to_builtins(outcome),
        "fault_ms": trial.fault_ms,
        "without": trial.without,
        "mutant": trial.mutant,
        "share_groups": trial.share_groups,
        "streams_groups": trial.streams_groups,
        "replay": trial.replay_command(),
    }


def _print_outcome(trial: SimTrial, outcome: TrialOutcome, trace: list[str]) -> None:
    _print_lines(trace)
    what = "passed" if outcome.failure is None else f"failed: {', '.join(outcome.failure.kinds)}"
    output.print_line(
        f"seed {outcome.seed}: {what}; {outcome.simulated_ms:,} ms simulated in"
        f" {outcome.steps:,} steps, trace {outcome.digest[:12]}"
    )
    output.print_line(f"faults: {_format_counts(outcome.faults)}")
    output.print_line(f"rare states: {_format_counts(outcome.reached)}")
    if outcome.failure is None:
        took = duration_text(outcome.converged_ms)
        output.print_line(f"recovered {took} after the end of the faults")
        return
    output.print_document(outcome.failure.message)
    output.print_line(f"replay: {trial.replay_command('--trace')}")
    output.note(f"find the fewest faults: {runnable(trial.replay_command('--shrink'))}")


def _format_counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(counts.items())) or "none"


# --- shrink -----------------------------------------------------------------------------------


def _shrink_failure(trial: SimTrial, runs_max: int, limit_s: float, output_format: Format) -> int:
    from kcluster.sim.runner import WorkerPool
    from kcluster.sim.shrink import shrink

    smallest = trial

    def print_attempt(attempt: ShrinkAttempt) -> None:
        nonlocal smallest
        if attempt.fails:
            smallest = attempt.trial
        size = f"{pluralize(attempt.faults, 'fault')}, {attempt.trial.fault_ms:,} ms"
        outcome = "same failure" if attempt.fails else "not the same failure"
        output.note(f"run {attempt.number}: {size}: {outcome}")

    try:
        with WorkerPool(1, limit_s) as workers:

            def run_in_worker(candidate: SimTrial) -> TrialOutcome:
                [(_, outcome)] = workers.run([candidate])
                return outcome

            shrunk = shrink(trial, run_in_worker, runs_max=runs_max, on_attempt=print_attempt)
    except KeyboardInterrupt:
        command = runnable(smallest.replay_command("--trace"))
        output.note(f"stopped; fewest faults so far: {command}")
        return EXIT_INTERRUPTED
    result = _outcome_json(shrunk.trial, shrunk.outcome)
    result.update(runs=shrunk.runs, is_done=shrunk.is_done, is_repeatable=shrunk.is_repeatable)
    view = partial(_print_shrink_result, trial, shrunk, runs_max)
    display(output_format, view, **result, first=_outcome_json(trial, shrunk.first))
    return EXIT_CHECK_FAILED


def _print_shrink_result(trial: SimTrial, shrunk: ShrinkResult, runs_max: int) -> None:
    if not shrunk.is_done:
        runs = pluralize(runs_max, "run")
        output.note(f"stopped after {runs}; more --shrink-runs may find fewer faults")
    if not shrunk.is_repeatable:
        output.note("this failure is not repeatable: a second run did not end in the same way")
    failure = shrunk.outcome.failure or shrunk.first.failure
    assert failure is not None
    reports = shrunk.outcome.fault_reports
    output.print_line(
        f"seed {trial.seed}: {', '.join(failure.kinds)}, with {len(reports)} of"
        f" {pluralize(len(shrunk.first.fault_reports), 'fault')}, in {shrunk.trial.fault_ms:,} of"
        f" {trial.fault_ms:,} ms"
    )
    for report in reports:
        output.print_line(str(report))
    output.print_document(failure.message)
    output.print_line(f"replay: {shrunk.trial.replay_command('--trace')}")


# --- many seeds -------------------------------------------------------------------------------


def _run_many_seeds(
    trial: SimTrial,
    seeds: range,
    jobs: int,
    limit_s: float,
    resume: Path | None,
    is_exit_first: bool,
    output_format: Format,
) -> int:
    import msgspec

    from kcluster.sim.results import (
        ResultsFile,
        describe_failed_seed,
        make_results_header,
        summarize,
    )
    from kcluster.sim.runner import WorkerPool

    path = _new_results_path() if resume is None else resume
    is_interrupted = False
    began_s = time.monotonic()
    now = 0
    with ResultsFile.open(path, make_results_header(trial)) as results:
        todo = [seed for seed in seeds if seed not in results.outcomes]
        stored = [outcome for seed, outcome in results.outcomes.items() if seed in seeds]
        if stored:
            output.note(f"{len(stored)} of {pluralize(len(seeds), 'seed')} already in {path}")
        bad = sum(outcome.failure is not None for outcome in stored)
        trials = (msgspec.structs.replace(trial, seed=seed) for seed in todo)
        try:
            with WorkerPool(jobs, limit_s) as workers, _open_progress_bar(len(seeds)) as bar:
                bar.show(len(stored), bad, 0.0)
                for _, outcome in workers.run(trials if not (bad and is_exit_first) else ()):
                    results.add(outcome)
                    now += 1
                    if outcome.failure is not None:
                        bad += 1
                        failed = describe_failed_seed(trial, outcome.seed, outcome.failure)
                        bar.print_failure(failed)
                    bar.show(len(stored) + now, bad, now / _elapsed_s(began_s))
                    if bad and is_exit_first:
                        break
        except KeyboardInterrupt:
            is_interrupted = True
        summary = summarize(trial, seeds, results.outcomes.values(), now, _elapsed_s(began_s))
        is_over = summary.seeds == len(seeds) or bool(bad and is_exit_first)
        if resume is None and (is_over or not results.outcomes):
            path.unlink()
    print_json_or_text(output_format, partial(_print_summary, summary), summary)
    if not is_over:
        command = runnable(trial.replay_command("--resume", str(path), seeds=seeds))
        output.note(f"continue with: {command}")
    if is_interrupted:
        return EXIT_INTERRUPTED
    return EXIT_CHECK_FAILED if summary.failures else 0


def _elapsed_s(began_s: float) -> float:
    return max(time.monotonic() - began_s, 1e-6)


def _new_results_path() -> Path:
    """Return a path for the results of a run without --resume. The file is deleted when the run is
    complete."""
    import platformdirs

    directory = platformdirs.user_state_path("kcluster", appauthor=False) / "sim"
    directory.mkdir(parents=True, exist_ok=True)
    return directory / f"{time.strftime('%Y%m%dT%H%M%S')}-{os.getpid()}.jsonl"


class _SeedProgress:
    """Prints the progress on standard error: a bar on a terminal, otherwise a line from time to
    time."""

    def __init__(self, total: int, progress: Progress | None) -> None:
        self._total = total
        self._progress = progress
        self._task = progress.add_task("", total=total) if progress is not None else None
        self._shown_s = time.monotonic()

    def show(self, done_count: int, failed: int, per_s: float) -> None:
        text = f"{failed} failed, {per_s * 60:.0f}/min"
        if self._progress is not None and self._task is not None:
            self._progress.update(self._task, completed=done_count, description=text, refresh=True)
        elif time.monotonic() - self._shown_s >= PROGRESS_S:
            self._shown_s = time.monotonic()
            output.note(f"{done_count:,} of {pluralize(self._total, 'seed')}, {text}")

    def print_failure(self, failed: FailedSeed) -> None:
        text = f"seed {failed.seed}: {', '.join(failed.kinds)}; replay: {runnable(failed.replay)}"
        if self._progress is not None:
            self._progress.console.print(text, markup=False, soft_wrap=True)
        else:
            output.note(text)


@contextmanager
def _open_progress_bar(total: int) -> Iterator[_SeedProgress]:
    if output.is_quiet() or not sys.stderr.isatty():
        yield _SeedProgress(total, None)
        return
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn
    from rich.progress import TimeRemainingColumn as Remaining

    # Without auto_refresh, rich starts no thread. The bar is drawn when a seed ends.
    with Progress(
        BarColumn(),
        MofNCompleteColumn(),
        TextColumn("seeds  {task.description}"),
        Remaining(),
        console=output.make_console(is_error=True),
        auto_refresh=False,
        transient=True,
    ) as progress:
        yield _SeedProgress(total, progress)


def _print_summary(summary: SimRunSummary) -> None:
    output.print_line(
        f"{summary.seeds:,} of {pluralize(summary.seeds_wanted, 'seed')} from {summary.first_seed},"
        f" {len(summary.failures)} failed; {summary.seeds_now:,} of them in this run, at"
        f" {summary.seeds_per_minute:,.0f} per minute"
    )
    simulated = duration_text(summary.simulated_ms)
    output.print_line(f"{summary.steps:,} steps, {simulated} of simulated time")
    for heading, counts in (("FAULT", summary.faults), ("RARE STATE", summary.reached)):
        output.print_line("")
        rows = [[name, f"{count:,}"] for name, count in counts.items()]
        output.table([heading, "TIMES"], rows, numbers=["TIMES"])
    for failure in summary.failures:
        lines = failure.message.splitlines()
        output.print_document(f"\nseed {failure.seed}: {', '.join(failure.kinds)}")
        output.print_document("\n".join(f"  {line}" for line in lines[:SHOWN_LINES]))
        output.print_line(f"  replay: {failure.replay}")
