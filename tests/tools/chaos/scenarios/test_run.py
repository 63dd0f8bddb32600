"""What the steps of a scenario and the user's program mean for the verdict of a run."""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest

from kcluster.basics import clock
from kcluster.cluster.chaos import ScenarioOptions
from kcluster.errors import NotFound, Unhealthy, UsageError
from kcluster.observe.files.checked_replica import Damage
from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.load.send_outcomes import OK
from kcluster.tools.chaos.reports import last_verdict
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.verdict import judge
from kcluster.tools.chaos.scenarios import run as run_module
from kcluster.tools.chaos.scenarios.run import NO_TOPIC, Progress, StepRan, run_scenario
from kcluster.tools.chaos.scenarios.scenario import LoadOptions, Scenario, ScenarioStep
from tests.support.chaos.finished_load import CLUSTER, TOPIC
from tests.support.chaos.scripted_load import ScriptedLoad
from tests.support.observe.fake_journal import NOON_MS

STEP = ScenarioStep(run="kill-broker 2", at="0s")


class FakeSteps:
    """Stands in for the `StepRunner` of a scenario with two steps."""

    def __init__(self) -> None:
        self.failed: list[str] = []
        self.failed_checks: set[str] = set()
        self.never_run: list[int] = []
        self.at_start: Callable[[], object] = lambda: None
        self.after_end: Callable[[], object] = lambda: None
        self.at_repair: Callable[[], object] = lambda: None

    def create(
        self,
        on_step: Callable[[int, str, str], None],
        is_writing: Callable[[], bool],
        **others: Any,
    ) -> FakeSteps:
        self.on_step = on_step
        self.is_writing = is_writing
        return self

    def run(self, is_over: Callable[[], bool]) -> None:
        self.at_start()
        assert clock.wait_until(is_over, 10, 0.001), "the run does not end"
        self.after_end()

    def failures(self) -> list[str]:
        return self.failed

    def steps_never_run(self) -> list[int]:
        return self.never_run

    def repair_cluster(self) -> None:
        self.at_repair()

    def close(self) -> None:
        pass


class FakeProgram:
    """Stands in for the user's program and for its `ProgramRunner`."""

    def __init__(self) -> None:
        self.exit_code = 0
        self.polls_until_exit: float = 3

    def start(self, *arguments: Any, **options: Any) -> FakeProgram:
        return self

    def poll(self) -> int | None:
        self.polls_until_exit -= 1
        return self.exit_code if self.polls_until_exit <= 0 else None

    def terminate(self, program: FakeProgram) -> int | None:
        return self.exit_code if self.polls_until_exit <= 0 else None

    def close(self) -> None:
        pass


