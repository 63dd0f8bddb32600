"""The copies of `--postgres` on a real server: each run has its own, and nothing else changes."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
import pytest

from kcluster.basics import interpreter
from kcluster.errors import InvalidInput, Unhealthy
from kcluster.tools.trials import engine
from kcluster.tools.trials.postgres import ownership, source_checks
from kcluster.tools.trials.proxies.dependencies import DependencyRelays, open_databases
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from tests.support.live.servers import PASSWORD, free_port, installed, postgres_server
from tests.support.trials import setup_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(240)]

WAIT_S = 60
HBA = """
    host all shop 127.0.0.1/32 trust
    hostssl all secure 127.0.0.1/32 scram-sha-256
    host store narrow 127.0.0.1/32 scram-sha-256
    host all ann,bob,nobody 127.0.0.1/32 scram-sha-256
"""
HOLDING = """
import sys
from kcluster.tools.trials.proxies import dependencies
from kcluster.tools.trials import plan
plan = plan.TrialPlan(program=["app"], inputs={}, postgres=["DATABASE_URL"])
services = dependencies.parse_dependencies(plan)
with dependencies.open_databases(services, print), services[0].copier.copy_for_run():
    print("ready", flush=True)
    for line in sys.stdin:
        with services[0].copier.copy_for_run():
            print("copied", flush=True)
"""
"""A command that has copies until its standard input ends, and makes one more for each line."""
STORING = """
import os, psycopg
from confluent_kafka import Consumer, Producer
brokers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**brokers, "group.id": "storing", "auto.offset.reset": "earliest",
                     "enable.auto.commit": False})
producer = Producer(brokers)
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) and not record.error():
        database.execute("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING",
                         [record.value().decode()])
        producer.produce("stored", record.value())
        producer.flush()
        consumer.commit(record, asynchronous=False)
