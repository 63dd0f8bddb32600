"""The addresses that `--dependency` takes, and those that it refuses."""

from __future__ import annotations

import random
import re
import socket
import string
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from kcluster.tools.trials.dependency_addresses import AddressError, parse_address
from kcluster.tools.trials.printing.secret_mask import SecretMask
from tests.support.seeds import quick_first


@pytest.fixture(autouse=True)
def names(monkeypatch: pytest.MonkeyPatch) -> None:
    """No test asks a name server. Only the host `db` is another machine."""
    places = {"db": "192.0.2.1", "::1": "::1"}
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, _: [(0, 0, 0, "", (places.get(host, "127.0.0.1"), 0))]
    )
    for name in ("PGPORT", "PGHOSTADDR", "PGSERVICE", "PGSERVICEFILE", "MYSQL_TCP_PORT"):
        monkeypatch.delenv(name, raising=False)


def percent_encoded(password: str) -> str:
    return urllib.parse.quote(password, safe="")


def single_quoted(password: str) -> str:
    return "'" + password.replace("\\", "\\\\").replace("'", "\\'") + "'"


def double_quoted(password: str) -> str:
    return '"' + password.replace('"', '""') + '"'


def braced(password: str) -> str:
    return "{" + password.replace("}", "}}") + "}"


class Family(NamedTuple):
    source: str
    with_password: str
    """An address of port 4321 of the host `db`, with PW in the place of the password."""
    quote: Callable[[str], str]
    """Writes a password as the source says."""
    examples: dict[str, tuple[int, str]]
    """Addresses, each with its port, and with the text for a relay on port 7."""
    impossible: str = ""
    """The characters that a password cannot have."""


