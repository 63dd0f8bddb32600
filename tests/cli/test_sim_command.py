"""`kcluster sim` with one seed, many seeds and mutants. To save time, fault phases are short, and
the seeds around 17 have small clusters."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import psutil
import pytest

from kcluster.cli import main
from kcluster.sim.mutants.catalog import ALL_MUTANTS
from kcluster.sim.trial import SimTrial, TrialOutcome, run
from tests.support.cli.parsing import without_examples
from tests.support.waiting import wait_until

SHORT = ["--fault-ms", "500"]


@pytest.fixture(autouse=True)
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return tmp_path / "state"


def as_json(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, dict[str, Any]]:
    code = main.run(["sim", "-o", "json", *arguments])
    captured = capsys.readouterr()
    assert captured.err == ""
    return code, json.loads(captured.out)


# --- one seed ---------------------------------------------------------------------------------


def test_a_seed_without_failure_passes(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["sim", "--seed", "17", *SHORT]) == 0
    assert capsys.readouterr().out.startswith("seed 17: passed; ")


def test_a_trace_has_a_line_for_each_state_change(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["sim", "--seed", "17", "--trace", *SHORT]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].split(maxsplit=1) == ["0", "start coordinator incarnation 1 clean"]
    assert any("BecameLeader(topic='orders'" in line for line in lines)
    assert next(line for line in lines if line.startswith("seed 17: passed"))


def test_a_seed_in_json_has_a_schema(capsys: pytest.CaptureFixture[str]) -> None:
    code, output = as_json(capsys, "--seed", "17", "--without", "0-1", *SHORT)
    assert code == 0
    assert output["schema"] == 1
    assert output["failure"] is None
    assert output["replay"] == "kcluster sim --seed 17 --fault-ms 500 --without 0-1"
    assert {"seed", "digest", "steps", "simulated_ms", "faults", "reached"} <= output.keys()


# --- mutants ----------------------------------------------------------------------------------


def caught() -> tuple[SimTrial, TrialOutcome]:
    """A trial of a mutant that fails after more than 3 faults, and its outcome."""
    for name in ALL_MUTANTS:
        for seed in range(2, 5):
            trial = SimTrial(seed, 4000, mutant=name)
            outcome = run(trial)
            if outcome.failure is not None and len(outcome.fault_reports) > 3:
                return trial, outcome
    raise AssertionError("no mutant is caught")


@pytest.mark.extended
@pytest.mark.timeout(300)
def test_a_mutants_seed_is_shrunk_and_replays(capsys: pytest.CaptureFixture[str]) -> None:
    trial, whole = caught()
    code, small = as_json(
        capsys, *shlex.split(trial.replay_command())[2:], "--shrink", "--shrink-runs", "12"
    )
    assert code == 11
    assert small["is_repeatable"]
    assert small["first"]["digest"] == whole.digest
    assert len(small["strikes"]) < len(whole.fault_reports)
    assert whole.failure is not None
    assert set(small["failure"]["kinds"]) & set(whole.failure.kinds)

    kcluster, sim, *again = shlex.split(small["replay"])
    assert (kcluster, sim) == ("kcluster", "sim")
    code, replayed = as_json(capsys, *again)
    assert code == 11
    same = ("digest", "failure", "strikes", "steps", "mutant")
    assert [replayed[key] for key in same] == [small[key] for key in same]


@pytest.mark.extended
def test_a_seed_that_passes_cannot_be_shrunk(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["sim", "--seed", "17", "--shrink", *SHORT]) == 1
    assert "seed 17 does not fail" in capsys.readouterr().err


def test_mutants_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["sim", "--mutant", "list"]) == 0
    listing = capsys.readouterr().out
    assert all(name in listing for name in ALL_MUTANTS)
    code, output = as_json(capsys, "--mutant", "list")
    assert code == 0
    assert [mutant["name"] for mutant in output["mutants"]] == list(ALL_MUTANTS)


def test_an_unknown_mutant_lists_those_there_are(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["sim", "--seed", "1", "--mutant", "no such bug"]) == 2
    stderr = capsys.readouterr().err
    assert stderr.startswith("error: no mutant 'no such bug'")
    assert all(name in stderr for name in ALL_MUTANTS)


# --- many seeds -------------------------------------------------------------------------------


@pytest.mark.extended
def test_a_seed_that_is_done_is_not_run_again(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    path = tmp_path / "seeds"
    rest = ["--from", "16", "--resume", str(path), "-j", "1", *SHORT]
    code, output = as_json(capsys, "--seeds", "2", *rest)
    assert (code, output["seeds"], output["seeds_now"]) == (0, 2, 2)
    code, output = as_json(capsys, "--seeds", "3", *rest)
    assert (code, output["seeds"], output["seeds_now"]) == (0, 3, 1)
    assert sorted(json.loads(line)["seed"] for line in path.read_text().splitlines()[1:]) == [
        16,
        17,
        18,
    ]
    _, again = as_json(capsys, "--seeds", "3", *rest)
    assert again["seeds_now"] == 0
    same = ("steps", "simulated_ms", "faults", "reached", "failures")
    assert [again[key] for key in same] == [output[key] for key in same]


@pytest.mark.extended
def test_many_seeds_in_json_have_a_schema(capsys: pytest.CaptureFixture[str], state: Path) -> None:
    code, output = as_json(capsys, "--seeds", "1", "--from", "17", "-j", "1", *SHORT)
    assert code == 0
    assert output["schema"] == 1
    assert (output["first_seed"], output["seeds_wanted"], output["failures"]) == (17, 1, [])
    assert output["steps"] > 0
    assert 0 in output["faults"].values()
    assert list((state / "kcluster" / "sim").iterdir()) == []


def test_a_seed_that_takes_too_long_has_failed(capsys: pytest.CaptureFixture[str]) -> None:
    code, output = as_json(capsys, "--seeds", "1", "--timeout", "1ms")
    assert code == 11
    [failed] = output["failures"]
    assert failed["kinds"] == ["hung"]
    assert failed["replay"] == "kcluster sim --seed 1"


@pytest.mark.extended
def test_ctrl_c_prints_a_summary_and_the_run_can_be_continued(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    path = tmp_path / "seeds"
    command = ["--seeds", "1000", "--from", "16", "-j", "2", "--resume", str(path), *SHORT]
    process = subprocess.Popen(
        [sys.executable, "-m", "kcluster.cli.main", "sim", *command],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    wait_until(lambda: path.exists() and path.read_text().count("\n") > 1, "a seed is done")
    workers = psutil.Process(process.pid).children()
    process.send_signal(signal.SIGINT)
    out, err = process.communicate(timeout=30)
    assert process.returncode == 130
    assert "of 1,000 seeds from 16, 0 failed" in out
    assert "continue with: kcluster sim --seeds 1000 --from 16" in err
    assert workers
    assert not any(worker.is_running() for worker in workers)
    progress_text = path.read_text().count("\n") - 1
    _, output = as_json(capsys, "--seeds", "1", "--from", "16", "--resume", str(path), *SHORT)
    assert progress_text >= 1
    assert output["seeds"] == 1


# --- wrong use --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("", "no seed"),
        ("--seed 1 --seeds 2", "--seed and --seeds cannot be used together"),
        ("--seed 0 --seeds 2", "--seed and --seeds cannot be used together"),
        ("--seed 0 --from 0", "--seed and --from cannot be used together"),
        ("--seeds 2 --trace", "--trace and --seeds cannot be used together"),
        ("--seed 2 --jobs 2", "--seed and --jobs cannot be used together"),
        ("--seed 2 --trace --shrink", "--trace and --shrink cannot be used together"),
        ("--seed 2 --shrink-runs 3", "--shrink-runs needs --shrink"),
        ("--seed 2 --without x", "'x' is not a number of a fault"),
        ("--seeds 2 --resume /no/such/directory/file", "cannot open"),
        ("--seeds 2 --timeout soon", "is not a time"),
        ("--seeds 0", "0"),
    ],
)
def test_wrong_use_says_what_and_what_next(
    line: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["sim", *line.split()]) == 2
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err.startswith("error: ")
    assert message in captured.err
    assert len(without_examples(captured.err)) <= 3


def test_help_comes_without_the_simulation() -> None:
    code = (
        "import sys; from kcluster.cli import main; main.run(['sim', '--help']);"
        "print([m for m in sys.modules if m.startswith('kcluster.sim')])"
    )
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, env=os.environ
    )
    assert result.stdout.splitlines()[-1] == "[]"
    assert "kcluster sim --seed 7 --trace" in result.stdout
