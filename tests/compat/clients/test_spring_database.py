"""`kcluster test-app` finds the loss that Spring Boot's default settings cause with a database.

DefaultErrorHandler skips a record after ten attempts. While the database refuses connections,
HikariCP waits 30 s in each attempt, so only the failure of a single request shows the loss soon.
"""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.fixes import WORDS, Change
from kcluster.tools.trials.program_checks.libraries import SPRING
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.report import Report
from tests.compat.clients import install
from tests.compat.clients.releases import Release
from tests.compat.clients.services import STARTERS, run_test_app
from tests.support.live.servers import postgres

__all__ = ["postgres"]

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(2 * install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]

JPA = (
    "org.springframework.boot:spring-boot-starter-data-jpa:4.0.0",
    "org.postgresql:postgresql:42.7.8",
)
SERVICE = Release("Spring Boot", "4.0.0", "java/SpringStore.java", (*STARTERS, *JPA))


@pytest.fixture(autouse=True)
def database_variables(postgres: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The service gets a JDBC URL, and the programs of PostgreSQL get libpq's variables."""
    server = urlsplit(postgres)
    address = f"{server.hostname}:{server.port}"
    url = f"jdbc:postgresql://{address}/shop_{{run}}?user={server.username}"
    monkeypatch.setenv("DATABASE_URL", url)
    monkeypatch.setenv("PGHOST", server.hostname)
    monkeypatch.setenv("PGPORT", str(server.port))
    monkeypatch.setenv("PGUSER", server.username)


def run_refuse(folder: Path, *arguments: str) -> tuple[int, Report]:
    reset = (
        "dropdb --if-exists --force shop_{run} && createdb shop_{run}"
        " && psql shop_{run} -c 'create table invoices (id int primary key, cents int)'"
    )
    state = "psql shop_{run} -Atc 'select id, cents from invoices'"
    options = ["--dependency", "DATABASE_URL", "--reset", reset, "--state", state]
    program = [*install.command(SERVICE), *arguments]
    return run_test_app(program, folder, *options, "--trial", "refuse")


def test_the_default_settings_lose_a_record_at_a_fault_point(tmp_path: Path) -> None:
    code, report = run_refuse(tmp_path)
    assert (code, report.verdict) == (11, "broken")
    findings = [finding for trial in report.trials for finding in trial.findings]
    losses = [finding for finding in findings if finding.kind is FindingKind.LOST and finding.point]
    words = WORDS[SPRING][Change.COMMIT_AFTER_WORK]
    cure = f"{causes.IGNORED_FAILURE.fix}; with {SPRING}: {words}"
    assert {loss.cure for loss in losses} == {cure}


def test_the_service_passes_with_the_printed_fix(tmp_path: Path) -> None:
    code, report = run_refuse(tmp_path, "--fixed=true")
    assert (code, report.verdict) == (0, "ok")
    assert {trial.outcome for trial in report.trials if trial.topic == "$DATABASE_URL"} == {"same"}
    # A point has failed more often than the default error handler would have tried.
    assert max(point.attempts for point in report.points) > 10