FAMILIES = {
    "URL": Family(
        "RFC 3986, 3.2; PostgreSQL's manual, Connection URIs",
        "postgresql://app:PW@db:4321/shop?sslmode=disable",
        percent_encoded,
        {
            "postgres://u:p@ss@db/x?a=b": (5432, "postgres://u:p@ss@127.0.0.1:7/x?a=b"),
            "postgresql+asyncpg://localhost:5/x": (5, "postgresql+asyncpg://localhost:7/x"),
            "rediss://:p@localhost/3": (6379, "rediss://:p@localhost:7/3"),
            "mongodb://u:p@db/?appName=@a": (27017, "mongodb://u:p@127.0.0.1:7/?appName=@a"),
            "HTTPS://db/v1#a": (443, "HTTPS://127.0.0.1:7/v1#a"),
            "http://a.localhost:81/to/a@b": (81, "http://a.localhost:7/to/a@b"),
            "http://[::1]:81/to/a@b": (81, "http://[::1]:7/to/a@b"),
        },
    ),
    "AMQP": Family(
        "rabbitmq.com/uri-spec.html",
        "amqp://app:PW@db:4321",
        percent_encoded,
        {
            "amqp://u:p@db/%2f": (5672, "amqp://u:p@127.0.0.1:7/%2f"),
            "amqps://db": (5671, "amqps://127.0.0.1:7"),
        },
    ),
    "JDBC": Family(
        "pgJDBC's manual, Connecting to the Database",
        "jdbc:postgresql://db:4321/shop?password=PW&user=app",
        percent_encoded,
        {
            "jdbc:postgresql://db/x?user=a@b": (5432, "jdbc:postgresql://127.0.0.1:7/x?user=a@b"),
            "r2dbc:pool:mysql://db": (3306, "r2dbc:pool:mysql://127.0.0.1:7"),
            "jdbc:jtds:sqlserver://db/x;a=b": (1433, "jdbc:jtds:sqlserver://127.0.0.1:7/x;a=b"),
        },
    ),
    "SQL Server in JDBC": Family(
        "Microsoft's JDBC driver, Building the connection URL",
        "jdbc:sqlserver://db;password=PW;portNumber=4321",
        braced,
        {
            "jdbc:sqlserver://db;user=a@b": (1433, "jdbc:sqlserver://127.0.0.1:7;user=a@b"),
            "jdbc:sqlserver://db\\one:2": (2, "jdbc:sqlserver://127.0.0.1\\one:7"),
            "jdbc:sqlserver://;serverName=db": (
                1433,
                "jdbc:sqlserver://;serverName=127.0.0.1;port=7",
            ),
        },
    ),
    "Prisma": Family(
        "prisma.io/docs/orm/core-concepts/supported-databases/sql-server",
        "sqlserver://db:4321;database=shop;user=app;password=PW;encrypt=true",
        braced,
        {
            "sqlserver://db;password={a@b;}": (1433, "sqlserver://127.0.0.1:7;password={a@b;}"),
            "sqlserver://u:p@db?database=x": (1433, "sqlserver://u:p@127.0.0.1:7?database=x"),
        },
    ),
    "libpq": Family(
        "PostgreSQL's manual, Keyword/Value Connection Strings",
        "user=app password=PW host=db port=4321",
        single_quoted,
        {
            "host=db dbname=x": (5432, "host=127.0.0.1 port=7 dbname=x"),
            "port=3 user=u host=localhost": (3, "port=7 user=u host=localhost"),
            "host = 'db' port = '3'": (3, "host = '127.0.0.1' port = 7"),
            "host=::1 options='a port=3;b=c'": (5432, "host=::1 port=7 options='a port=3;b=c'"),
        },
    ),
    "ADO.NET": Family(
        "Npgsql's and MySqlConnector's connection string parameters",
        "Host=db;Port=4321;Username=app;Password=PW",
        double_quoted,
        {
            "Host=db;Port=4;Database=x": (4, "Host=127.0.0.1;Port=7;Database=x"),
            "Pwd=a,b:1,c=d;Host=db:4": (4, "Pwd=a,b:1,c=d;Host=127.0.0.1:7"),
            "server=db; port=4; user id=u;": (4, "server=127.0.0.1; port=7; user id=u;"),
            "Host=db:4;Database='a;Port=5'": (4, "Host=127.0.0.1:7;Database='a;Port=5'"),
        },
    ),
    "SQL Server in ADO.NET": Family(
        "the remarks on SqlConnectionStringBuilder.DataSource",
        "User ID=app;Password=PW;Data Source=tcp:db,4321",
        double_quoted,
        {
            "Server=db, 4;Database=x": (4, "Server=127.0.0.1, 7;Database=x"),
            "Server=tcp:db;Database=x": (1433, "Server=tcp:127.0.0.1,7;Database=x"),
            "Server=.;Trusted_Connection=yes": (1433, "Server=localhost,7;Trusted_Connection=yes"),
        },
    ),
    "ODBC": Family(
        "the ODBC reference, SQLDriverConnect",
        "Driver={PostgreSQL Unicode};Server=db;Pwd=PW;Port=4321",
        braced,
        {"Driver={SQL Server};Server=db": (1433, "Driver={SQL Server};Server=127.0.0.1,7")},
    ),
    "PDO": Family(
        "PHP's manual, the DSN of PDO_MYSQL, PDO_PGSQL, PDO_SQLSRV and PDO_OCI",
        "mysql:host=db;port=4321;dbname=shop;password=PW",
        lambda password: password.replace(";", ";;"),
        {
            "mysql:host=db;dbname=x": (3306, "mysql:host=127.0.0.1;port=7;dbname=x"),
            "pgsql:dbname=x;host=db;port=4": (4, "pgsql:dbname=x;host=127.0.0.1;port=7"),
            "pgsql:host=db dbname=x": (5432, "pgsql:host=127.0.0.1 port=7 dbname=x"),
            "sqlsrv:Server=db;Database=x": (1433, "sqlsrv:Server=127.0.0.1,7;Database=x"),
            "oci:dbname=//db/x": (1521, "oci:dbname=//127.0.0.1:7/x"),
        },
    ),
    "Oracle": Family(
        "Oracle's Net Services guide, Easy Connect; its JDBC reference, URL Formats",
        "jdbc:oracle:thin:app/PW@//db:4321/shop",
        lambda password: f'"{password}"',
        {
            "jdbc:oracle:thin:@db:2:XE": (2, "jdbc:oracle:thin:@127.0.0.1:7:XE"),
            "jdbc:oracle:thin:@tcps://db/x": (1521, "jdbc:oracle:thin:@tcps://127.0.0.1:7/x"),
            "u/p@db/x": (1521, "u/p@127.0.0.1:7/x"),
            "Data Source=db:2/x;User Id=u": (2, "Data Source=127.0.0.1:7/x;User Id=u"),
            "(DESCRIPTION=(ADDRESS=(HOST=db)(PORT=2)))": (
                2,
                "(DESCRIPTION=(ADDRESS=(HOST=127.0.0.1)(PORT=7)))",
            ),
        },
        impossible='"',
    ),
    "Go's MySQL driver": Family(
        "ParseDSN of go-sql-driver/mysql",
        "app:PW@tcp(db:4321)/shop",
        str,
        {"u:p@tcp(db)/x?tls=true": (3306, "u:p@tcp(127.0.0.1:7)/x?tls=true")},
    ),
    "StackExchange.Redis": Family(
        "stackexchange.github.io/StackExchange.Redis/Configuration",
        "db:4321,password=PW,ssl=false",
        str,
        {
            "db:1": (1, "127.0.0.1:7"),
            " localhost:6379\r\n": (6379, "localhost:7"),
            "db,abortConnect=false": (6379, "127.0.0.1:7,abortConnect=false"),
            "db,ssl=True": (6380, "127.0.0.1:7,ssl=True"),
            "password=p,db:2": (2, "password=p,127.0.0.1:7"),
        },
        impossible=",",
    ),
}
EXAMPLES = {text: read for family in FAMILIES.values() for text, read in family.examples.items()}


