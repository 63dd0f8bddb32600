"""`StepRunner` runs the commands of a scenario, and says when they strike and what is left."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.basics import clock
from kcluster.errors import TimedOut, UsageError
from kcluster.processes.datadir.journal import Journal
from kcluster.tools.chaos.scenarios import steps as steps_module
from kcluster.tools.chaos.scenarios.scenario import Scenario, ScenarioStep, find_scenario
from kcluster.tools.chaos.scenarios.steps import StepRunner
from tests.support.observe.fake_journal import NOON_MS, FakeJournal

Poll = Callable[[], None]

[KILL_EACH] = find_scenario("kill-each").steps
STEP = "kill-broker {each} --wait recovered"
LEFT = f"{STEP} was not completed for "


class ScriptedCluster:
    """Stands in for a cluster and for the processes of commands. `act` is what a command does."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self.events = FakeJournal()
        self.now_ms = NOON_MS
        self.ids = [1, 2, 3]
        self.lines: list[str] = []
        self.notes: list[tuple[int, str, str]] = []
        self.ended_ms: int | None = None
        self.act: Callable[[list[str], Poll], UsageError | None] = self.kill

    def snapshot(self) -> SimpleNamespace:
        brokers = [
            SimpleNamespace(id=id, pid=1, state="running", session_left_ms=0) for id in self.ids
        ]
        return SimpleNamespace(brokers=brokers, partitions=[])

    def record(self, add: Callable[[float, int], None], id: int) -> None:
        """Write events of a broker, 100 ms after the last ones."""
        self.now_ms += 100
        add(self.now_ms - NOON_MS, id)
        self._journal.append(self.events.events)
        self.events.events.clear()

    def kill(self, words: list[str], poll: Poll) -> None:
        self.record(self.events.killed, int(words[1]))
        poll()
        self.now_ms += 1_000

    def run_command(
        self, words: list[str], cluster: str, is_over: object, poll: Poll
    ) -> UsageError | None:
        self.lines.append(" ".join(words))
        return self.act(words, poll)

    def run(self, *steps: ScenarioStep) -> StepRunner:
        """Run the steps until each has run, or until the test sets `ended_ms`."""
        runner = StepRunner(
            scenario=Scenario(steps=list(steps)),
            cluster="scripted",
            topic="checked",
            seed=1,
            on_step=lambda at_ms, *texts: self.notes.append((at_ms - NOON_MS, *texts)),
            is_writing=lambda: True,
            ended_ms=lambda: self.ended_ms,
        )
        deadline_s = clock.monotonic() + 10

        def is_over() -> bool:
            assert clock.monotonic() < deadline_s, "the steps do not finish"
            return self.ended_ms is not None or runner.finished_ms <= self.now_ms

        runner.run(is_over)
        return runner


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedCluster]:
    (tmp_path / "logs").mkdir()
    with closing(Journal(tmp_path / "logs", 1)) as journal:
        cluster = ScriptedCluster(journal)
        stand_ins = {
            "POLL_S": 0.001,
            "wall_ms": lambda: cluster.now_ms,
            "cluster_directory": lambda name: tmp_path,
            "ProcessConnections": SimpleNamespace(for_cluster=lambda name: cluster),
            "_run_command": cluster.run_command,
        }
        for name, stand_in in stand_ins.items():
            monkeypatch.setattr(steps_module, name, stand_in)
        yield cluster


def step(*commands: str) -> ScenarioStep:
    return ScenarioStep(run=list(commands), at="0s")


# --- progress


@pytest.mark.parametrize("failure", [None, TimedOut("it has not recovered")])
def test_a_fault_is_reported_while_its_command_runs_and_again_only_if_that_fails(
    failure: UsageError | None, cluster: ScriptedCluster
) -> None:
    struck = (200, "kill-broker 2", "")

    def kill_and_wait(words: list[str], poll: Poll) -> UsageError | None:
        cluster.record(cluster.events.ready, 1)
        poll()
        assert cluster.notes == [], "the end of an earlier fault is not the effect"
        cluster.kill(words, poll)
        assert cluster.notes == [struck]
        cluster.kill(words, poll)
        return failure

    cluster.act = kill_and_wait
    cluster.run(step("kill-broker 2"))
    assert cluster.notes == [struck] + [(2_300, "kill-broker 2", "it has not recovered")] * bool(
        failure
    )


