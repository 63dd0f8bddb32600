"""A program that writes to the real database of `--postgres` is stopped, or the report names the
tables. Others who only read, vacuum or copy that database cause nothing."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from traceback import extract_stack
from typing import Any

import psycopg
import pytest

from kcluster.errors import InvalidInput
from kcluster.processes.user_programs import ProgramRunner
from kcluster.tools.trials import engine
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.proxies.dependencies import (
    changed_source_tables,
    open_databases,
    written_source_tables,
)
from kcluster.tools.trials.runs.bypass_watch import BypassWatch
from kcluster.tools.trials.runs.program_instance import ProgramInstance
from kcluster.tools.trials.runs.run import ProgramRun
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from tests.support.commands import program as kcluster_program
from tests.support.live.servers import postgres_server
from tests.support.trials import setup_of
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.timeout(240),
    pytest.mark.usefixtures("live_home"),
]

WAIT_S = 60
STOPPED = "the program has gone around the proxy, to the real database store"
AUDIT = ["store: public.audit"]
PROGRAM = """
import functools, os, sys, psycopg
from confluent_kafka import Consumer
habit = os.environ.get("HABIT", sys.argv[1])
connect = lambda: psycopg.connect(open("settings").read(), autocommit=True)
lasting = functools.cache(connect)
if habit == "at-start":
    lasting()
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "group.id": "app",
                     "auto.offset.reset": "earliest", "enable.auto.commit": False})
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) and not record.error():
        order = [record.value().decode()]
        database.execute("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", order)
        if habit == "for-each-record":
            with connect() as real:
                real.execute("INSERT INTO audit VALUES (%s)", order)
        elif habit != "never":
            lasting().execute("INSERT INTO audit VALUES (%s)", order)
        if habit == "and-exits":
            sys.exit(3)
        consumer.commit(record, asynchronous=False)