@pytest.mark.parametrize("text", EXAMPLES)
def test_only_the_host_and_the_port_are_replaced(text: str) -> None:
    address = parse_address(text)
    assert (address.port, address.via_relay(7)) == EXAMPLES[text]
    assert address.host in ("db", "localhost", "a.localhost", "::1")


def random_passwords(seed: str, count: int = 150) -> Iterator[str]:
    """Yield printable passwords. Half of them consist of the words and signs of addresses."""
    rng = random.Random(seed)
    printable = [*string.ascii_letters, *string.digits, *string.punctuation, " ", "ä"]
    tricky = [*"&@;#:/?=,'\"{}\\% ", "app", "db", "shop", "12", "x=y", "tail", "%40"]
    for number in range(count):
        yield "".join(rng.choices(tricky if number % 2 else printable, k=rng.randint(1, 12)))


def shown(text: str) -> str:
    """Return what a report shows if the program prints its address, and a command the real one."""
    address = parse_address(text)
    assert (address.host, address.port) == ("db", 4321), text
    return SecretMask(addresses=[address]).hide(f"{address.via_relay(7)}\n{address.text}")


@pytest.mark.parametrize("name", quick_first(FAMILIES, 2, others="extended"))
def test_any_password_is_read_and_hidden_if_it_is_written_as_the_source_says(name: str) -> None:
    family = FAMILIES[name]
    expected = shown(family.with_password.replace("PW", "other"))
    assert expected.endswith(family.with_password.replace("PW", "***"))
    for password in random_passwords(name):
        if password.strip() and not set(password) & set(family.impossible):
            text = family.with_password.replace("PW", family.quote(password))
            assert shown(text) == expected, text
            mask = SecretMask(addresses=[parse_address(text)])
            assert mask.hide(password).strip() == "***", text


@pytest.mark.parametrize("name", quick_first(FAMILIES, 2, others="extended"))
def test_a_password_without_quotes_is_hidden_or_its_address_is_refused(name: str) -> None:
    family = FAMILIES[name]
    expected = shown(family.with_password.replace("PW", "other"))
    errors = set()
    for password in filter(str.strip, random_passwords(name)):
        text = family.with_password.replace("PW", password)
        try:
            assert shown(text) == expected, text
        except AddressError as error:
            errors.add(f"{error} {error.hint}")
    assert len(errors) <= 3  # They do not vary with the password.
    assert not re.search(r"\b(app|db|shop|4321|tail)\b", " ".join(errors))


@pytest.mark.parametrize("name", ["URL", "libpq"])
def test_libpq_finds_the_relay_and_the_same_password(name: str) -> None:
    conninfo = pytest.importorskip("psycopg.conninfo")
    family = FAMILIES[name]
    for password in filter(str.strip, random_passwords(name)):
        text = family.with_password.replace("PW", family.quote(password))
        address = parse_address(text)
        real = conninfo.conninfo_to_dict(text)
        assert (real["host"], real["port"]) == (address.host, str(address.port))
        assert real["password"] in address.passwords[0].forms
        relayed = conninfo.conninfo_to_dict(address.via_relay(7))
        assert relayed == real | {"host": "127.0.0.1", "port": "7"}


