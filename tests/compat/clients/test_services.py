"""`kcluster test-app` passes a right service in all trials. `test_cures.py` has the wrong ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.trials.checker.results import FindingKind
from tests.compat.clients import install
from tests.compat.clients.services import tried

pytestmark = [pytest.mark.clients, pytest.mark.timeout(2 * install.INSTALL_S)]


@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize("library", ["Spring Kafka", "KafkaJS", "kafka-go"])
def test_a_right_service_only_repeats_results(library: str, tmp_path: Path) -> None:
    is_idempotent = library == "Spring Kafka"
    cures = "acks commit earliest isolation" + (" idempotence" if is_idempotent else "")
    code, report = tried(library, cures, tmp_path)
    assert (code, report.verdict) == (0, "ok")
    found = {trial.name: {each.kind for each in trial.findings} for trial in report.trials}
    assert found["no-commit"] == {FindingKind.DUPLICATES}
    assert found["lost-answer"] == (set() if is_idempotent else {FindingKind.DUPLICATES})
    assert found.pop("zombie") <= {FindingKind.DUPLICATES, FindingKind.STALE}
    # kafka-go has no way to leave out the records of aborted transactions.
    assert found.pop("aborted") == ({FindingKind.ABORTED} if library == "kafka-go" else set())
    assert set().union(*found.values()) == {FindingKind.DUPLICATES}
