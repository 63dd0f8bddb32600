"""The verdict of `kcluster test-app` and its exit code, for what the trials have left."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterable
from concurrent import futures
from pathlib import Path
from traceback import walk_stack
from typing import Any

import pytest

import kcluster
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_UNHEALTHY, CheckFailed, InvalidInput, Unhealthy
from kcluster.tools.trials import engine
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    FaultEnded,
    History,
    Rebalanced,
    Refusal,
)
from kcluster.tools.trials.program_checks.results import FindingKind, ResultRecord
from kcluster.tools.trials.program_checks.scenarios import NAMES, SCENARIOS
from kcluster.tools.trials.runs.run import ProgramExited, RunsCancelled
from kcluster.tools.trials.scenario_steps import STEPS
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from kcluster.tools.trials.scheduling import trial_runner
from kcluster.tools.trials.scheduling.trial_runner import run_in_parallel
from tests.support.histories import At, finishes, forever
from tests.support.trials import COUNT, Scripted, results, setup_of
from tests.support.waiting import wait_until

ALL = range(COUNT)
OPTIONAL = ("deploy", "outage", "evict")
FIRST_PORTION = At(0, results={"out": results(ALL[: COUNT // 5])})
"""The program has the results of the input that it has committed before the fault."""
MISSED = FaultNotTriggered("the program wrote nothing in time")


def leaving(numbers: Iterable[int], dead_letters: list[ResultRecord] | None = None) -> list[At]:
    """Return the life of a program that commits its input, and has the results of these records."""
    outputs = {"out": results(numbers)}
    return [At(1, commits=CommitExtent.ALL, results=outputs, dead_letters=dead_letters)]


FINDINGS: dict[FindingKind, tuple[str, list[list[At]]]] = {
    FindingKind.LOST: ("hold-one", [leaving(ALL[1:])]),
    FindingKind.ABORTED: ("aborted", [leaving(ALL)]),
    FindingKind.DUPLICATES: ("no-commit", [leaving([0, *ALL])]),
    FindingKind.REORDERED: ("overtake", [leaving([4, 0, 1, 2, 3, *ALL[5:]])]),
    FindingKind.STALE: ("zombie", [leaving([*ALL, 0])]),
    FindingKind.DEAD_LETTERS: ("refuse", [leaving(ALL[2:], results(ALL[:2]))]),
    FindingKind.STUCK: ("refuse", [[], leaving(ALL)]),
    FindingKind.CRASH_LOOP: ("garbage", [[FIRST_PORTION, At(1, exits=1)]] * 3),
    FindingKind.REBALANCE_EXIT: ("deploy", [[At(1, exits=1)], leaving(ALL)]),
}
"""For each kind: a trial that finds it, and what the program does after each start."""


def finds(app: Scripted, kind: FindingKind) -> str:
    trial, lifetimes = FINDINGS[kind]
    app.lifetimes(trial, *lifetimes, further_events=[(Rebalanced, {})] * (trial == "deploy"))
    return trial


def of_trial(report: dict[str, Any], name: str) -> dict[str, Any]:
    return next(trial for trial in report["trials"] if trial["name"] == name)


def kinds(report: dict[str, Any], name: str) -> dict[str, bool]:
    """Whether each finding of the trial fails."""
    return {finding["kind"]: finding["fails"] for finding in of_trial(report, name)["findings"]}


def test_an_empty_reference_is_repeated_with_time_for_late_results(app, monkeypatch) -> None:
    def run_reference(*arguments, may_be_late=False):
        history = app.run_reference(*arguments)
        if not may_be_late:
            history.results = {"out": []}
        return history

    monkeypatch.setattr(trial_runner, "run_reference", run_reference)
    _, report = app.report("--trial", finds(app, FindingKind.ABORTED))
    [finding] = of_trial(report, "aborted")["findings"]
    assert (finding["kind"], finding["count"]) == ("aborted-processed", COUNT * 2 // 5)


def test_a_program_with_the_same_results_passes_all_trials(app: Scripted) -> None:
    code, printed, notes = app.command("--expect", "exactly-once", "--strict")
    assert (code, printed.splitlines()[-1]) == (0, "exactly-once held in 15 trials")
    assert sorted(app.started) == sorted(
        ["reference", "reference", "refuse", "garbage", "deploy", "deploy", *NAMES]
    )
    assert all(f"{name}: same" in notes for name in NAMES)


@pytest.mark.extended
@pytest.mark.parametrize("kind", FINDINGS)
def test_each_expectation_is_broken_by_its_own_findings(app: Scripted, kind: FindingKind) -> None:
    exactly_once = (
        FindingKind.LOST,
        FindingKind.DUPLICATES,
        FindingKind.ABORTED,
    )
    for options, fails in (
        ((), kind is FindingKind.LOST),
        (("--expect", "exactly-once"), kind in exactly_once),
        (("--strict",), True),
        (("--fail-on", kind), True),
        (
            ("--fail-on", "Stuck, stale"),
            kind in (FindingKind.LOST, FindingKind.STUCK, FindingKind.STALE),
        ),
    ):
        trial = finds(app, kind)
        code, report = app.report(*options)
        assert kinds(report, trial)[kind] is fails
        is_broken = any(kinds(report, trial).values())
        assert (code, report["verdict"]) == ((11, "broken") if is_broken else (0, "ok"))


def test_each_scenario_has_its_steps() -> None:
    assert STEPS.keys() == SCENARIOS.keys()


# --- trials that were not triggered ----------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in NAMES if name not in OPTIONAL])
def test_a_trial_that_was_not_provoked_never_passes(app: Scripted, name: str) -> None:
    app.acks = 1
    app.isolation_level = "read_uncommitted"
    app.raises(name, MISSED, times=4 if name == "garbage" else 2)  # It has two runs.
    code, printed, _ = app.command()
    assert code == EXIT_UNHEALTHY == 10
    assert "not triggered: the program wrote nothing in time" in printed
    assert printed.splitlines()[-1] == f"no verdict: {name} could not be triggered"


@pytest.mark.extended
@pytest.mark.parametrize("name", OPTIONAL)
def test_a_trial_of_an_ordinary_day_that_was_not_provoked_takes_no_verdict_away(
    app: Scripted, name: str
) -> None:
    app.raises(name, MISSED)
    code, printed, _ = app.command()
    assert (code, printed.splitlines()[-1]) == (0, "at-least-once held in 14 trials")
    assert f"  - {name} could not be tried\n" in printed
    app.raises(name, MISSED)
    for variant in ("SIGTERM", "SIGKILL"):
        app.raises(f"{name} ({variant})", MISSED)
    assert app.command("--trial", name)[0] == 10


def test_a_trial_has_a_second_try(app: Scripted) -> None:
    app.raises("hold-one", MISSED, times=1)
    code, report = app.report()
    assert (code, of_trial(report, "hold-one")["outcome"]) == (0, "same")
    assert app.started.count("hold-one") == 2


@pytest.mark.parametrize(
    ("first", "second", "code", "count"),
    [(ALL, ALL, 0, 2), (ALL, ALL[1:], 11, 2), (ALL[1:], ALL, 11, 1)],
)
def test_a_refusal_that_may_have_been_too_short_is_repeated_unless_it_shows_a_loss(
    app: Scripted, first, second, code, count
) -> None:
    short = Refusal(seconds=4, attempt_count=0, is_outlasted=False, may_be_too_short=True)
    ends_early = [(FaultEnded, {"refusal": short})]
    tries = [{"lifetimes": [leaving(first)], "further_events": ends_early}]
    app.tries["refuse"] = iter([*tries, {"lifetimes": [leaving(second)]}])
    assert app.command("--trial", "refuse")[0] == code
    assert [is_single for _, is_single, _ in app.phases].count(False) == count


def test_a_program_that_ends_before_the_fault_has_not_passed_the_trial(app: Scripted) -> None:
    app.raises("refuse", ProgramExited("the program exited with code 1 without a fault"))
    code, report = app.report()
    assert (code, of_trial(report, "refuse")["outcome"]) == (10, "not-provoked")


def test_the_verdict_does_without_leader_if_the_program_has_acks_all(app: Scripted) -> None:
    app.raises("leader", MISSED)
    code, printed, _ = app.command()
    assert (code, printed.splitlines()[-1]) == (0, "at-least-once held in 14 trials")
    app.raises("leader", MISSED)
    assert app.command("--trial", "leader")[0] == 10


@pytest.mark.parametrize(
    ("kind", "code"), [(FindingKind.DUPLICATES, 0), (FindingKind.REORDERED, 10)]
)
def test_the_verdict_does_without_a_trial_whose_finding_another_one_has(
    app: Scripted, kind: FindingKind, code: int
) -> None:
    finds(app, kind)
    app.raises("lost-answer", MISSED)
    assert app.command()[0] == code


@pytest.mark.parametrize("name", ["hold-one", "no-commit"])
def test_the_verdict_always_needs_two_trials(app: Scripted, name: str) -> None:
    app.leaves("lost-answer", results([0, *ALL]))
    app.raises(name, MISSED)
    assert app.command()[0] == 10


def test_a_loss_counts_although_another_trial_was_not_provoked(app: Scripted) -> None:
    finds(app, FindingKind.LOST)
    app.raises("no-commit", MISSED)
    assert app.command()[0] == EXIT_CHECK_FAILED == 11


@pytest.mark.parametrize(
    ("options", "is_stopped"), [((), True), (("--trial=hold-one", "--trial=evict"), False)]
)
def test_a_loss_ends_the_other_runs_unless_the_trials_are_named(
    app: Scripted, monkeypatch: pytest.MonkeyPatch, options, is_stopped
) -> None:
    def run_scenario(setup, profile, history, *arguments, **more):
        if history.trial.scenario_id == "evict" and is_stopped:
            assert setup.stops.wait(10)
            raise RunsCancelled
        app.run_scenario(setup, profile, history, *arguments, **more)

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    finds(app, FindingKind.LOST)
    code, report = app.report(*options)
    assert (code, "a record was lost" in of_trial(report, "evict")["reason"]) == (11, is_stopped)
    assert ("evict" in report["unfinished_trials"]) is is_stopped
    assert "hold-one" not in report["unfinished_trials"]


@pytest.mark.parametrize(("third_minute", "code"), [(1, 11), (3, 0)])
def test_a_loss_with_new_values_ends_the_runs_once_a_reference_has_confirmed_it(
    app: Scripted, monkeypatch: pytest.MonkeyPatch, third_minute: int, code: int
) -> None:
    def run_scenario(setup, *arguments, **more):
        if setup.stops.is_set():
            raise RunsCancelled
        app.run_scenario(setup, *arguments, **more)

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    app.references = [results(minute=1), results(minute=1), results(minute=third_minute)]
    app.leaves("hold-one", results(minute=2))
    assert app.command("--jobs", "1")[0] == code
    assert ("refuse" in app.started, app.started.count("reference")) == (code == 0, 3)


def test_the_most_revealing_trials_come_first_and_then_the_quickest(app: Scripted) -> None:
    app.command("--jobs", "1")
    trials = [name for name in app.started if name != "reference"]
    assert (trials[:2], trials[-2:]) == (["hold-one", "refuse"], ["outage", "refuse"])


def test_a_trial_that_does_not_apply_is_not_run_and_is_no_verdict_alone(app: Scripted) -> None:
    app.has_group = False
    code, report = app.report()
    assert (code, of_trial(report, "zombie")["outcome"]) == (0, "not-applicable")
    assert "zombie" not in app.started
    assert app.command("--trial", "zombie")[0] == 10


@pytest.mark.parametrize(("broker_count", "roles"), [(1, []), (3, ["leader", "group coordinator"])])
def test_a_broker_stays_down_only_if_there_are_others(app: Scripted, broker_count, roles) -> None:
    app.broker_count = broker_count
    trials = app.report("--trial", "outage")[1]["trials"]
    assert [trial["variant"] for trial in trials if trial["outcome"] == "same"] == ["", *roles]


def test_input_that_is_not_json_gets_only_the_tombstone(app: Scripted) -> None:
    Path("in.jsonl").write_text('{"key": null, "value": "text"}\n' * COUNT)
    code, report = app.report("--trial", "garbage")
    assert (code, [trial["about"] for trial in report["trials"]]) == (
        0,
        ["one record has no value"],
    )
    assert app.started.count("garbage") == 1


# --- trials that were not compared, or could not have shown a loss --------------------------


@pytest.mark.extended
@pytest.mark.parametrize("kind", [FindingKind.STUCK, FindingKind.CRASH_LOOP])
@pytest.mark.parametrize("name", NAMES)
def test_only_the_malformed_record_may_keep_a_program_from_finishing(
    app: Scripted, name: str, kind: FindingKind
) -> None:
    exit_code = 1 if kind is FindingKind.CRASH_LOOP else None
    app.lifetimes(name, *forever([FIRST_PORTION, At(1, exits=exit_code)]))
    code, printed, _ = app.command()
    assert code == (0 if name == "garbage" else 10)
    assert f"in {name}, the program did not finish its work" in printed.splitlines()[-1]
    assert "; not compared" in printed


def test_a_program_that_was_restarted_after_a_stall_is_compared(app: Scripted) -> None:
    app.lifetimes("refuse", [], leaving(ALL[1:]))
    assert kinds(app.report()[1], "refuse") == {"lost": True, "stuck": False}


def test_no_trial_passes_if_the_first_fifth_of_the_input_has_all_results(app: Scripted) -> None:
    app.references = [results(ALL[:4])] * 3
    code, report = app.report()
    outcomes = {trial["outcome"] for trial in report["trials"]}
    assert (code, outcomes) == (10, {"inconclusive", "not-applicable"})
    assert set(app.started) == {"reference"}


@pytest.mark.parametrize("count", [5, 6, 11, 17, COUNT])
def test_the_single_record_is_the_last_one_that_has_a_result(app: Scripted, count: int) -> None:
    """Equal results need a run with a single record, because a duplicate could hide a loss."""
    app.references = [results([0] * count)] * 3
    assert app.command("--trial", "hold-one")[0] == 0
    assert [phases.under for _, is_single, phases in app.phases if is_single] == [[("in", count)]]


def test_few_trials_get_later_input_if_that_could_hide_a_loss(app: Scripted) -> None:
    app.references = [results([0] * COUNT)] * 3
    assert app.command()[0] == 0
    followed = {name for name, _, phases in app.phases if phases.after}
    assert followed == {"zombie", "aborted", "outage"}


@pytest.mark.parametrize(
    ("second", "code"), [({"lifetimes": [finishes({"out": []})]}, 11), (MISSED, 10)]
)
def test_a_trial_passes_only_if_its_run_with_a_single_record_does(
    app: Scripted, second: Any, code: int
) -> None:
    app.references = [results([0] * COUNT)] * 3
    app.tries["hold-one"] = iter([{}, second, second])
    exit_code, report = app.report("--trial", "hold-one", "--jobs", "1")
    assert (exit_code, len(report["trials"])) == (code, 1)


def test_records_in_another_topic_that_are_no_dead_letters_give_no_verdict(app: Scripted) -> None:
    errors = [ResultRecord.parse(0, None, "a write has failed", {})] * 2
    app.lifetimes("refuse", leaving(ALL[2:], errors))
    code, report = app.report()
    assert (code, of_trial(report, "refuse")["outcome"]) == (10, "inconclusive")
    app.lifetimes("refuse", leaving(ALL[3:], errors))
    assert app.command()[0] == 11


@pytest.mark.parametrize(("seconds", "jobs"), [(0.5, 10), (7.5, 5), (20, 2), (100, 2)])
def test_fewer_runs_are_at_once_if_the_program_needs_much_processor_time(
    seconds: float, jobs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine.platform, "usable_cpu_count", lambda: 2)
    monkeypatch.setattr(engine, "CLUSTER_BYTES", 1)
    reference = History(processor_s=seconds)
    assert engine._max_parallel_runs(setup_of(), reference) == jobs


# --- what is no finding ---------------------------------------------------------------------


@pytest.mark.parametrize("name", ["zombie", "garbage"])
def test_new_values_are_checked_with_a_third_reference(app: Scripted, name: str) -> None:
    app.references = [results(minute=1), results(minute=1), results(minute=3)]
    app.leaves(name, results(minute=2))
    code, report = app.report("--strict")
    assert (code, report["outputs"][0]["varying"]) == (0, ["value.minute"])
    assert app.started.count("reference") == 3


def test_a_field_that_varies_only_under_faults_can_be_ignored(app: Scripted) -> None:
    app.references = [results(tries={"count": 1})] * 3
    app.leaves("refuse", results(tries={"count": 2}))
    assert app.command("--strict")[0] == 11
    app.leaves("refuse", results(tries={"count": 2}))
    code, report = app.report("--strict", "--ignore", "value.tries")
    assert (code, report["outputs"][0]["varying"]) == (0, ["value.tries.count"])


@pytest.mark.parametrize(
    ("field", "problem"), [("value.i", "they have key, value.id"), ("value", "value.id")]
)
def test_an_ignored_field_must_exist_and_leave_something_to_compare(
    app: Scripted, field: str, problem: str
) -> None:
    code, report = app.report("--ignore", field)
    assert (code, problem in report["problem"]) == (10, True)


def test_an_input_that_was_not_acknowledged_is_not_lost(app: Scripted) -> None:
    app.leaves("hold-one", results(ALL[5:]), rejected=[("in", line) for line in range(1, 6)])
    assert app.command("--strict")[0] == 0


# --- no verdict -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("first", "second", "problem"),
    [
        (results(), results(range(100, 120)), "differ from run to run"),
        ([], [], "has no results"),
        (results(), Unhealthy("no group reads in-0"), "no group reads in-0"),
    ],
    ids=["other results", "no results", "does not read"],
)
def test_no_trial_runs_without_references_that_agree(
    app: Scripted, first: Any, second: Any, problem: str
) -> None:
    app.references = [first, second]
    code, report = app.report()
    assert (code, report["verdict"], report["trials"]) == (10, "incomplete", [])
    assert problem in report["problem"]
    assert set(app.started) == {"reference"}


@pytest.mark.parametrize(
    ("error", "code_with_loss", "code_without"),
    [(Unhealthy("no group reads in-0"), 11, 10), (KeyboardInterrupt(), 130, 130)],
    ids=["failed start", "Ctrl-C"],
)
def test_what_was_proved_stays_in_the_report_when_all_runs_are_ended(
    app: Scripted, error: BaseException, code_with_loss: int, code_without: int
) -> None:
    options = ("--trial", "hold-one", "--trial", "aborted", "--jobs", "1")
    app.raises("aborted", error)
    code, report = app.report(*options)
    assert (code, report["verdict"]) == (code_without, "incomplete")
    assert of_trial(report, "hold-one")["outcome"] == "same"

    finds(app, FindingKind.LOST)
    code, report = app.report(*options)
    assert (code, report["verdict"]) == (code_with_loss, "broken")
    assert kinds(report, "hold-one") == {"lost": True}
    assert report["problem"]


@pytest.mark.parametrize("options", [(), ("--last-value", "out")])
def test_a_hint_suggests_last_values_unless_they_are_compared(app: Scripted, options) -> None:
    app.references = [results(), results(range(3))]
    hint = app.report(*options)[1]["hint"]
    assert "--results" in hint
    assert ("--last-value" in hint) is (not options)


@pytest.mark.parametrize("option", ["--results", "--last-value"])
def test_a_misspelled_output_gives_no_verdict(app: Scripted, option: str) -> None:
    code, report = app.report(option, "uot")
    assert code == 10
    assert report["problem"].splitlines() == [
        "the program has no results in uot without a fault",
        "it writes to audit, out" if option == "--results" else "it writes to out",
    ]


# --- options, and the call from Python ------------------------------------------------------


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--trial", "hold-on"], "--trial hold-one"),
        (["-i", "orders.jsonl"], "TOPIC=FILE"),
        (["-i", "in=in.jsonl"], "has a file already"),
        (["-i", "other=missing.jsonl"], "cannot read missing.jsonl"),
        (["--keep"], "one trial"),
        (["--expect", "at-most-once"], "at-least-once"),
        (["--jobs", "0"], "--jobs"),
        (["--fail-on", "stall"], "crash-loop, rebalance-exit, and not 'stall'"),
        (["--refuse-for", "0s"], "above 0"),
    ],
    ids=str,
)
def test_a_wrong_option_starts_nothing(app: Scripted, options: list[str], message: str) -> None:
    code, printed, notes = app.command(*options)
    assert (code, printed, app.started) == (2, "", [])
    assert message in notes


def test_options_can_stand_in_kcluster_toml_and_typed_ones_win(app: Scripted) -> None:
    Path("kcluster.toml").write_text('[test-app]\nexpect = "exactly-once"\ntrial = ["no-commit"]')
    finds(app, FindingKind.DUPLICATES)
    code, report = app.report()
    assert (code, [trial["name"] for trial in report["trials"]]) == (11, ["no-commit"])
    finds(app, FindingKind.DUPLICATES)
    assert app.command("--expect", "at-least-once")[0] == 0


def test_run_trials_returns_only_if_the_expectation_has_held(app: Scripted) -> None:
    arguments = (["app"], {"in": "in.jsonl"})
    assert len(kcluster.run_trials(*arguments, trials=["refuse", "refuse"]).trials) == 1
    finds(app, FindingKind.LOST)
    with pytest.raises(CheckFailed, match="at-least-once failed in hold-one: lost") as error:
        kcluster.run_trials(*arguments)
    assert 'k0: {"id": 0}' in error.value.why and "with librdkafka: " in error.value.why
    app.raises("hold-one", MISSED)
    with pytest.raises(Unhealthy, match="no verdict"):
        kcluster.run_trials(*arguments)
    with pytest.raises(InvalidInput, match="there is no trial"):
        kcluster.run_trials(*arguments, trials=["kill"])


def test_a_signal_that_the_thread_of_a_run_receives_stops_the_runs() -> None:
    setup = setup_of()
    main_id = threading.get_ident()
    was_stopped = []

    def is_main_thread_waiting() -> bool:
        frames = [frame.f_code for frame, _ in walk_stack(sys._current_frames()[main_id])]
        return frames[0] is threading.Condition.wait.__code__ and futures.wait.__code__ in frames

    def run() -> None:
        wait_until(is_main_thread_waiting, "the main thread waits for the runs")
        signal.pthread_kill(threading.get_ident(), signal.SIGINT)
        was_stopped.append(setup.stops.wait(10))

    with pytest.raises(KeyboardInterrupt):
        run_in_parallel(setup, [run], 1)
    assert was_stopped == [True]


@pytest.mark.parametrize("reaction", [[], [At(90, exits=1)]], ids=["hangs", "exits"])
def test_a_failed_probe_does_not_hide_what_the_program_loses_at_a_restart(app, reaction):
    first_life = [At(1, results={"out": results()}), *reaction]
    lifetimes = [first_life, *forever(finishes({"out": results(range(COUNT - 1))}))]
    app.tries["hold-one"] = iter([{"lifetimes": lifetimes}] * 2)
    code, report = app.report("--trial", "hold-one")
    assert app.started.count("hold-one") == 2
    assert code == 11
    assert "lost" in [finding["kind"] for finding in report["trials"][0]["findings"]]


@pytest.mark.parametrize(("reaction", "code"), [([], 11), ([At(90, exits=1)], 0)])
def test_a_program_that_exits_at_its_probe_is_not_stuck(app, reaction, code):
    idle = [At(1, results={"out": results()})]
    without_probe = {"lifetimes": [idle, finishes({"out": results()})]}
    app.tries["hold-one"] = iter([{"lifetimes": [[*idle, *reaction]]}, without_probe])
    assert app.report("--trial", "hold-one", "--strict")[0] == code


def test_an_exit_at_a_probe_does_not_excuse_a_later_hang_without_results(app):
    exits = {"lifetimes": [[At(1, results={"out": results()}), At(90, exits=1)]]}
    hangs = {"lifetimes": [[], finishes({"out": results()})]}
    app.tries["hold-one"] = iter([exits, hangs])
    assert app.report("--trial", "hold-one", "--strict")[0] == 11
