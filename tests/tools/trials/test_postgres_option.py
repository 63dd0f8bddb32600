"""`--postgres` finds the database and its credentials, and refuses what could reach the original.
No test here connects to a server."""

from __future__ import annotations

import importlib.util
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from kcluster.errors import InvalidInput, UsageError
from kcluster.tools.trials import engine
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.proxies.dependencies import make_mask, parse_dependencies
from kcluster.tools.trials.proxies.dependency_options import Dependency
from tests.support.trials import setup_of

SECRET = "s3cret-w0rd"
URL = f"postgresql://ann:{SECRET}@localhost:5432/shop"
HOSTS = {"localhost": ["127.0.0.1"], "db.test": ["192.0.2.1"], "both.test": ["::1", "192.0.2.2"]}


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The tests have none of the user's variables, and ask no name server."""
    for name, value in list(os.environ.items()):
        if name.startswith("PG") or "postgres" in value:
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("DATABASE_URL", URL)
    resolve = socket.getaddrinfo

    def resolve_locally(host: str, port: None) -> list[Any]:
        texts = HOSTS.get(host, [host])
        return [resolve(text, port, flags=socket.AI_NUMERICHOST)[0] for text in texts]

    monkeypatch.setattr(socket, "getaddrinfo", resolve_locally)


@pytest.fixture
def export(monkeypatch: pytest.MonkeyPatch):
    def set_variables(**variables: str) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)

    return set_variables


def parse(*postgres: str, **options: Any) -> list[Dependency]:
    options = {"program": ["app"], "postgres": postgres or ["DATABASE_URL"], **options}
    return parse_dependencies(TrialPlan(inputs={}, **options))


def refusal(*postgres: str, **options: Any) -> str:
    with pytest.raises(InvalidInput) as raised:
        parse(*postgres, **options)
    text = f"{raised.value.what}\n{raised.value.why}\n{raised.value.hint}"
    assert raised.value.hint
    assert SECRET not in text
    return text


@pytest.mark.parametrize(
    "address",
    [
        "postgres://ann:a%20b%3Bc@localhost/shop",
        "postgresql+asyncpg://ann:a%20b%3Bc@localhost:5432/shop?ssl=prefer",
        "postgresql://ann:a%20b%3Bc@localhost:5432/shop?schema=sales&sslmode=disable",
        "postgresql://localhost/other?dbname=shop&user=ann&password=a%20b%3Bc",
        "ecto://ann:a%20b%3Bc@localhost/shop",
        "jdbc:postgresql://localhost/shop?user=ann&password=a+b%3Bc&ssl=true&sslmode=allow",
        "r2dbc:pool:postgresql://ann:a%20b%3Bc@localhost:5432/shop",
        "host=localhost dbname=shop user=ann password='a b;c'",
        'Host=localhost;Database=shop;Username=ann;Password="a b;c";SSL Mode=Prefer',
        "Server=localhost:5432;Database=shop;User Id=ann;Pwd='a b;c';",
    ],
)
def test_each_syntax_gives_the_database_and_its_credentials(address: str, export) -> None:
    export(DATABASE_URL=address, PGUSER="other", PGPASSWORD="other", PGDATABASE="other")
    [database] = parse()
    source = database.copier.source
    assert (source.host, source.port, source.name) == ("localhost", 5432, "shop")
    assert (source.user, source.password) == ("ann", "a b;c")
    assert source.password not in repr(database.copier.source)


@pytest.mark.parametrize(
    ("option", "variables"),
    [
        ("DATABASE_URL", {"DATABASE_URL": "pgsql:host=localhost;port=5432;dbname=shop"}),
        ("DATABASE_URL", {"DATABASE_URL": "localhost:5432/shop"}),
        ("DATABASE_URL", {"DATABASE_URL": "[::1]:5432", "PGDATABASE": "shop"}),
        ("PGHOST:PGPORT", {"PGHOST": "localhost", "PGPORT": "5432", "PGDATABASE": "shop"}),
        ("DB_HOST:DB_PORT", {"DB_HOST": "localhost", "DB_PORT": "5432", "DB_NAME": "shop"}),
    ],
)
def test_variables_give_what_the_address_lacks(option: str, variables: dict, export) -> None:
    export(**{"DATABASE_URL": "", "PGUSER": "ann", "PGPASSWORD": SECRET, **variables})
    source = parse(option)[0].copier.source
    assert (source.name, source.user, source.password) == ("shop", "ann", SECRET)


