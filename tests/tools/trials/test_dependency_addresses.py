"""The addresses that `--dependency` takes, and those that it refuses."""

from __future__ import annotations

import socket

import pytest

from kcluster.tools.trials import dependency_addresses


@pytest.fixture(autouse=True)
def names(monkeypatch: pytest.MonkeyPatch) -> None:
    """No test asks a name server. Only the host `db` is another machine."""
    places = {"db": "192.0.2.1", "::1": "::1"}
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, _: [(0, 0, 0, "", (places.get(host, "127.0.0.1"), 0))]
    )


@pytest.mark.parametrize(
    ("text", "port", "relayed"),
    [
        ("db:1", 1, "127.0.0.1:7"),
        (" localhost:6379\r\n", 6379, "localhost:7"),
        ("[::1]:80", 80, "[::1]:7"),
        ("postgres://u:p@ss@db/shop?sslmode=a", 5432, "postgres://u:p@ss@127.0.0.1:7/shop?sslmode=a"),
        ("postgresql+asyncpg://localhost:5/x", 5, "postgresql+asyncpg://localhost:7/x"),
        ("jdbc:postgresql://db/x?user=a@b", 5432, "jdbc:postgresql://127.0.0.1:7/x?user=a@b"),
        ("r2dbc:mysql://db", 3306, "r2dbc:mysql://127.0.0.1:7"),
        ("jdbc:sqlserver://db;user=a@b", 1433, "jdbc:sqlserver://127.0.0.1:7;user=a@b"),
        ("jdbc:oracle:thin:@db:2:XE", 2, "jdbc:oracle:thin:@127.0.0.1:7:XE"),
        ("u:p@tcp(db:3307)/x?tls=true", 3307, "u:p@tcp(127.0.0.1:7)/x?tls=true"),
        ("rediss://:p@localhost/3", 6379, "rediss://:p@localhost:7/3"),
        ("mongodb://db/?w=1", 27017, "mongodb://127.0.0.1:7/?w=1"),
        ("HTTPS://db/v1#a", 443, "HTTPS://127.0.0.1:7/v1#a"),
        ("host=db dbname=x", 5432, "host=127.0.0.1 port=7 dbname=x"),
        ("port=3 user=u host=localhost", 3, "user=u host=localhost port=7"),
        ("Host=db;Port=4;Database=x", 4, "Host=127.0.0.1;Port=7;Database=x"),
    ],
)  # fmt: skip
def test_only_the_host_and_the_port_are_replaced(text: str, port: int, relayed: str) -> None:
    address = dependency_addresses.parse_address(text)
    assert (address.port, address.via_relay(7)) == (port, relayed)


@pytest.mark.parametrize(
    "text",
    [
        "db", "db:0", "db:70000", "a:1,b:2", "unknown://db", "sqlite:///shop.db", "/run/db.sock",
        "postgresql://u:secret@a,b/x", "postgresql://u@/x", "postgresql://db/x?host=/run",
        "mongodb+srv://u:secret@db", "host=a,b", "host=db hostaddr=10.0.0.1", "Server=db;Uid=u",
        "postgresql://u:sec/ret@db/x", "jdbc:h2:mem:shop", "a..b:1",
    ],
)  # fmt: skip
def test_an_address_that_would_go_around_the_relay_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"port|host") as error:
        dependency_addresses.parse_address(text)
    assert "sec" not in str(error.value)


@pytest.mark.parametrize(
    "text",
    [
        "postgresql://u:top%20secret@db/x", "redis://:top%20secret@db", "u:top secret@tcp(db)/x",
        "jdbc:mysql://db/x?password=top%20secret&user=u", "host=db password='top secret'",
        "jdbc:oracle:thin:u/top secret@db:1:XE",
    ],
)  # fmt: skip
def test_passwords_are_hidden_as_written_and_as_decoded(text: str) -> None:
    shown = dependency_addresses.without_passwords(
        f"{text} top secret", dependency_addresses.find_passwords(text)
    )
    assert (shown.count("***"), "secret" in shown, "db" in shown) == (2, False, True)