"""


class Server:
    """A server on which the user `ann` owns the database `store`."""

    def __init__(self, port: int) -> None:
        self.port = port

    def url(self, user: str = "ann", database: str = "store") -> str:
        return f"postgresql://{user}:{PASSWORD}@localhost:{self.port}/{database}"

    def run(self, *statements: str, database: str = "template1") -> list[tuple[Any, ...]]:
        """Run statements as the superuser, and return the rows of the last one."""
        with psycopg.connect(self.url("shop", database), autocommit=True) as connection:
            for statement in statements:
                cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def databases(self) -> set[str]:
        return {name for (name,) in self.run("SELECT datname FROM pg_database")}

    def copies(self) -> set[str]:
        return {name for name in self.databases() if name.startswith("kcluster_")}

    def snapshot(self, database: str = "store") -> tuple[set[str], str]:
        command = [installed("pg_dump", "postgresql"), "--create", self.url("shop", database)]
        dump = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        return self.databases(), re.sub(r"(?m)^\\(un)?restrict .*", "", dump)

    def await_no_commands(self) -> None:
        query = "SELECT 1 FROM pg_stat_activity WHERE application_name = 'kcluster test-app'"
        wait_until(lambda: not self.run(query), "the sessions of kcluster have ended", WAIT_S)


def prepare_authentication(folder: Path) -> None:
    (folder / "pg_hba.conf").write_text(HBA)
    command = ["openssl", "req", "-x509", "-nodes", "-subj", "/CN=localhost", "-newkey", "rsa:2048"]
    command += ["-keyout", "server.key", "-out", "server.crt"]
    subprocess.run(command, check=True, capture_output=True, cwd=folder)
    (folder / "server.key").chmod(0o600)


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    settings = ("ssl=on", "max_connections=60", "password_encryption=scram-sha-256")
    with postgres_server(*settings, prepare=prepare_authentication) as port:
        yield port


@pytest.fixture
def server(port: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Server]:
    server = Server(port)
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PGPASSFILE", str(tmp_path / "pgpass"))
    monkeypatch.setenv("DATABASE_URL", server.url())
    users = ("ann", "bob", "secure", "narrow")
    server.run(*(f"CREATE USER {user} CREATEDB PASSWORD '{PASSWORD}'" for user in users))
    server.run("CREATE DATABASE store OWNER ann")
    table = "CREATE TABLE orders (id text PRIMARY KEY); INSERT INTO orders VALUES ('seed')"
    server.run("SET ROLE ann", table, database="store")
    yield server
    for name in server.databases() - {"postgres", "template0", "template1"}:
        server.run(f'DROP DATABASE "{name}" WITH (FORCE)')
    server.run(f"DROP USER {', '.join(users)}")


@contextlib.contextmanager
def opened(*names: str, warnings: list[str] | None = None, **options: Any) -> Iterator[SharedSetup]:
    setup = setup_of(postgres=names or ["DATABASE_URL"], **options)
    with open_databases(setup.dependencies, pytest.fail if warnings is None else warnings.append):
        yield setup


def new_run(setup: SharedSetup) -> DependencyRelays:
    return DependencyRelays(setup.dependencies, 1, "")


def refusal(server: Server) -> InvalidInput:
    """Return the error of the start, which has to be quick and leave no copy."""
    begun_s = time.monotonic()
    with pytest.raises(InvalidInput) as raised, opened():
        pass
    assert time.monotonic() - begun_s < 4.5
    assert PASSWORD not in raised.exconly()
    assert raised.value.hint
    assert not server.copies()
    return raised.value


def check_works() -> None:
    with opened() as setup, new_run(setup) as run, run.copies[0].connect() as connection:
        assert orders(connection) == ["seed"]


def orders(connection: psycopg.Connection[Any]) -> list[str]:
    return [text for (text,) in connection.execute("SELECT id FROM orders ORDER BY id")]


@contextlib.contextmanager
def holding() -> Iterator[subprocess.Popen[str]]:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([sys.executable, "-c", HOLDING], text=True, **pipes) as command:
        try:
            assert command.stdout.readline() == "ready\n"
            yield command
        finally:
            command.kill()


# --- the copies ---------------------------------------------------------------------------


def test_each_run_writes_its_own_copy_through_all_its_variables(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DIRECT_URL", server.url().replace("localhost", "127.0.0.1"))
    monkeypatch.setenv("PGPORT", str(server.port))
    before = server.snapshot()
    with opened("DATABASE_URL", "DIRECT_URL") as setup, new_run(setup) as other_run:
        with new_run(setup) as run:
            [copy] = run.copies
            for variables in (run.add_relays(), run.real_address_variables):
                defaults = f"host={variables['PGHOST']} port={variables['PGPORT']} dbname=store"
                for address in (variables["DATABASE_URL"], variables["DIRECT_URL"], defaults):
                    with psycopg.connect(address, user="ann", password=PASSWORD) as connection:
                        connection.execute("INSERT INTO orders SELECT count(*) FROM orders")
            assert [target.name for target in run.used_dependencies()] == ["$DATABASE_URL"]
            left_open = copy.connect()
            assert (copy.database, orders(left_open)) == ("store", [*"123456", "seed"])
            with copy.initial() as initial, other_run.copies[0].connect() as other:
                assert orders(initial) == orders(other) == ["seed"]
        with contextlib.closing(left_open):
            wait_until(lambda: copy.name not in server.copies(), "the copy is dropped", WAIT_S)
    assert server.snapshot() == before


def test_a_refused_connection_makes_the_run_unhealthy(server: Server) -> None:
    with opened() as setup, new_run(setup) as run:
        with pytest.raises(psycopg.OperationalError):
            psycopg.connect(run.add_relays()["DATABASE_URL"], dbname="postgres")
        with pytest.raises(Unhealthy, match="has refused a connection"):
            run.check_health()


def test_the_database_postgres_is_copied_beside_another_one(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTHER_URL", server.url("shop", "postgres"))
    before = server.snapshot("postgres")
    with opened("DATABASE_URL", "OTHER_URL") as setup, new_run(setup) as run:
        assert [copy.database for copy in run.copies] == ["store", "postgres"]
        server.run("CREATE DATABASE plain", "DROP DATABASE plain", database="store")
    assert server.snapshot("postgres") == before


def test_a_copy_has_the_owner_the_privileges_and_the_settings(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.run(
        "REVOKE ALL ON DATABASE store FROM PUBLIC",
        "GRANT CONNECT, CREATE ON DATABASE store TO bob WITH GRANT OPTION",
        "GRANT TEMPORARY ON DATABASE store TO PUBLIC",
        """ALTER DATABASE store SET search_path = "$user", "Sales, EU", public""",
        "ALTER DATABASE store SET default_transaction_read_only = on",
        "ALTER DATABASE store SET app.tenant = 'a=b''c%s'",
        "ALTER ROLE bob IN DATABASE store SET search_path = ''",
        "ALTER ROLE ann IN DATABASE store SET DateStyle = 'ISO, DMY'",
    )
    query = """SELECT datdba, ARRAY(SELECT unnest(datacl)::text ORDER BY 1), ARRAY(
            SELECT setrole || ' ' || unnest(setconfig) FROM pg_db_role_setting
            WHERE setdatabase = pg_database.oid ORDER BY 1)
        FROM pg_database WHERE datname = '{}'"""
    warnings: list[str] = []
    with opened(warnings=warnings) as setup, new_run(setup) as run:
        with run.copies[0].connect() as connection:
            [(path,)] = connection.execute("SHOW search_path")
        assert path == '"$user", "Sales, EU", public'
    lacking = {re.search("lack its setting (.*?),", warning)[1] for warning in warnings}
    assert lacking == {"app.tenant", "search_path for bob"}
    monkeypatch.setenv("DATABASE_URL", server.url("shop"))
    with opened() as setup, new_run(setup) as run:
        assert server.run(query.format(run.copies[0].name)) == server.run(query.format("store"))


def test_a_copy_that_cannot_be_made_drops_the_other_copies_of_its_run(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.run("CREATE DATABASE audit OWNER bob")
    monkeypatch.setenv("AUDIT_URL", server.url("bob", "audit"))
    with opened("DATABASE_URL", "AUDIT_URL") as setup:
        shared_copies = server.copies()
        server.run("ALTER ROLE bob NOCREATEDB")
        with pytest.raises(Unhealthy, match=r"audit of \$AUDIT_URL cannot be copied") as _kept:
            new_run(setup)
        wait_until(lambda: server.copies() == shared_copies, "the copy is dropped", WAIT_S)
    assert not server.copies()


def test_the_free_connections_bound_the_runs(
    server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    with opened() as setup:
        with new_run(setup) as run, contextlib.ExitStack() as stack:
            address = run.add_relays()["DATABASE_URL"]
            for _ in range(4):
                stack.enter_context(psycopg.connect(address))
        assert engine._runs_within_connections(setup, 4, is_told=True) == 4
        assert not capsys.readouterr().out
        # The server has 60 - 3 - 6 connections, and each run needs 2 * 4 + 2.
        assert engine._runs_within_connections(setup, 10, is_told=True) == 5
        assert "free connections for 5 runs at a time" in capsys.readouterr().out
        server.run("ALTER ROLE ann CONNECTION LIMIT 30")
        assert engine._runs_within_connections(setup, 10, is_told=True) == 2


# --- the quick errors ---------------------------------------------------------------------


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (PASSWORD, f"{PASSWORD}-wrong", "does not accept user ann"),
        (f":{PASSWORD}", "", "PGPASSWORD"),
        ("ann", "nobody", "does not accept user nobody"),
        ("store", "stor", "the server has store"),
        ("ann", "secure", "accepts only TLS"),
        ("ann", "narrow", "connect to other databases"),
    ],
)
def test_a_failed_connection_is_explained(
    server: Server, monkeypatch: pytest.MonkeyPatch, old: str, new: str, expected: str
) -> None:
    monkeypatch.setenv("DATABASE_URL", server.url().replace(old, new))
    error = refusal(server)
    assert expected in f"{error.what} {error.why} {error.hint}"


@pytest.mark.parametrize("user", ["secure", "narrow"])
def test_the_line_in_the_hint_for_pg_hba_conf_lets_the_user_connect(
    server: Server, monkeypatch: pytest.MonkeyPatch, user: str
) -> None:
    def load(text: str) -> None:
        [(file, loaded_at)] = server.run("SELECT current_setting('hba_file'), pg_conf_load_time()")
        Path(file).write_text(text)
        server.run("SELECT pg_reload_conf()")
        query = "SELECT pg_conf_load_time()"
        wait_until(lambda: server.run(query) != [(loaded_at,)], "the file is loaded", WAIT_S)

    server.run(f"GRANT ann TO {user}")
    monkeypatch.setenv("DATABASE_URL", server.url(user))
    try:
        load(refusal(server).hint.split("`")[1] + HBA)
        check_works()
    finally:
        load(HBA)


def test_a_server_that_does_not_run_is_explained(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DATABASE_URL", Server(free_port()).url())
    assert refusal(server).hint.startswith("start PostgreSQL")


def test_the_password_may_be_in_the_line_of_the_source_in_the_password_file(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DATABASE_URL", server.url().replace(f":{PASSWORD}", ""))
    file = Path(os.environ["PGPASSFILE"])
    file.touch(0o600)
    file.write_text(f"localhost:{server.port}:store:ann:{PASSWORD}\n")
    check_works()


def test_a_standby_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with postgres_server(prepare=lambda folder: (folder / "standby.signal").touch()) as port:
        monkeypatch.setenv("DATABASE_URL", Server(port).url("shop"))
        assert "is a standby" in refusal(Server(port)).what


def test_the_statements_in_the_hint_give_the_missing_rights(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.run("ALTER ROLE bob NOCREATEDB", "REVOKE CONNECT ON DATABASE store FROM PUBLIC")
    server.run("GRANT SELECT ON orders TO bob", database="store")
    monkeypatch.setenv("DATABASE_URL", server.url("bob"))
    error = refusal(server)
    assert error.why.startswith("it may not create databases, and the owner is ann")
    server.run(error.hint.partition("run: ")[2])
    check_works()


def test_the_user_has_to_connect_to_either_postgres_or_template1(server: Server) -> None:
    try:
        server.run("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
        check_works()
        server.run("REVOKE CONNECT ON DATABASE template1 FROM PUBLIC")
        server.run(refusal(server).hint.partition(": ")[2])
        check_works()
    finally:
        server.run("GRANT CONNECT ON DATABASE postgres, template1 TO PUBLIC")
        server.run("REVOKE ALL ON DATABASE postgres FROM ann")


def test_a_session_on_the_database_is_named_and_not_ended(server: Server) -> None:
    with psycopg.connect(server.url("shop"), application_name="DBeaver") as session:
        assert (
            refusal(server).why == f"it has session {session.info.backend_pid} (DBeaver, user shop)"
        )
        assert orders(session) == ["seed"]
    with opened() as setup, psycopg.connect(server.url()) as session:
        new_run(setup).close()
        assert orders(session) == ["seed"]


def test_a_large_database_is_refused(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    [(size_bytes,)] = server.run("SELECT pg_database_size('store')")
    monkeypatch.setattr(source_checks, "SOURCE_BYTES_MAX", size_bytes - 1)
    error = refusal(server)
    assert "too large" in error.what
    variables = {"PGHOST": "localhost", "PGPORT": str(server.port), "PGUSER": "shop"}
    variables["PATH"] = str(Path(installed("psql", "postgresql")).parent)
    subprocess.run(error.hint.partition("as from ")[2], shell=True, check=True, env=variables)
    assert server.run("SELECT count(*) FROM orders", database="small") == [(0,)]
    monkeypatch.setattr(source_checks, "SOURCE_BYTES_MAX", size_bytes)
    check_works()


def test_foreign_tables_and_dblink_are_refused(server: Server) -> None:
    foreign = "CREATE FOREIGN DATA WRAPPER wrapper; CREATE SERVER far FOREIGN DATA WRAPPER wrapper"
    server.run(foreign, "CREATE FOREIGN TABLE prices (id int) SERVER far", database="store")
    assert refusal(server).what.endswith("has a foreign table: prices")
    server.run("DROP FOREIGN TABLE prices", "CREATE EXTENSION dblink", database="store")
    server.run(refusal(server).hint.partition("you run ")[2], database="store")
    check_works()


# --- what is dropped ----------------------------------------------------------------------


def test_only_the_copies_of_a_killed_command_are_dropped(server: Server) -> None:
    with holding():
        [template] = [name for name in server.copies() if name.endswith("template")]
    server.await_no_commands()
    prefix = template.removesuffix("template")
    server.run(
        f"CREATE DATABASE {prefix}7 OWNER ann",
        f"CREATE DATABASE {prefix}8 OWNER ann TEMPLATE {template}",
        f"ALTER DATABASE {prefix}1 RENAME TO {prefix}9",
    )
    with opened():
        assert not server.copies() & {template, f"{prefix}initial"}
    with psycopg.connect(server.url("shop", "postgres"), autocommit=True) as connection:
        for name in ("store", f"{prefix}7"):
            ownership.drop_copy(connection, name, ends_sessions=True)
    assert server.copies() == {f"{prefix}7", f"{prefix}8", f"{prefix}9"}
    assert "store" in server.databases()


def test_a_kill_during_a_statement_leaves_nothing_after_the_next_start(server: Server) -> None:
    before = server.snapshot()
    for statement in ("CREATE", "DROP", "CREATE", "CREATE"):
        query = f"SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query ^@ '{statement}'"
        with holding() as command:
            command.stdin.write("\n" * 500)
            command.stdin.flush()
            wait_until(partial(server.run, query), f"the server runs {statement}", WAIT_S)
        assert server.copies()
    server.await_no_commands()
    check_works()
    assert server.snapshot() == before


def test_two_commands_leave_each_other_alone(server: Server) -> None:
    before = server.snapshot()
    with holding() as first, holding() as second:
        copies = server.copies()
        check_works()
        assert server.copies() == copies
        for command in (first, second):
            assert command.communicate("\n", WAIT_S)[0] == "copied\n"
    assert server.snapshot() == before


def test_the_lock_alone_keeps_the_copies_of_a_starting_command(server: Server) -> None:
    name = ownership.copy_name(5, "template")
    with psycopg.connect(server.url("ann", "template1"), autocommit=True) as connection:
        ownership.hold_lock(connection, 5)
        ownership.create_copy(connection, name, template="store", owner="ann")
        check_works()
        assert server.copies() == {name}


def test_a_command_that_has_lost_its_lock_keeps_its_copies_and_locks_again(server: Server) -> None:
    holders = f"FROM pg_locks WHERE locktype = 'advisory' AND classid = {ownership.LOCK_CLASS}"
    with opened() as setup, new_run(setup) as run, run.copies[0].connect() as program:
        copies = server.copies()
        server.run(f"SELECT pg_terminate_backend(pid) {holders}")
        wait_until(lambda: not server.run(f"SELECT 1 {holders}"), "the lock is free", WAIT_S)
        check_works()
        assert server.copies() == copies
        with run.copies[0].initial() as initial:
            assert orders(initial) == orders(program)
        assert server.run(f"SELECT 1 {holders}")
        new_run(setup).close()
    assert not server.copies()


def test_ctrl_c_during_create_database_and_again_during_the_drops_leaves_nothing(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = server.snapshot()

    def interrupting(function):
        def call(*arguments: Any, **options: Any) -> None:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            function(*arguments, **options)

        return call

    monkeypatch.setattr(ownership, "create_copy", interrupting(ownership.create_copy))
    monkeypatch.setattr(ownership, "drop_copy", interrupting(ownership.drop_copy))
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt), opened():
            pytest.fail("the start was not interrupted")
    finally:
        signal.signal(signal.SIGINT, previous)
    assert server.snapshot() == before


@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize("end", ["verdict", "error", "SIGINT", "SIGKILL"])
def test_the_command_leaves_the_server_as_it_was(server: Server, tmp_path: Path, end: str) -> None:
    (tmp_path / "orders").write_text("\n".join(f"order-{number}" for number in range(20)))
    line = ["test-app", "-i", "orders=orders", "--brokers", "1", "--postgres", "DATABASE_URL"]
    reset = f"""{installed("psql", "postgresql")} "$DATABASE_URL" -c 'TRUNCATE orders'"""
    line += ["--trial", "hold-one", "--reset", reset, "--jobs", "2"]
    line += ["--", sys.executable, "-c", "exit(3)" if end == "error" else STORING]
    before = server.snapshot()
    words = interpreter.python_command("kcluster.cli.main", *line)
    with subprocess.Popen(words, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as command:
        try:
            if end.startswith("SIG"):
                wait_until(lambda: len(server.copies()) > 2, "a run has a copy", WAIT_S)
                command.send_signal(signal.Signals[end])
            printed = command.communicate(timeout=200)[1]
        finally:
            command.kill()
    codes = {"verdict": 0, "error": 10, "SIGINT": 130, "SIGKILL": -signal.SIGKILL}
    assert command.returncode == codes[end], printed
    if end == "SIGKILL":
        server.await_no_commands()
        assert server.copies()
        check_works()
    assert server.snapshot() == before
