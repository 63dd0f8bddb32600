"""A program that needs no process: a test says what each trial of `test-app` leaves."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kcluster.basics.model import TopicPartition
from kcluster.cli import main
from kcluster.tools.trials import dependencies, engine
from kcluster.tools.trials.causes import ClientProfile
from kcluster.tools.trials.plan import Line, TrialPlan
from kcluster.tools.trials.recovery import RawTrialResult
from kcluster.tools.trials.reference_runs import ReferenceRun
from kcluster.tools.trials.report import Step
from kcluster.tools.trials.result_comparison import ResultRecord
from kcluster.tools.trials.run import SharedSetup

COUNT = 20


def results(numbers: Iterable[int] = range(COUNT), **more: object) -> list[ResultRecord]:
    return [ResultRecord.parse(0, f"k{n % 4}", json.dumps({"id": n, **more}), {}) for n in numbers]


def setup_of(**options: Any) -> SharedSetup:
    plan = TrialPlan(program=["app"], inputs={}, **options)
    return SharedSetup(
        plan, [], [], None, None, None, 0, dependencies.parse_dependencies(plan), bool
    )


class Scripted:
    """Its references and trials have the same results, until a test changes that."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self.references: list[list[ResultRecord] | Exception] = [results()] * 3
        self.acks, self.isolation_level = -1, "read_committed"
        self.has_group = True
        self.dependencies: dict[str, dependencies.DependencyFaultMethod] = {}
        self.tries: dict[str, Iterator[dict[str, Any] | Exception]] = {}
        """By the title of a trial, for each try: the fields of `RawTrialResult`, or an error to
        raise."""
        self.started: list[str] = []
        """The names of all runs with the whole input."""

    def leaves(self, trial: str, found: list[ResultRecord], **fields: Any) -> None:
        """The next run of the trial leaves these results, and these other fields of
        `RawTrialResult`."""
        self.tries[trial] = iter([{"results": {"out": found}, **fields}])

    def raises(self, trial: str, error: Exception, times: int = 2) -> None:
        self.tries[trial] = iter([error] * times)

    @property
    def usages(self) -> set[ClientProfile]:
        return {
            ClientProfile(
                "librdkafka", "librdkafka 2.0", self.acks, False, False, self.isolation_level
            )
        }

    def observe(self, setup: object, number: int, only: list[Line] | None = None) -> ReferenceRun:
        """Each line of the input has the result at its position."""
        if isinstance(found := self.references[number], Exception):
            raise found
        if only is None:
            self.started.append("reference")
        else:
            found = [one for line, one in enumerate(found, 1) if ("in", line) in only]
        ends, early = {TopicPartition("out", 0): len(found)}, {"out": found[: COUNT // 5]}
        return ReferenceRun(
            {"out": found}, ends, ["app"], False, 1, self.usages, 0, early_results=early,
            written=["audit", "out"] if setup.plan.outputs else ["out"],
            dependencies=self.dependencies, has_group=self.has_group,
        )  # fmt: skip

    def run_trial(self, experiment: Any, portions: object, tried: RawTrialResult, **_: object):
        trial = tried.trial
        self.started.append(trial.name)
        # Unless the results are equal, the run with a single record has no script of its own.
        is_scripted = not trial.is_single or experiment.reference.covering
        fields = next(self.tries.get(tried.report.title, iter(())), {}) if is_scripted else {}
        if isinstance(fields, Exception):
            raise fields
        tried.report = replace(tried.report, steps=[Step(1, "it is killed")])
        tried.usages, tried.results = self.usages, tried.expected or {"out": self.references[0]}
        for name, value in fields.items():
            if name != "refused":
                setattr(tried, name, value)
        return {("in", number + 1) for number in fields.get("refused", ())}

    def command(self, *options: str, program: str = "true") -> tuple[int, str, str]:
        """The exit code, the output and the notes of `kcluster test-app`."""
        code = main.run(["test-app", "-i", "in=in.jsonl", *options, "--", "true", program])
        return code, *self._capsys.readouterr()

    def report(self, *options: str) -> tuple[int, dict[str, Any]]:
        """The exit code and the JSON output."""
        code, printed, _ = self.command("-o", "json", *options)
        return code, json.loads(printed)


@pytest.fixture
def app(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Scripted:
    scripted = Scripted(capsys)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    Path("in.jsonl").write_text("".join(f'{{"id": {n}}}\n' for n in range(COUNT)))
    monkeypatch.setattr(engine, "run_reference", scripted.observe)
    monkeypatch.setattr(engine, "_run_on_cluster", scripted.run_trial)
    return scripted