REFUSED = {
    "exactly one host": [
        "a:1,b:2", "sqlite:///shop.db", "/run/db.sock", "postgresql://u:secret@a,b/x", "a..b:1",
        "postgresql://u@/x", "host=a,b", "host=/run", "jdbc:h2:mem:shop", "sqlite:shop.db",
        "jdbc:oracle:thin:@a,b:1/x", "(DESCRIPTION=(HOST=a)(PORT=1)(HOST=b)(PORT=1))",
    ],
    "has no port": [
        "db", "unknown://db", "tcp://db", "clickhouse+http://db", "Server=db;Uid=u", "server=db",
        "Host=db;Database=x", "Data Source=data/shop.db;Cache=Shared", "sqlserver://u:secret@db/instance",
        "host=db service=shop", "mysql://db/x?read_default_file=my.cnf",
    ],
    "1 to 65535": ["db:0", "db:70000", "host=db port=1,2"],
    "another host": [
        "postgresql://db/x?host=/run", "host=db hostaddr=192.0.2.2", "Server=db,1;Port=2",
        "Server=db,1;Failover Partner=b", "mysql:unix_socket=/run/db", "mysql://db?socketPath=/a",
    ],
    "Sentinel": ["mongodb+srv://u:secret@db", "redis+sentinel://db", "db,serviceName=a"],
    "instance": ["Server=tcp:db\\one;Uid=u", "jdbc:sqlserver://db;instanceName=one"],
    "alias": ["jdbc:oracle:thin:u/secret@shop"],
    "Unix socket": ["mysql:host=localhost;port=3307"],
    "percent-encoding": ["postgresql://u:sec/ret@db/x", "postgresql://u:12#secret@db/x"],
    "single quotes": ["host=db password=top secret", "host=db port=1 password=sec port=2"],
    "double quotes": ["Host=db;Port=1;Password=top;secret"],
    "without a comma": ["db:1,password=top,secret"],
}  # fmt: skip


@pytest.mark.parametrize(
    ("text", "expected_text"),
    [(text, message) for message, texts in REFUSED.items() for text in texts],
)
def test_an_address_whose_server_is_not_certain_is_refused(
    app, monkeypatch, text, expected_text
) -> None:
    monkeypatch.setenv("DB", text)
    code, _, notes = app.command("--dependency", "DB")
    assert (code, expected_text in notes, "sec" in notes) == (2, True, False)


@pytest.mark.parametrize(
    ("variable", "value", "refused", "accepted"),
    [
        ("PGPORT", "5433", "postgresql://db/x", "postgresql://db:5432/x"),
        ("PGPORT", "5433", "host=db", "jdbc:postgresql://db/x"),
        ("PGPORT", "5433", "pgsql:host=db", "redis://db"),
        ("PGSERVICE", "shop", "postgresql://db/x", "host=db port=5432"),
        ("PGHOSTADDR", "127.0.0.1", "postgresql://db:5432/x", "postgresql://localhost/x"),
        ("MYSQL_TCP_PORT", "3307", "mysql://db/x", "u@tcp(db)/x"),
    ],
)
def test_a_variable_that_may_lead_the_driver_elsewhere_is_named(
    monkeypatch: pytest.MonkeyPatch, variable: str, value: str, refused: str, accepted: str
) -> None:
    assert parse_address(refused)
    monkeypatch.setenv(variable, value)
    with pytest.raises(AddressError, match=variable):
        parse_address(refused)
    assert parse_address(accepted)


def test_a_variable_with_the_default_port_changes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PGPORT", "5432")
    assert parse_address("postgresql://db/x").port == 5432


def test_a_service_with_a_hostaddr_is_refused(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "services").write_text("[far]\nhostaddr=192.0.2.2\n[near]\nuser=app\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    assert parse_address("postgresql://db:1/x?service=near")
    with pytest.raises(AddressError, match="hostaddr"):
        parse_address("postgresql://db:1/x?service=far")
