"""Trials in worker processes, and the results file. A worker that hangs or dies fails only its
seed.
"""

import subprocess
import sys
from pathlib import Path

import msgspec
import psutil
import pytest

from kcluster.errors import UsageError
from kcluster.sim.results import ResultsFile, ResultsHeader, summarize
from kcluster.sim.runner import WorkerPool, WorkerStartFailed
from kcluster.sim.simulation import Simulation
from kcluster.sim.trial import DIED, HUNG, SimFailure, SimTrial, TrialOutcome, run
from tests.support.seeds import quick_first

LIMIT_S = 50.0
TOY = """
import os, signal, sys
print("ready", flush=True)
for line in sys.stdin:
    seed = int(line.split('"seed":')[1].split(",")[0].rstrip("}\\n"))
    if seed == 2:
        print("waits for what never comes", file=sys.stderr, flush=True)
        signal.pause()
    if seed == 3:
        print("out of memory, say", file=sys.stderr, flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
    print('{"seed":%d,"digest":"toy"}' % seed, flush=True)
"""
"""A worker without a simulation: seed 2 hangs, seed 3 dies."""


def children() -> list[psutil.Process]:
    return psutil.Process().children()


def toys(jobs: int, limit_s: float) -> WorkerPool:
    return WorkerPool(jobs, limit_s, command=(sys.executable, "-c", TOY))


@pytest.mark.parametrize("jobs", quick_first([2, 1, 8], 1))
def test_a_worker_that_hangs_or_dies_is_the_failure_of_its_own_seed(jobs):
    before = children()
    with toys(jobs, 3.0) as workers:
        outcomes = {
            trial.seed: out for trial, out in workers.run([SimTrial(seed) for seed in range(8)])
        }
    assert sorted(outcomes) == list(range(8))
    assert {seed: out.failure.kinds for seed, out in outcomes.items() if out.failure} == {
        2: [HUNG],
        3: [DIED],
    }
    assert "waits for what never comes" in outcomes[2].failure.message
    assert "SIGKILL" in outcomes[3].failure.message
    assert "out of memory, say" in outcomes[3].failure.message
    assert children() == before


def test_no_worker_stays_after_a_run_that_was_not_finished():
    before = children()
    with toys(2, LIMIT_S) as workers:
        next(workers.run([SimTrial(seed) for seed in (0, 2, 2)]))
        assert len(children()) > len(before)
    assert children() == before


def test_a_new_run_gets_no_outcomes_of_an_unfinished_one():
    with toys(2, LIMIT_S) as workers:
        next(workers.run([SimTrial(seed) for seed in (0, 2, 2)]))
        assert [out.seed for _, out in workers.run([SimTrial(7)])] == [7]


def test_a_worker_that_cannot_start_is_an_error_and_no_failure_of_a_trial():
    command = (sys.executable, "-c", "raise SystemExit('no simulation here')")
    with (
        WorkerPool(2, LIMIT_S, command=command) as workers,
        pytest.raises(WorkerStartFailed, match="no simulation here"),
    ):
        list(workers.run([SimTrial(1)]))


@pytest.mark.extended
def test_a_worker_has_the_same_outcomes_as_this_process():
    trials = [SimTrial(seed, fault_ms=500) for seed in (17, 18)]
    with WorkerPool(2, LIMIT_S) as workers:
        outcomes = dict(workers.run(trials))
    assert outcomes == {trial: run(trial) for trial in trials}


@pytest.mark.extended
def test_a_time_limit_of_centuries_changes_no_outcome():
    trial = SimTrial(17, fault_ms=500)
    with WorkerPool(1, 100_000 * 86_400) as workers:
        assert dict(workers.run([trial])) == {trial: run(trial)}


STARTER = """
import subprocess, sys
worker = subprocess.Popen(
    [sys.executable, "-m", "kcluster.sim.worker", "600"],
    stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
)
worker.stdout.readline()
worker.stdin.write(b'{"seed":1,"fault_ms":3600000}\\n')
worker.stdin.flush()
print(worker.pid, flush=True)
worker.wait()
"""
"""Starts a worker with a trial of an hour of simulated time."""