def test_the_line_of_the_source_in_the_password_file_counts(export, tmp_path: Path) -> None:
    export(DATABASE_URL="postgresql://ann@localhost/shop")
    file = tmp_path / ".pgpass"
    file.write_text("localhost:5432:postgres:ann:no\nlocalhost:5432:shop:*:from\\:file\n*:*:*:*:no")
    file.chmod(0o644)
    assert parse()[0].copier.source.password == ""
    file.chmod(0o600)
    [database] = parse()
    assert database.copier.source.password == database.variables["PGPASSWORD"] == "from:file"
    assert make_mask(TrialPlan(program=[], inputs={}), [database]).hide("a from:file") == "a ***"


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"DATABASE_URL": ""}, "DATABASE_URL of --postgres is not set"),
        ({"DATABASE_URL": "localhost:5432"}, "export PGDATABASE="),
        ({"DATABASE_URL": f"mysql://ann:{SECRET}@localhost/shop"}, "--dependency DATABASE_URL"),
        ({"DATABASE_URL": "mysql:host=127.0.0.1;dbname=shop"}, "not an address of PostgreSQL"),
        ({"DATABASE_URL": "Server=tcp:localhost;Database=shop"}, "not an address of PostgreSQL"),
        ({"DATABASE_URL": "clickhouse://localhost/shop"}, "not an address of PostgreSQL"),
        ({"DATABASE_URL": URL + "_{run}"}, "without {run}"),
        ({"DATABASE_URL": URL + "%00"}, "NUL"),
        ({"DATABASE_URL": URL + "?service=shop"}, "without `service`"),
        ({"PGSERVICE": "shop"}, "unset PGSERVICE"),
        ({"DATABASE_URL": URL + "?sslmode=require"}, "without sslmode=require"),
        ({"DATABASE_URL": URL + "?sslMode=VERIFY_FULL"}, "without sslmode=VERIFY_FULL"),
        ({"DATABASE_URL": URL + "?ssl=true"}, "without ssl=true"),
        ({"DATABASE_URL": URL + "?gssencmode=require"}, "without gssencmode=require"),
        ({"DATABASE_URL": "jdbc:postgresql://localhost/shop?ssl"}, "encrypted"),
        ({"DATABASE_URL": "r2dbcs:postgresql://localhost/shop"}, "encrypted"),
        ({"DATABASE_URL": "Host=localhost;Database=shop;SSL Mode=VerifyCA"}, "encrypted"),
        ({"PGSSLMODE": "verify-ca"}, "unset PGSSLMODE"),
        ({"DATABASE_URL": URL + "?channel_binding=require"}, "without channel_binding=require"),
        (
            {"DATABASE_URL": URL + "?sslmode=require&channel_binding=require"},
            "without sslmode=require and channel_binding=require",
        ),
        ({"DATABASE_URL": "Host=localhost;Database=shop;Channel Binding=Require"}, "encrypted"),
        ({"PGCHANNELBINDING": "require"}, "unset PGCHANNELBINDING"),
        ({"DATABASE_URL": "postgresql:///shop"}, "Unix socket"),
        ({"DATABASE_URL": "postgresql://%2Fsockets/shop"}, "Unix socket"),
        ({"DATABASE_URL": URL + "?host=/sockets"}, "Unix socket"),
        ({"DATABASE_URL": "host=/sockets dbname=shop"}, "Unix socket"),
    ],
)
def test_an_unusable_address_is_refused(variables: dict, expected: str, export) -> None:
    export(**variables)
    assert expected in refusal()


def test_a_socket_in_the_variable_of_the_host_is_named(export) -> None:
    export(DATABASE_URL="", DB_HOST="/sockets", DB_PORT="5432", DB_NAME="shop")
    assert "$DB_HOST names a Unix socket" in refusal("DB_HOST:DB_PORT")
    for host in ("localhost", "::1"):
        export(DB_HOST=host)
        assert parse("DB_HOST:DB_PORT")


def test_channel_binding_may_be_preferred(export) -> None:
    export(DATABASE_URL=URL + "?channel_binding=prefer", PGCHANNELBINDING="prefer")
    assert parse()


def test_the_address_overrides_the_variable_for_tls(export) -> None:
    export(DATABASE_URL=URL + "?sslmode=disable", PGSSLMODE="require")
    assert parse()


def test_an_address_in_place_of_a_name_is_not_shown() -> None:
    assert "--postgres DATABASE_URL, without a $" in refusal(URL)


@pytest.mark.parametrize("host", ["db.test", "both.test", "unknown.test", "192.0.2.1"])
def test_a_server_on_another_machine_has_to_be_named(host: str, export) -> None:
    export(DATABASE_URL=URL.replace("localhost", host))
    assert f"--postgres DATABASE_URL@{host}," in refusal()
    assert f"--postgres DATABASE_URL:6000@{host}," in refusal("DATABASE_URL:6000@other.test")
    assert parse(f"DATABASE_URL@{host}")[0].copier.source.host == host
    assert "takes the name" in refusal(dependencies=[f"OTHER@{host}"])


