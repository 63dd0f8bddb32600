"""`kcluster test-app` passes a right service in all trials. `test_cures.py` has the wrong ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.trials.program_checks.results import FindingKind
from tests.compat.clients import install
from tests.compat.clients.services import tried

pytestmark = [pytest.mark.compat(target="clients"), pytest.mark.timeout(2 * install.INSTALL_S)]


@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize("library", ["Spring Kafka", "KafkaJS", "kafka-go"])
def test_a_right_service_only_repeats_results(library: str, tmp_path: Path) -> None:
    is_idempotent = library == "Spring Kafka"
    cures = "acks commit earliest isolation" + (" idempotence" if is_idempotent else "")
    code, report = tried(library, cures, tmp_path)
    assert (code, report.verdict) == (0, "ok")
    finding_kinds = {
        trial.name: {finding.kind for finding in trial.findings} for trial in report.trials
    }
    assert finding_kinds["no-commit"] == {FindingKind.DUPLICATES}
    after_lost_response = set() if is_idempotent else {FindingKind.DUPLICATES}
    assert finding_kinds["lost-answer"] == after_lost_response
    assert finding_kinds.pop("zombie") <= {FindingKind.DUPLICATES, FindingKind.STALE}
    # kafka-go has no way to leave out the records of aborted transactions.
    after_abort = {FindingKind.ABORTED} if library == "kafka-go" else set()
    assert finding_kinds.pop("aborted") == after_abort
    assert set().union(*finding_kinds.values()) == {FindingKind.DUPLICATES}