class ScriptedRun:
    """A run without processes, which is ok until a test changes one of its parts."""

    def __init__(self, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.load = ScriptedLoad(home, monkeypatch)
        self.scenario = Scenario(steps=[STEP, STEP], duration="1ms")
        self.steps = FakeSteps()
        self.program = FakeProgram()
        self.topics = [TOPIC, "__consumer_offsets"]
        self.topic_id = b"first"
        self.damage: list[Damage] = []
        self.interrupted = threading.Event()
        self.progress: list[Progress] = []
        cluster = SimpleNamespace(name=CLUSTER, status=self._status, image=self._image, events=list)
        cluster_file = SimpleNamespace(name=CLUSTER, brokers=2, like_kafka="4.0")
        stand_ins = {
            "TOPIC": TOPIC,
            "WATCH_S": 0.001,
            "load_valid_scenario": lambda name: self.scenario,
            "recorded_cluster": lambda name: (home / name, cluster_file),
            "Cluster": SimpleNamespace(attach=lambda name: contextlib.nullcontext(cluster)),
            "StepRunner": self.steps.create,
            "ProgramRunner": lambda: self.program,
            "program_environment": lambda cluster, scenario: {},
            "ProducerConnectionWatcher": lambda cluster: MagicMock(),
            "find_hazards": lambda cluster, watcher: [],
            "load_verify_target": lambda name: None,
            "verify_cluster": lambda target, on_progress: SimpleNamespace(damage=self.damage),
        }
        for name, stand_in in stand_ins.items():
            monkeypatch.setattr(run_module, name, stand_in)
        watch = Mock(examine=lambda *_: TopicImpact())
        monkeypatch.setattr(run_module, "ImpactWatch", lambda *_: watch)

    def _image(self) -> SimpleNamespace:
        return SimpleNamespace(topics={run_module.TOPIC: SimpleNamespace(id=self.topic_id)})

    def _status(self) -> SimpleNamespace:
        return SimpleNamespace(partitions=[SimpleNamespace(topic=name) for name in self.topics])

    def kill_broker(self) -> None:
        now_ms = clock.wall_ms()
        self.load.journal.killed(now_ms - NOON_MS, 2)
        self.steps.on_step(now_ms, "kill-broker 2", "")

    def report(self, **options: Any) -> RunReport:
        return run_scenario(
            ScenarioOptions(
                scenario="mine", seed=1, cluster=CLUSTER, **({"min_faults": 0} | options)
            ),
            self.progress.append,
            lambda: contextlib.nullcontext(self.interrupted),
        )


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ScriptedRun:
    return ScriptedRun(tmp_path, monkeypatch)


# --- the cluster


def test_a_run_refuses_a_cluster_that_is_like_another_release(run: ScriptedRun) -> None:
    with pytest.raises(UsageError, match=r"is not like Kafka 3\.9"):
        run.report(like_kafka="3.9")


def test_the_cluster_is_repaired_before_the_load_ends(run: ScriptedRun) -> None:
    running_clients = []
    run.steps.at_repair = lambda: running_clients.extend(client.name for client in run.load.running)
    run.report()
    assert running_clients == ["reader-0", "writer-0"]


def test_a_run_whose_topic_was_deleted_fails_and_leaves_no_older_verdict(run: ScriptedRun) -> None:
    run.report()
    run.steps.at_start = lambda: setattr(run, "topic_id", b"created again")
    with pytest.raises(Unhealthy, match="was deleted during the run"):
        run.report()
    for cluster in (None, CLUSTER):
        with pytest.raises(NotFound):
            last_verdict.load_report(cluster)


def test_the_report_counts_each_fault_of_the_period_that_the_progress_names(
    run: ScriptedRun,
) -> None:
    """`Chaos.faults_struck` counts in that period. The block ends as soon as it has the fault."""
    run.scenario = Scenario(steps=[STEP, STEP], duration="1m")

    def run_steps(is_over: Callable[[], bool]) -> None:
        run.kill_broker()
        killed_ms = run.progress[-1].at_ms
        while not run.interrupted.is_set():
            is_over()
            if run.progress[-1].begun_ms <= killed_ms <= run.progress[-1].until_ms:
                run.interrupted.set()
        assert clock.wait_until(is_over, 10, 0.001)

    run.steps.run = run_steps
    assert judge(run.report(min_faults=1)).name == "ok"


# --- the steps


def test_a_run_whose_steps_have_succeeded_is_ok(run: ScriptedRun) -> None:
    report = run.report()
    assert (judge(report).name, report.failed_steps, report.remarks) == ("ok", [], [])


@pytest.mark.parametrize("min_faults", [0, 1])
def test_a_failed_step_makes_the_run_and_its_stored_report_incomplete(
    run: ScriptedRun, min_faults: int
) -> None:
    run.steps.failed = ["kill-broker 9: there is no broker 9"]
    report = run.report(min_faults=min_faults)
    assert (judge(report).name, report.failed_steps) == ("incomplete", run.steps.failed)
    assert judge(last_verdict.load_report(None)).name == "incomplete"


def test_a_failed_step_does_not_hide_a_lost_record(run: ScriptedRun) -> None:
    run.steps.failed = ["kill-broker 9: there is no broker 9"]
    run.steps.never_run = [1, 2]
    run.load.store(0, [0, 1, 2])
    report = run.report()
    assert (judge(report).name, report.failed_steps) == ("violated", run.steps.failed)


def test_a_run_in_whose_whole_duration_no_step_was_due_is_incomplete(run: ScriptedRun) -> None:
    run.steps.never_run = [1, 2]
    assert judge(run.report()).name == "incomplete"


def test_a_step_that_was_not_due_is_named(run: ScriptedRun) -> None:
    run.steps.never_run = [2]
    report = run.report()
    assert judge(report).name == "ok"
    assert report.remarks == ["steps that were not due before the end of the run: 2"]


def test_the_steps_of_an_interrupted_run_have_not_failed(run: ScriptedRun) -> None:
    run.steps.never_run = [1, 2]
    run.interrupted.set()
    report = run.report(duration_ms=60_000)
    assert (report.failed_steps, report.faults_struck) == ([], 0)


def test_the_load_is_writing_only_from_its_first_acknowledgement_on(run: ScriptedRun) -> None:
    answers = []
    run.steps.at_start = lambda: answers.append(run.steps.is_writing())
    run.report()
    assert answers == [False]
    assert run.steps.is_writing()


def test_a_fault_after_the_exit_of_the_program_does_not_count(run: ScriptedRun) -> None:
    def kill_broker_and_let_program_exit() -> None:
        run.kill_broker()
        run.program.polls_until_exit = 4

    run.program.polls_until_exit = math.inf
    run.steps.at_start = kill_broker_and_let_program_exit
    run.steps.after_end = run.kill_broker
    report = run.report(program=["service"], min_faults=2)
    assert (judge(report).name, report.faults_struck) == ("untested", 1)
    problems = [event.problem for event in run.progress if isinstance(event, StepRan)]
    assert problems == ["", "after the end of the run, so it does not count"]


# --- the load


def test_a_run_lasts_for_its_duration(run: ScriptedRun) -> None:
    assert run.report(duration_ms=20).of_load.load.seconds >= 0.02


@pytest.mark.parametrize(
    ("transactions", "acks", "has_transactions"),
    [(True, -1, True), (True, 1, False), (False, -1, False)],
)
def test_the_load_has_the_transactions_of_its_scenario_unless_acks_forbids_them(
    run: ScriptedRun, transactions: bool, acks: int, has_transactions: bool
) -> None:
    run.load.use_one_transaction(OK)
    run.scenario = Scenario(steps=[STEP], load=LoadOptions(transactions=transactions))
    report = run.report(acks=acks, duration_ms=0)
    assert (report.of_load.transactions is not None) == has_transactions


# --- the program


def test_a_run_waits_for_the_exit_code_of_its_program(run: ScriptedRun) -> None:
    run.program.exit_code = 3
    run.program.polls_until_exit = 10
    assert run.report(program=["service"]).program_exit_code == 3


@pytest.mark.parametrize(
    ("damaged_topic", "verdict"), [("orders", "violated"), ("__consumer_offsets", "ok")]
)
def test_damage_in_a_topic_of_the_program_violates_the_run(
    run: ScriptedRun, damaged_topic: str, verdict: str
) -> None:
    run.topics.append("orders")
    run.damage = [Damage(damaged_topic, partition=0, broker=2, file="0.log", what="bad CRC")]
    assert judge(run.report(program=["service"])).name == verdict


@pytest.mark.parametrize("topics", [[], ["theirs"]])
def test_the_report_says_when_the_program_has_no_topic_in_the_cluster(
    run: ScriptedRun, topics: list[str]
) -> None:
    run.topics += topics
    assert run.report(program=["service"]).remarks == ([] if topics else [NO_TOPIC])


# --- the TUI


def test_the_tui_gets_the_verdict_that_counts_failed_steps(run: ScriptedRun) -> None:
    run.steps.failed = ["kill-broker 9: there is no broker 9"]
    run.report()
    assert run.load.published_verdicts == ["incomplete"]


def test_the_tui_gets_the_verdict_that_counts_damage_in_a_topic_of_the_program(
    run: ScriptedRun,
) -> None:
    run.topics.append("orders")
    run.damage = [Damage("orders", partition=0, broker=2, file="0.log", what="bad CRC")]
    run.report(program=["service"])
    assert run.load.published_verdicts == ["violated"]