def test_a_worker_ends_when_its_starter_has_ended():
    starter = subprocess.Popen(
        [sys.executable, "-c", STARTER], stdout=subprocess.PIPE, start_new_session=True
    )
    with starter:
        assert starter.stdout is not None
        worker = psutil.Process(int(starter.stdout.readline()))
        starter.kill()
    try:
        assert psutil.wait_procs([worker], 20)[1] == []
    finally:
        if worker.is_running():
            worker.kill()


def test_a_fault_is_described_without_what_follows_from_it():
    cluster = Simulation(1).cluster
    cluster.start(1)
    cluster.lose_power(1)
    assert any(" ended " in line for line in cluster.journal)
    assert cluster.fault_effects == {0: ["lose power 1"]}


# --- results ----------------------------------------------------------------------------------

HEADER = ResultsHeader("code", 12_000, "")


def test_results_are_read_again_without_an_incomplete_last_line(tmp_path: Path):
    path = tmp_path / "seeds"
    bad = TrialOutcome(2, digest="b", failure=SimFailure(["INV-3"], "it differs"))
    with ResultsFile.open(path, HEADER) as results:
        results.add(TrialOutcome(1, digest="a", steps=10))
        results.add(bad)
    with path.open("ab") as file:
        file.write(msgspec.json.encode(TrialOutcome(3, digest="c"))[:-5])
    with ResultsFile.open(path, HEADER) as results:
        assert results.outcomes == {1: TrialOutcome(1, digest="a", steps=10), 2: bad}
        results.add(TrialOutcome(3, digest="again"))
    with ResultsFile.open(path, HEADER) as results:
        assert [out.digest for out in results.outcomes.values()] == ["a", "b", "again"]


@pytest.mark.parametrize(
    ("other", "why"),
    [
        (ResultsHeader("new code", 12_000, ""), "the code has changed"),
        (ResultsHeader("code", 500, ""), "--fault-ms 12000 then, 500 now"),
        (ResultsHeader("code", 12_000, "KIP-101"), "--mutant 'none' then, 'KIP-101' now"),
    ],
)
def test_results_of_another_run_are_refused(tmp_path: Path, other: ResultsHeader, why: str):
    ResultsFile.open(tmp_path / "seeds", HEADER).close()
    with pytest.raises(UsageError) as refused:
        ResultsFile.open(tmp_path / "seeds", other)
    assert why in refused.value.why


@pytest.mark.parametrize("content", [b"a diary\n", b"a diary", b'{"seed":1}\n'])
def test_a_file_without_results_is_refused_and_not_changed(tmp_path: Path, content: bytes):
    path = tmp_path / "diary"
    path.write_bytes(content)
    with pytest.raises(UsageError, match="holds no results"):
        ResultsFile.open(path, HEADER)
    assert path.read_bytes() == content


def test_two_runs_do_not_share_a_file(tmp_path: Path):
    with (
        ResultsFile.open(tmp_path / "seeds", HEADER),
        pytest.raises(UsageError, match="is in use"),
    ):
        ResultsFile.open(tmp_path / "seeds", HEADER)


def test_a_summary_counts_the_wanted_seeds_and_has_faults_that_never_happened():
    outcomes = [
        TrialOutcome(
            2,
            digest="b",
            steps=20,
            simulated_ms=200,
            faults={"kill": 2},
            failure=SimFailure(["duplicate"], "twice"),
        ),
        TrialOutcome(
            1, digest="a", steps=10, simulated_ms=100, faults={"kill": 1}, reached={"Truncated": 3}
        ),
        TrialOutcome(9, digest="c", steps=90, simulated_ms=900, faults={"kill": 9}),
    ]
    summary = summarize(SimTrial(0, mutant="a mutant"), range(1, 4), outcomes, 1, 2.0)
    assert (summary.seeds, summary.seeds_wanted, summary.seeds_now) == (2, 3, 1)
    assert (summary.steps, summary.simulated_ms, summary.seeds_per_minute) == (30, 300, 30.0)
    assert summary.faults["kill"] == 3
    assert summary.faults["pause"] == 0
    assert summary.reached["Truncated"] == 3
    [failed] = summary.failures
    assert failed.replay == "kcluster sim --seed 2 --mutant 'a mutant'"