@pytest.mark.parametrize(
    "variables",
    [
        {"OTHER": URL},
        {"OTHER": "jdbc:postgresql://127.0.0.1/shop"},
        {"OTHER": "postgresql://shop@[::1]"},
        {"OTHER": "postgresql:///shop"},
        {"OTHER": "postgresql://%2Frun%2Fpostgresql/shop"},
        {"OTHER": "postgresql://ann@/shop?host=/run/postgresql"},
        {"OTHER": "postgresql://db.test:5432,localhost:5432/shop"},
        {"OTHER": "dbname=shop"},
        {"OTHER": "Host=localhost;Database=shop"},
        {"OTHER": "-Xmx1g -Dspring.flyway.url=jdbc:postgresql://localhost:5432/shop -ea"},
        {"OTHER": '{"dsn": "host=localhost dbname=shop"}'},
        {"DB_HOST": "localhost", "DB_NAME": "shop"},
        {"DB_ADDR": "localhost", "DB_NAME": "shop"},
        {"OTHER": "Driver={PostgreSQL Unicode};Server={localhost};Database={shop}"},
        {"OTHER_HOST": "localhost", "OTHER_PORT": "5432", "OTHER_NAME": "shop"},
        {"WRITE_URL": "postgresql://ann@localhost:5432", "WRITE_DB": "shop"},
    ],
)
def test_a_second_variable_with_the_database_is_refused(variables: dict, export) -> None:
    export(**variables)
    assert "names database shop of $DATABASE_URL, too" in refusal()


@pytest.mark.parametrize(
    "variables",
    [
        {"OTHER": URL + "_test"},
        {"OTHER": URL.replace("5432", "5433")},
        {"OTHER": URL.replace("localhost", "db.test")},
        {"OTHER": "mysql://localhost/shop"},
        {"OTHER": "shop", "POSTGRES_DB": "shop", "BRANCH": "feature/shop"},
        {"OTHER_HOST": "localhost", "OTHER_PORT": "8080", "OTHER_NAME": "shop"},
        {"ADMIN_URL": "postgresql://ann@localhost:5432", "POSTGRES_DB": "shop"},
        {"APP_HOST": "0.0.0.0", "APP_NAME": "shop"},
        {"APP_ADDR": "0.0.0.0", "APP_NAME": "shop"},
        {"PGHOST": "localhost", "PGPORT": "5432", "PGDATABASE": "shop"},
    ],
)
def test_other_variables_are_not_refused(variables: dict, export) -> None:
    export(**variables)
    assert parse()


def test_variables_of_one_database_are_one_dependency(export) -> None:
    export(DIRECT_URL="jdbc:postgresql://127.0.0.1/shop", AUDIT_URL=URL + "_audit")
    assert "--postgres DIRECT_URL as well" in refusal()
    shop, audit = parse("DATABASE_URL", "AUDIT_URL", "DIRECT_URL:6000")
    assert (shop.name, shop.port, audit.name) == ("$DATABASE_URL", 6000, "$AUDIT_URL")
    assert [alias.variable for alias in shop.aliases] == ["DIRECT_URL", "PGHOST"]
    assert not audit.aliases
    assert "two ports" in refusal("DATABASE_URL:6001", "DIRECT_URL:6000")


def test_a_plain_dependency_may_not_lead_to_the_database(export) -> None:
    for address in (URL, "localhost:5432"):
        export(OTHER=address)
        assert "--postgres in place of --dependency" in refusal(dependencies=["OTHER"])
    for address in (URL + "_audit", "localhost:6379"):
        export(OTHER=address)
        assert len(parse(dependencies=["OTHER"])) == 2


def test_an_address_that_the_shell_has_put_into_a_command_is_refused() -> None:
    assert "--reset has the address" in refusal(reset=f"psql {URL} -c 'TRUNCATE orders'")
    assert "program has the address" in refusal(program=["app", f"--database={URL}"])
    assert parse(reset="psql $DATABASE_URL -c 'TRUNCATE orders'")
    assert "program has the address" in refusal(program=["app", "--port", "5432", "--dbname=shop"])
    assert "program has the address" in refusal(program=["app", "localhost:5432/shop"])
    assert parse(program=["app", "--port", "8080", "--group", "shop"])
    assert parse(program=["app", "--group", "shop", f"--other={URL}_test"])


@pytest.mark.parametrize(
    ("variables", "is_led"),
    [
        ({}, True),
        ({"PGHOST": "/run/postgresql", "PGDATABASE": "shop"}, True),
        ({"PGHOST": "db.test"}, False),
        ({"PGPORT": "5433"}, False),
        ({"PGDATABASE": "postgres"}, False),
        ({"AUDIT_URL": "postgresql://db.test/audit"}, False),
    ],
)
def test_the_defaults_of_libpq_lead_to_the_relay_if_they_reach_the_server(
    variables: dict, is_led: bool, export
) -> None:
    export(**variables)
    assert bool(parse()[0].aliases) == is_led


def test_runs_with_copies_share_nothing_unless_there_is_something_to_reset(export) -> None:
    export(CACHE="redis://localhost/{run}")

    def why_alone(**options: Any) -> str:
        return engine._what_runs_share(setup_of(postgres=["DATABASE_URL"], **options))

    assert not why_alone(state="true")
    assert "leave it out" in why_alone(reset="true")
    assert not why_alone(reset="true", jobs=2)
    assert not why_alone(reset="true", dependencies=["CACHE"])


def test_only_the_option_needs_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    code = "import sys, kcluster.tools.trials.engine; sys.exit('psycopg' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    with pytest.raises(UsageError, match="--postgres needs the extra `postgres`"):
        parse()