def test_a_command_without_a_fault_is_reported_once_at_its_end(cluster: ScriptedCluster) -> None:
    cluster.act = lambda words, poll: cluster.record(cluster.events.ready, 1)
    cluster.run(step("start-broker 1"))
    cluster.act = lambda words, poll: UsageError("it is refused")
    cluster.run(step("remove-broker 1"))
    assert cluster.notes == [(100, "start-broker 1", ""), (100, "remove-broker 1", "it is refused")]


# --- each broker


@pytest.mark.parametrize("ids", [[1], [0, 1, 2, 5, 7]])
def test_kill_each_kills_every_broker_once_and_is_finished_after_the_last_recovery(
    ids: list[int], cluster: ScriptedCluster
) -> None:
    cluster.ids = ids
    runner = cluster.run(KILL_EACH)
    assert cluster.lines == [f"kill-broker {id} --wait recovered" for id in ids]
    assert (runner.failures(), runner.finished_ms) == ([], NOON_MS + 1_100 * len(ids))


def test_all_commands_of_a_step_run_for_one_broker_before_the_next(
    cluster: ScriptedCluster,
) -> None:
    cluster.ids = [1, 2]
    cluster.act = lambda words, poll: None
    cluster.run(step("fault link {others}/{each}", "heal"))
    assert cluster.lines == ["fault link 2/1", "heal", "fault link 1/2", "heal"]


@pytest.mark.parametrize(
    ("end_ms", "left"),
    [(0, "brokers 1, 2, 3"), (1_199, "brokers 2, 3"), (1_200, "broker 3"), (2_300, "")],
)
def test_the_brokers_that_were_not_killed_before_the_end_of_the_run_are_named(
    end_ms: int, left: str, cluster: ScriptedCluster
) -> None:
    def kill_and_end(words: list[str], poll: Poll) -> None:
        cluster.kill(words, poll)
        if cluster.now_ms > NOON_MS + end_ms:
            cluster.ended_ms = NOON_MS + end_ms

    cluster.act = kill_and_end
    cluster.ended_ms = None if end_ms else NOON_MS
    expected = [f"the run ended before the turn of {left} in {STEP}"] if left else []
    assert cluster.run(KILL_EACH).failures() == expected


def test_no_broker_is_killed_after_one_that_has_not_recovered(cluster: ScriptedCluster) -> None:
    def kill_and_fail(words: list[str], poll: Poll) -> UsageError | None:
        cluster.kill(words, poll)
        return TimedOut("it has not recovered") if words[1] == "2" else None

    cluster.act = kill_and_fail
    assert cluster.run(KILL_EACH).failures() == [f"{LEFT}brokers 2, 3: it has not recovered"]
    assert len(cluster.lines) == 2


@pytest.mark.parametrize("code", [10, 11])
def test_a_kill_has_done_its_work_whatever_it_says_unasked_about_the_topics(
    code: int, cluster: ScriptedCluster
) -> None:
    def kill_and_judge(words: list[str], poll: Poll) -> UsageError:
        cluster.kill(words, poll)
        return UsageError(f"exit code {code}", exit_code=code)

    cluster.act = kill_and_judge
    runner = cluster.run(KILL_EACH)
    assert (runner.failures(), runner.failed_checks) == ([], set())
    assert [problem for _, _, problem in cluster.notes] == ["", "", ""]
    assert cluster.run(step("kill-broker 1 --check")).failed_checks


def test_a_kill_that_exits_with_10_before_it_has_killed_has_failed(
    cluster: ScriptedCluster,
) -> None:
    cluster.act = lambda words, poll: UsageError("no coordinator", exit_code=10)
    assert cluster.run(KILL_EACH).failures() == [f"{LEFT}brokers 1, 2, 3: no coordinator"]


def test_the_steps_finish_after_one_with_a_time_and_without_one_whose_state_does_not_come(
    cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(steps_module, "STATE_WAIT_S", 0)
    later = ScenarioStep(run="kill-broker 1", after="20ms")
    never = ScenarioStep(run="heal", when="broker 1 is down")
    assert cluster.run(step("kill-broker {each}"), later, never).steps_never_run() == [3]


def test_only_a_scenario_with_each_has_no_duration_by_default() -> None:
    assert Scenario(steps=[KILL_EACH]).duration is None
    assert Scenario(steps=[KILL_EACH], duration="1m").duration == "1m"
    assert Scenario(steps=[step("heal")]).duration == "30s"
