"""`kill-broker`, `chaos run` and `Cluster.chaos` give one verdict, in every format.

Each case kills the leader of `clicks`, which has one replica. The expected counts come from the
delivery reports of confluent-kafka, and from what a consumer can read afterwards.
"""

from __future__ import annotations

import itertools
import json
import signal
import subprocess
import sys
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kcluster import CheckFailed, Cluster, Unhealthy
from kcluster.cli import main
from kcluster.cli.reports.verdict import VerdictFormat
from kcluster.observe.event_traces import Signalled, Started, is_kind
from tests.support.commands import COMMAND_S, program
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(180)]

RECORDS = 50


@dataclass(frozen=True)
class Case:
    verdict: str
    exit_code: int
    exception: type[Exception] | None
    kill_options: str = ""
    max_outage_s: float | None = None
    """The partition has no leader for more than a second."""


CASES = [
    Case("ok", 0, None, max_outage_s=60),
    Case("lost", 11, CheckFailed, "--wipe"),
    Case("outage", 11, CheckFailed, max_outage_s=0.5),
    Case("failed", 1, KeyError),
    Case("incomplete", 10, Unhealthy, max_outage_s=60),
]


class Run:
    """Writes to `clicks` during the run of a front end."""

    def __init__(self, cluster: Cluster, case: Case, directory: Path) -> None:
        self.cluster = cluster
        self.case = case
        self.directory = directory
        self.acknowledged = 0
        self.leader = cluster.topic("clicks", num_partitions=1, replication_factor=1).leader
        self.kill = f"kill-broker {self.leader} --wait recovered {case.kill_options}"
        self.limit = [] if case.max_outage_s is None else ["--max-outage", f"{case.max_outage_s}s"]

    def write(self) -> None:
        def count(error, _record) -> None:
            self.acknowledged += error is None

        if self.case.verdict == "incomplete":  # Nobody can time the outage that this causes.
            fault = "fault request --api Produce --topic clicks --error NOT_ENOUGH_REPLICAS"
            assert main.run([*fault.split(), "--times", "1", "-c", self.cluster.name]) == 0
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        for number in range(RECORDS):
            producer.produce("clicks", str(number), on_delivery=count)
        producer.flush(COMMAND_S)

    def has_restarted(self) -> bool:
        events = itertools.dropwhile(lambda it: not is_kind(it, Signalled), self.cluster.events())
        return any(is_kind(event, Started) for event in events)

    def write_between_two_kills(self, command: subprocess.Popen[str]) -> None:
        """The first kill shows that the run has begun."""
        wait_until(self.has_restarted)
        command.send_signal(signal.SIGSTOP)
        try:
            self.write()
        finally:
            command.send_signal(signal.SIGCONT)

    def write_scenario(self) -> str:
        """The step waits for a topic, which the test creates when it has written its records."""
        path = self.directory / "kill.toml"
        path.write_text(
            f'[[steps]]\nwhen = "written-0 has one in-sync replica"\nrun = "{self.kill}"'
        )
        return str(path)

    def write_before_the_step(self) -> None:
        self.write()
        self.cluster.topic("written", num_partitions=1, replication_factor=1)
        wait_until(self.has_restarted)

    def start(self, *words: str, **streams) -> subprocess.Popen[str]:
        command = [*program(), *words]
        return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **streams)


def with_kill_broker(run: Run, output_format: str) -> str:
    """This command has no program, but a kill can fail: here, its broker is still down."""
    kill = run.kill
    if run.case.verdict == "failed":
        kill = f"kill-broker {run.leader} --restart-after 1h"
    options = "--times", "2", "--interval", "4s", *run.limit, "-c", run.cluster.name
    with run.start(*kill.split(), *options, "-o", output_format) as command:
        if run.case.verdict != "failed":
            run.write_between_two_kills(command)
        stdout, _ = command.communicate(timeout=COMMAND_S)
    assert command.returncode == run.case.exit_code, stdout
    return stdout


def with_chaos_run(run: Run, output_format: str) -> str:
    code = int(run.case.verdict == "failed")
    script = f"import sys; print('runs', file=sys.stderr, flush=True); input(); sys.exit({code})"
    options = *run.limit, "-c", run.cluster.name, "-o", output_format
    words = "chaos", "run", run.write_scenario(), *options, "--", sys.executable, "-c", script
    with run.start(*words, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as command:
        assert "runs\n" in command.stderr
        run.write_before_the_step()
        stdout, stderr = command.communicate("\n", timeout=COMMAND_S)
    assert command.returncode == run.case.exit_code, stdout + stderr
    assert "still waiting" not in stderr
    return stdout


def with_python(run: Run, _output_format: str) -> str:
    raised = None
    try:
        limit_s = run.case.max_outage_s
        with run.cluster.chaos(run.write_scenario(), max_outage=limit_s) as chaos:
            run.write_before_the_step()
            if run.case.verdict == "failed":
                raise KeyError("the test has failed")
    except (CheckFailed, Unhealthy, KeyError) as error:
        raised = type(error)
    assert raised is run.case.exception, chaos.report["problems"]
    return json.dumps(chaos.report)


def check_document(text: str, output_format: str, case: Case, figures: tuple[int, int]) -> None:
    acknowledged, lost = figures
    headline = f"your topics: {acknowledged} records acknowledged during the run, {lost} lost"
    severity = {"ok": 0, "incomplete": 1}.get(case.verdict, 2)
    match output_format:
        case "table" | "wide":
            assert f"{'✓!✗'[severity]} {headline}" in text
        case "markdown":
            assert text.startswith(f"### {('✅', '⚠️', '❌')[severity]} {headline}")
            assert f"| clicks | {acknowledged} | {lost} |" in text
        case "json":
            fields = json.loads(text)
            assert (fields["verdict"], fields["exit_code"]) == (case.verdict, case.exit_code)
            [row] = [row for row in fields["topics"] if row["topic"] == "clicks"]
            assert (row["acknowledged"], row["lost"]) == figures
        case "junit":
            [suite] = ET.fromstring(text)
            outcome = suite.get("failures") != "0", suite.get("errors") != "0"
            assert outcome == (severity == 2, severity == 1)
            assert "clicks" in [test.get("name") for test in suite]
        case "html":
            assert f'<header class="{case.verdict}">' in text and headline in text


@pytest.fixture
def cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(3) as started:
        yield started


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.verdict)
@pytest.mark.parametrize("front_end", [with_kill_broker, with_chaos_run, with_python])
def test_each_front_end_gives_the_same_verdict_in_every_format(
    front_end: Callable[[Run, str], str], case: Case, cluster: Cluster, tmp_path: Path, capsys
) -> None:
    """The front end itself prints one format, which differs between the cases. `chaos report` then
    prints all of them."""
    own_format = ["markdown", "table", "json", "junit", "html"][CASES.index(case)]
    if front_end is with_python:
        own_format = "json"
    run = Run(cluster, case, tmp_path)
    text = front_end(run, own_format)
    cluster.repair()
    figures = run.acknowledged, run.acknowledged - len(cluster.topic("clicks").records())
    assert (figures[1] > 0) == (case.verdict == "lost")
    check_document(text, own_format, case, figures)
    for output_format in VerdictFormat:
        capsys.readouterr()
        assert main.run(["chaos", "report", "-c", cluster.name, "-o", output_format]) == 0
        check_document(capsys.readouterr().out, output_format, case, figures)
