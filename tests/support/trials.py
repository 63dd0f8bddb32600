"""A program that needs no process: a test says what each trial of `test-app` leaves."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster.basics.model import TopicPartition
from kcluster.cli import main
from kcluster.tools.trials import engine
from kcluster.tools.trials.causes import Usage
from kcluster.tools.trials.engine import Tried
from kcluster.tools.trials.reference import Observed
from kcluster.tools.trials.report import Step, TrialReport
from kcluster.tools.trials.results import Result
from kcluster.tools.trials.trials import Trial

COUNT = 20


def results(numbers: Iterable[int] = range(COUNT), **more: object) -> list[Result]:
    return [Result.of(0, f"k{n % 4}", json.dumps({"id": n, **more}), {}) for n in numbers]


class Scripted:
    """Its references and trials have the same results, until a test changes that."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self.references: list[list[Result] | Exception] = [results()] * 3
        self.acks = -1
        self.tries: dict[str, Iterator[dict[str, Any] | Exception]] = {}
        """For each try of a trial: the fields of `Tried`, or the error that the try raises."""
        self.started: list[str] = []
        """The names of all runs."""

    def leaves(self, trial: str, found: list[Result], **fields: Any) -> None:
        self.tries[trial] = iter([{"results": {"out": found}, **fields}])

    def raises(self, trial: str, error: Exception, times: int = 2) -> None:
        self.tries[trial] = iter([error] * times)

    @property
    def usages(self) -> set[Usage]:
        return {Usage("librdkafka", "librdkafka 2.0", self.acks, False, False, "read_committed")}

    def observe(self, setup: object, number: int) -> Observed:
        self.started.append("reference")
        if isinstance(found := self.references[number], Exception):
            raise found
        ends = {TopicPartition("out", 0): len(found)}
        return Observed({"out": found}, ends, ["app"], False, 1, self.usages, 0)

    def run_trial(self, setup: object, reference: object, trial: Trial, **_: object) -> Tried:
        self.started.append(trial.name)
        fields = next(self.tries.get(trial.name, iter(())), {})
        if isinstance(fields, Exception):
            raise fields
        report = TrialReport(trial.name, trial.about, "same", steps=[Step(1, "it is killed")])
        return Tried(
            report, usages=self.usages, **{"results": {"out": self.references[0]}} | fields
        )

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
    monkeypatch.setattr(engine, "observe", scripted.observe)
    monkeypatch.setattr(engine, "_run_trial", scripted.run_trial)
    return scripted
