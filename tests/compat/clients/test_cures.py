"""The cures of `kcluster test-app` work as printed, in a real service of each library.

A service with a bug gets the finding and the cure of its library. With the argument that applies
this cure (`services.py`), the same trial no longer has the finding. One run tests several cures.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import pytest

from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.causes import FindingCause
from kcluster.tools.trials.program_checks.fixes import WORDS, Change
from kcluster.tools.trials.program_checks.libraries import SPRING
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.report import Report, TrialFinding
from tests.compat.clients import install
from tests.compat.clients.services import (
    AMOUNTS,
    faststream,
    run_test_app,
    streams,
    tried,
    write_records,
)

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(2 * install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]

BUGS = {
    "hold-one": (FindingKind.LOST, causes.EARLY_COMMIT, "commit"),
    "lost-answer": (FindingKind.DUPLICATES, causes.NO_IDEMPOTENCE, "idempotence"),
    "leader": (FindingKind.LOST, causes.WEAK_ACKS, "acks"),
    "first-commit": (FindingKind.LOST, causes.LATEST, "earliest"),
    "aborted": (FindingKind.ABORTED, causes.UNCOMMITTED, "isolation"),
}
"""For each trial: its finding, the cause, and the argument that applies the cure."""

TRIALS = {
    "librdkafka": ["hold-one", "lost-answer"],
    "kafka-python": list(BUGS),
    "aiokafka": list(BUGS),
    "Java": ["hold-one", "lost-answer"],
    SPRING: ["hold-one", "lost-answer", "leader", "aborted"],
    "KafkaJS": list(BUGS),
    "NestJS": list(BUGS),
    "FastStream": list(BUGS),
    "kafka-go": ["hold-one", "leader", "first-commit"],  # Its other cures advise franz-go.
    "franz-go": list(BUGS),
    "Sarama": list(BUGS),
}
"""The trials whose cures are tested with each library."""

TRANSACTIONAL = ["librdkafka", "aiokafka", "Java", SPRING, "franz-go", "Sarama"]

STUCK_AFTER = ("--timeout", "30s")


def run(library: str, cures: str, trials: Iterable[str], folder: Path, *options: str) -> Report:
    """Run these trials, each of which has to be provoked. `leader` adds the broker it needs."""
    chosen = [word for trial in trials for word in ("--trial", trial)]
    _, report = tried(library, cures, folder, "--brokers", "1", *chosen, *options)
    assert not report.problem
    assert not [trial.reason for trial in report.trials if trial.reason]
    return report


def findings(report: Report, trial: str) -> dict[FindingKind, TrialFinding]:
    (trial_findings,) = [result.findings for result in report.trials if result.name == trial]
    return {finding.kind: finding for finding in trial_findings}


def check_cure(finding: TrialFinding, cause: FindingCause, library: str) -> None:
    assert finding.cause.startswith(cause.text)
    assert finding.cure.startswith(f"{cause.fix}; with {library}: ")
    assert WORDS[library][cause.change] in finding.cure
    assert (f"with {SPRING}" in finding.cure) == (library in ("Java", SPRING))


def all_cures(library: str) -> str:
    """The cures of the library's trials, and two that are right for every service."""
    return " ".join({"acks", "earliest", *(BUGS[trial][2] for trial in TRIALS[library])})


@pytest.mark.parametrize("library", TRIALS)
def test_each_bug_gets_the_cure_of_its_library(library: str, tmp_path: Path) -> None:
    report = run(library, "", TRIALS[library], tmp_path)
    assert report.verdict == "broken"
    for trial in TRIALS[library]:
        kind, cause, _ = BUGS[trial]
        finding = findings(report, trial)[kind]
        check_cure(finding, cause, library)
        if cause is causes.NO_IDEMPOTENCE:
            assert WORDS[library][Change.ACKS_ALL] in finding.cure


@pytest.mark.parametrize("library", TRIALS)
def test_the_cures_remove_their_findings_and_lead_into_no_loss(
    library: str, tmp_path: Path
) -> None:
    trials = [*TRIALS[library], "refuse"]
    trials += ["no-commit"] if library in TRANSACTIONAL else []
    trials += ["garbage"] if library == SPRING else []  # Its cure ends the skipping of records.
    report = run(library, all_cures(library), trials, tmp_path)
    assert report.verdict == "ok"
    for trial in trials:
        may_repeat = trial not in ("lost-answer", "aborted")
        allowed_kinds = {FindingKind.DUPLICATES} if may_repeat else set()
        assert findings(report, trial).keys() <= allowed_kinds
    if library in TRANSACTIONAL:
        check_cure(findings(report, "no-commit")[FindingKind.DUPLICATES], causes.REPLAY, library)


@pytest.mark.parametrize("library", TRANSACTIONAL)
def test_a_transaction_removes_the_duplicates_and_leads_into_no_loss(
    library: str, tmp_path: Path
) -> None:
    trials = ["no-commit", "refuse", *(["garbage"] if library == SPRING else [])]
    report = run(library, f"{all_cures(library)} transaction", trials, tmp_path)
    assert {trial.outcome for trial in report.trials} == {"same"}