"""
"""Its argument says when it connects to the address in the file `settings`."""


class Server:
    """The ordinary user `ann` owns the database `store`, and `shop` is the superuser."""

    def __init__(self, port: int, sockets: str) -> None:
        self.port = port
        self.socket_address = f"host={sockets} port={port} user=ann dbname=store"

    def url(self, user: str = "ann", database: str = "store") -> str:
        return f"postgresql://{user}@127.0.0.1:{self.port}/{database}"

    def run(self, *statements: str, database: str = "store") -> list[tuple[Any, ...]]:
        with psycopg.connect(self.url("shop", database), autocommit=True) as connection:
            for statement in statements:
                cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def sessions(self, condition: str) -> list[tuple[Any, ...]]:
        return self.run(f"SELECT pid FROM pg_stat_activity WHERE {condition}", database="postgres")


@pytest.fixture(scope="module")
def started() -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as sockets:
        Path(sockets).chmod(0o777)  # The server may run as another user.
        settings = [f"unix_socket_directories={sockets}", "wal_level=logical"]
        with postgres_server(*settings, "autovacuum_naptime=1") as port:
            server = Server(port, sockets)
            server.run("CREATE USER ann CREATEDB", database="postgres")
            yield server


@pytest.fixture
def server(started: Server, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Server]:
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("DATABASE_URL", started.url())
    monkeypatch.chdir(tmp_path)
    Path("settings").write_text(started.url())
    Path("orders").write_text("\n".join(f"order-{number}" for number in range(20)))
    started.run("CREATE DATABASE store OWNER ann", database="postgres")
    started.run(
        "SET ROLE ann",
        "CREATE TABLE orders (id text PRIMARY KEY); CREATE TABLE audit (id text)",
        "CREATE TABLE prices WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 500) id",
        "DELETE FROM prices WHERE id > 1",
    )
    yield started
    started.run("DROP DATABASE store WITH (FORCE)", database="postgres")
    copies = "SELECT datname FROM pg_database WHERE datname ^@ 'kcluster_'"
    assert not started.run(copies, database="postgres")


@contextlib.contextmanager
def opened() -> Iterator[SharedSetup]:
    setup = setup_of(postgres=["DATABASE_URL"])
    with open_databases(setup.dependencies, pytest.fail):
        yield setup


@contextlib.contextmanager
def command_with(habit: str) -> Iterator[subprocess.Popen[str]]:
    words = [*kcluster_program(), "test-app", "-i", "orders=orders", "--postgres", "DATABASE_URL"]
    words += ["--brokers", "1", "-j", "2", "--trial", "first-commit", "-o", "json"]
    words += ["--", sys.executable, "-c", PROGRAM, habit]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(words, text=True, **pipes) as command:
        try:
            yield command
        finally:
            command.kill()


def report_of(command: subprocess.Popen[str], *codes: int) -> dict[str, Any]:
    printed, notes = command.communicate(timeout=200)
    assert command.returncode in codes, printed + notes
    assert "warning" not in notes
    return json.loads(printed)


# --- the program's sessions ---------------------------------------------------------------


def test_a_program_that_connects_at_its_start_gets_no_record(server: Server) -> None:
    with command_with("at-start") as command:
        report = report_of(command, 10)
    assert report["problem"].startswith(STOPPED)
    assert ".env" in report["hint"]
    assert report["changed_source_tables"] == server.run("TABLE audit") == []


def test_a_program_that_connects_lazily_gets_only_its_first_records(server: Server) -> None:
    with command_with("lazily") as command:
        report = report_of(command, 10)
    assert report["problem"].startswith(STOPPED)
    assert ("order-19",) not in server.run("TABLE audit")
    assert report["changed_source_tables"] == (AUDIT if server.run("TABLE audit") else [])


@pytest.mark.parametrize(
    "place",
    [
        "reference_runs.ask_program",
        "tracing.trace_requests",
        "sweeps.run",
        "__init__.run_scenario",
    ],
)
def test_a_session_in_any_kind_of_run_ends_the_whole_test(
    server: Server, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    launch = ProgramRun.launch

    def launch_with_habit(run: ProgramRun, *arguments: Any) -> None:
        if place in {f"{Path(call.filename).stem}.{call.name}" for call in extract_stack()}:
            run.instance.environment["HABIT"] = "at-start"
        launch(run, *arguments)

    monkeypatch.setattr(ProgramRun, "launch", launch_with_habit)
    plan = TrialPlan(
        program=[sys.executable, "-c", PROGRAM, "never"],
        inputs={"orders": "orders"},
        postgres=["DATABASE_URL"],
        trials=["no-commit"],
        cluster={"brokers": 1},
        jobs=2,
    )
    report = engine.run_test_plan(plan)
    assert report.problem.startswith(STOPPED)
    assert (report.verdict, report.trials) == ("incomplete", [])
    assert not server.run("TABLE audit")


@pytest.mark.parametrize("script", ["exec {}", "{}; true", "({} &); sleep 200", "{} setsid; true"])
def test_a_session_of_any_process_of_the_program_counts(
    server: Server, tmp_path: Path, script: str
) -> None:
    code = """if True:
        import os, signal, sys, psycopg
        if sys.argv[1:]:
            os.setsid()
        with psycopg.connect(open("settings").read(), application_name="child"):
            signal.pause()
    """
    with (
        opened() as setup,
        contextlib.closing(ProgramRunner()) as programs,
        psycopg.connect(server.url()),
    ):
        guilty, innocent = (
            ProgramInstance(programs, os.environ, tmp_path / "log", tmp_path, {}, setup.mask)
            for _ in range(2)
        )
        innocent.start(["sleep", "200"])
        watch = BypassWatch(setup.dependencies)
        assert watch.find([guilty, innocent], 0) is None
        guilty.start(["sh", "-c", script.format(shlex.join([sys.executable, "-c", code]))])
        wait_until(lambda: server.sessions("application_name = 'child'"), "it connects", WAIT_S)
        assert BypassWatch(setup.dependencies).find([innocent], 0) is None
        assert watch.find([guilty, innocent], 0).text.startswith(STOPPED)


# --- the counters -------------------------------------------------------------------------


def test_a_connection_for_each_record_is_stopped_or_named(server: Server) -> None:
    with command_with("for-each-record") as command:
        report = report_of(command, 10)
    assert report["problem"].startswith((STOPPED, "your real database was written to"))
    assert report["changed_source_tables"] == (AUDIT if server.run("TABLE audit") else [])


@pytest.mark.parametrize(("habit", "code"), [("lazily", 10), ("and-exits", 10), ("lazily", 130)])
def test_writes_by_a_unix_socket_are_named_however_the_command_ends(
    server: Server, habit: str, code: int
) -> None:
    Path("settings").write_text(server.socket_address)
    with command_with(habit) as command:
        if code == 130:
            has_written = "client_port = -1 AND query ^@ 'INSERT' AND state = 'idle'"
            wait_until(lambda: server.sessions(has_written), "the program has written", WAIT_S)
            command.send_signal(signal.SIGINT)
        assert report_of(command, code)["changed_source_tables"] == AUDIT


@pytest.mark.parametrize(
    ("statement", "table"),
    [
        ("INSERT INTO prices VALUES (2)", "prices"),
        ("UPDATE prices SET id = 2", "prices"),
        ("DELETE FROM prices", "prices"),
        ("TRUNCATE prices", "prices"),
        ("DROP TABLE audit", "audit"),
        ("CREATE TABLE migrations ()", "migrations"),
    ],
)
def test_each_write_of_another_role_is_named(server: Server, statement: str, table: str) -> None:
    with opened() as setup:
        server.run(statement)
    assert changed_source_tables(setup.dependencies) == [f"store: public.{table}"]
    assert written_source_tables(setup.dependencies) == [f"store: public.{table}"]


def test_a_reset_of_the_statistics_is_no_write(server: Server) -> None:
    with opened() as setup:
        server.run("SELECT pg_stat_reset()")
    assert written_source_tables(setup.dependencies) == []


def test_counters_that_cannot_be_read_do_not_pass_for_unchanged(server: Server) -> None:
    with opened() as setup:
        server.run("ALTER DATABASE store CONNECTION LIMIT 0")
    [text] = changed_source_tables(setup.dependencies)
    assert text.startswith("store: perhaps any table")
    assert "too many connections" in text
    assert written_source_tables(setup.dependencies) == []
    with opened() as setup:
        server.run("ALTER DATABASE store CONNECTION LIMIT -1")
    assert changed_source_tables(setup.dependencies) == [text]
    with opened() as setup:
        server.run("ALTER DATABASE store SET track_counts = off")
    assert "track_counts is off" in changed_source_tables(setup.dependencies)[0]


def test_an_error_without_a_report_names_the_tables_in_a_warning(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write_and_fail(*_: object) -> None:
        server.run("INSERT INTO audit VALUES ('a')")
        raise InvalidInput("the input cannot be written")

    monkeypatch.setattr(engine, "_run_all", write_and_fail)
    plan = TrialPlan(program=["true"], inputs={"orders": "orders"}, postgres=["DATABASE_URL"])
    warnings: list[str] = []
    with pytest.raises(InvalidInput, match="the input"):
        engine.run_test_plan(plan, warn=warnings.append)
    assert warnings[-1].endswith(AUDIT[0])


# --- others on the database ---------------------------------------------------------------


def test_a_right_program_passes_beside_a_second_command_an_ide_and_autovacuum(
    server: Server,
) -> None:
    vacuumed = "SELECT relname FROM pg_stat_user_tables WHERE autovacuum_count > 0"
    with command_with("never") as command:
        wait_until(lambda: server.sessions("datname ~ '_[0-9]+$'"), "a run has begun", WAIT_S)
        with opened() as second:
            server.run("ALTER TABLE prices RESET (autovacuum_enabled)")
            wait_until(lambda: server.run(vacuumed), "autovacuum has run", WAIT_S)
        with psycopg.connect(server.url(), autocommit=True) as ide:
            ide.execute("CREATE TEMPORARY TABLE shown AS TABLE prices")
            assert command.poll() is None
            assert report_of(command, 0)["changed_source_tables"] == []
            assert ide.execute("TABLE prices").fetchall() == [(1,)]
    assert changed_source_tables(second.dependencies) == []


def test_a_background_worker_is_named(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    slot = "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')"
    server.run("CREATE PUBLICATION feed", slot, database="postgres")
    server.run(
        f"CREATE SUBSCRIPTION feed CONNECTION '{server.url('shop', 'postgres')}'"
        " PUBLICATION feed WITH (create_slot = false)"
    )
    try:
        is_worker = "datname = 'store' AND backend_type ^@ 'logical'"
        wait_until(lambda: server.sessions(is_worker), "the worker has started", WAIT_S)
        with pytest.raises(InvalidInput) as hidden, opened():
            pass
        assert "for a background worker" in hidden.value.hint
        monkeypatch.setenv("DATABASE_URL", server.url("shop"))
        with pytest.raises(InvalidInput) as shown, opened():
            pass
        assert shown.value.why.startswith("it has background worker")
        assert shown.value.hint.startswith("for a background worker")
    finally:
        server.run("DROP SUBSCRIPTION feed")
    with opened():
        pass
