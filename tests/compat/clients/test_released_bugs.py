"""`kcluster test-app` finds bugs that libraries have released, and passes their fixed releases.

The same program runs with both releases, in the one trial that provokes the bug.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.report import Report
from tests.compat.clients import install
from tests.compat.clients.releases import Release
from tests.compat.clients.services import run_test_app

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(2 * install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]


def faststream(version: str, *others: str, python: str = "") -> Release:
    packages = (f"faststream=={version}", *others)
    return Release("FastStream", version, "python/faststream_bugs.py", packages, python)


def aiokafka(version: str) -> Release:
    return Release("aiokafka", version, "python/aio_service.py", (f"aiokafka=={version}",))


def kafkajs(version: str) -> Release:
    program = "node/kafkajs_restarting_service.mjs"
    return Release("KafkaJS", version, program, (f"kafkajs@{version}",))


@dataclass(frozen=True, kw_only=True)
class Bug:
    broken: Release
    fixed: Release
    arguments: str = ""
    """The arguments of the program."""
    title: str
    """The title of the run that finds the bug. Its first word is the trial."""
    kind: FindingKind = FindingKind.LOST
    brokers: int = 1


BUGS = {
    # FastStream's issue 2610: The consumer of confluent-kafka ignores the ack policy.
    "FastStream commits automatically": Bug(
        broken=faststream("0.6.2", "confluent-kafka==2.12.2"),
        fixed=faststream("0.6.3", "confluent-kafka==2.12.2"),
        arguments="confluent",
        title="hold-one",
    ),
    # FastStream's issue 1748: publish() returns before the broker has responded.
    "FastStream does not wait for a write": Bug(
        broken=faststream("0.5.19", "aiokafka==0.11.0", "pydantic==2.9.2", python="3.11"),
        fixed=faststream("0.5.23", "aiokafka==0.11.0", "pydantic==2.9.2", python="3.11"),
        arguments="retry",
        title="hold-one",
    ),
    # The nack of a batch seeks back only in the partition of its first record.
    "FastStream repeats a part of a failed batch": Bug(
        broken=faststream("0.7.5", "aiokafka==0.14.0"),
        fixed=faststream("0.7.8", "aiokafka==0.14.0"),
        arguments="batch",
        title="refuse",
    ),
    # FastStream's issue 3000: It cancels a handler 15 s after SIGTERM, and commits its record.
    "FastStream commits a cancelled handler": Bug(
        broken=faststream("0.7.4", "aiokafka==0.14.0"),
        fixed=faststream("0.7.5", "aiokafka==0.14.0"),
        arguments="reject",
        title="deploy (SIGKILL)",
    ),
    # aiokafka's issue 1134: Only a response of the old coordinator makes it look for a new one.
    "aiokafka waits for a dead transaction coordinator": Bug(
        broken=aiokafka("0.12.0"),
        fixed=aiokafka("0.14.0"),
        arguments="acks idempotence commit earliest isolation transaction",
        title="outage (transaction coordinator)",
        kind=FindingKind.STUCK,
        brokers=3,
    ),
    # KafkaJS's issue 1299: It takes a connection error whose retries are used up for a fatal one.
    "KafkaJS does not restart its consumer": Bug(
        broken=kafkajs("1.16.0"),
        fixed=kafkajs("2.0.0"),
        title="outage",
        kind=FindingKind.STUCK,
    ),
}


def run(bug: Bug, release: Release, folder: Path) -> tuple[int, Report]:
    options = ["--topic", "invoices", "--brokers", str(bug.brokers)]
    options += ["--trial", bug.title.split()[0], "--fail-on", "stuck"]
    options += ["--timeout", "25s", "--refuse-for", "5s"]
    program = [*install.command(release), *bug.arguments.split()]
    return run_test_app(program, folder, *options)


@pytest.mark.parametrize("bug", BUGS.values(), ids=list(BUGS))
def test_the_release_with_the_bug_fails(bug: Bug, tmp_path: Path) -> None:
    code, report = run(bug, bug.broken, tmp_path)
    assert (code, report.verdict) == (11, "broken")
    findings = {
        (trial.title, finding.kind) for trial in report.trials for finding in trial.findings
    }
    assert (bug.title, bug.kind) in findings


@pytest.mark.parametrize("bug", BUGS.values(), ids=list(BUGS))
def test_the_release_with_the_fix_passes(bug: Bug, tmp_path: Path) -> None:
    code, report = run(bug, bug.fixed, tmp_path)
    assert (code, report.verdict) == (0, "ok")
    # Some trials need not be provoked for a verdict, but this run has to be.
    outcomes = {trial.outcome for trial in report.trials if trial.title == bug.title}
    assert outcomes & {"same", "differs"}