@pytest.mark.parametrize(
    ("library", "bug", "trial", "kind", "cause"),
    [
        (SPRING, "get", "refuse", FindingKind.LOST, causes.IGNORED_ERROR),
        (SPRING, "get retry", "garbage", FindingKind.STUCK, causes.MALFORMED),
        ("KafkaJS", "await", "refuse", FindingKind.STUCK, causes.HANGS),
    ],
    ids=["Spring skips", "Spring never skips", "KafkaJS runs on"],
)
def test_half_of_a_cure_is_told_the_rest(
    library: str, bug: str, trial: str, kind: FindingKind, cause: FindingCause, tmp_path: Path
) -> None:
    """The test of all cures of the library shows that the rest removes the finding."""
    report = run(library, f"acks earliest {bug}", [trial], tmp_path, *STUCK_AFTER)
    check_cure(findings(report, trial)[kind], cause, library)


def test_a_commit_before_the_transaction_is_told_to_send_its_offsets(tmp_path: Path) -> None:
    """The test of transactions shows that the service passes without "outside"."""
    cures = f"{all_cures('librdkafka')} transaction outside"
    report = run("librdkafka", cures, ["hold-one"], tmp_path)
    finding = findings(report, "hold-one")[FindingKind.LOST]
    check_cure(finding, causes.COMMIT_WITHOUT_TRANSACTION, "librdkafka")


@pytest.mark.parametrize(
    ("version", "argument", "words"),
    [
        ("0.7.8", "confluent", "NACK_ON_ERROR"),
        ("0.5.48", "0.5", "auto_commit=False and retry=True"),
    ],
)
def test_the_cure_of_faststream_fits_its_other_library_and_an_older_release(
    version: str, argument: str, words: str, tmp_path: Path
) -> None:
    program = [*install.command(faststream(version)), argument, "acks", "earliest"]
    options = ["--brokers", "1", "--topic", "invoices", "--trial", "hold-one"]
    _, report = run_test_app(program, tmp_path, *options)
    assert words in findings(report, "hold-one")[FindingKind.LOST].cure
    _, report = run_test_app([*program, "commit"], tmp_path, *options, "--trial", "refuse")
    assert report.verdict == "ok"


def test_spring_begins_at_the_start_of_the_log_with_its_cure(tmp_path: Path) -> None:
    """Only automatic commits have this bug, because the listener container commits its position
    before it reads."""
    report = run(SPRING, "acks auto", ["first-commit"], tmp_path)
    check_cure(findings(report, "first-commit")[FindingKind.LOST], causes.LATEST, SPRING)
    report = run(SPRING, "acks auto earliest", ["first-commit"], tmp_path)
    assert not findings(report, "first-commit")


def test_spring_gets_past_a_record_that_its_deserializer_refuses(tmp_path: Path) -> None:
    cures = f"{all_cures(SPRING)} json"
    report = run(SPRING, cures, ["garbage"], tmp_path, *STUCK_AFTER)
    check_cure(findings(report, "garbage")[FindingKind.STUCK], causes.MALFORMED, SPRING)
    assert not findings(run(SPRING, f"{cures} malformed", ["garbage"], tmp_path), "garbage")


def test_the_cures_of_kafka_streams_work(tmp_path: Path) -> None:
    library = "Kafka Streams"
    trials = ["no-commit", "garbage"]
    report = run(library, "", trials, tmp_path)
    check_cure(findings(report, "no-commit")[FindingKind.DUPLICATES], causes.REPLAY, library)
    check_cure(findings(report, "garbage")[FindingKind.CRASH_LOOP], causes.MALFORMED, library)
    report = run(library, "transaction malformed", trials, tmp_path)
    assert [trial.outcome for trial in report.trials] == ["same", "same"]


def test_kafka_streams_3_9_gets_the_setting_that_it_has(tmp_path: Path) -> None:
    program = install.command(streams("3.9.1"))
    options = ["--brokers", "1", "--topic", "invoices", "--trial", "garbage"]
    _, report = run_test_app(program, tmp_path, *options)
    cure = findings(report, "garbage")[FindingKind.CRASH_LOOP].cure
    assert "set default.deserialization.exception.handler" in cure
    _, report = run_test_app([*program, "3.9", "malformed"], tmp_path, *options)
    assert [trial.outcome for trial in report.trials] == ["same"]


def test_a_foreign_key_join_of_kafka_streams_passes(tmp_path: Path) -> None:
    """Its internal topics have names in capitals, and their records are no results."""
    write_records(tmp_path / "prices.jsonl", ((f"{n}", f"{n * 100}") for n in range(AMOUNTS)))
    options = ["--lookup", "prices=prices.jsonl", "--brokers", "1"]
    options += ["--trial", "hold-one", "--trial", "no-commit"]
    code, report = tried("Kafka Streams", "join", tmp_path, *options)
    assert [output.name for output in report.outputs] == ["invoices"]
    assert (code, report.verdict) == (0, "ok")


def test_transactions_of_sarama_that_stop_for_good_are_compared_after_a_restart(
    tmp_path: Path,
) -> None:
    """The death of a leader outlasts the retries of the producer, whose error nobody reads."""
    cures = "acks earliest isolation transaction"
    options = ["--trial", "leader", "--expect", "exactly-once", *STUCK_AFTER]
    code, report = tried("Sarama", cures, tmp_path, *options)
    assert (code, report.verdict) == (0, "ok")
    assert findings(report, "leader").keys() == {FindingKind.STUCK}
    check_cure(findings(report, "leader")[FindingKind.STUCK], causes.HANGS, "Sarama")
    code, report = tried("Sarama", f"{cures} errors", tmp_path, *options)
    assert (code, [trial.outcome for trial in report.trials]) == (0, ["same"])
