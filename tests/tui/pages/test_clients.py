"""The list of connected clients."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from kcluster.tui.app import Top
from kcluster.tui.pages.clients import Clients
from kcluster.tui.widgets.lines import plain_text
from kcluster.wire.bus.monitoring import ClientConnection
from tests.support.tui import examples
from tests.support.tui.screens import text_of

ALICE = ClientConnection(
    number=1,
    address="127.0.0.1",
    client_id="billing",
    software="librdkafka",
    software_version="2.8.0",
    user="alice",
)
OTHER = ClientConnection(
    number=2, address="127.0.0.1", client_id="", software="", software_version="", user="ANONYMOUS"
)


@pytest.mark.parametrize("width", [60, 80])
def test_each_client_has_one_row_with_its_user(width: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Clients, "every_s", 0.0)  # there is no cluster

    async def run() -> str:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(width, 24)) as pilot:
            await pilot.press("u")
            assert isinstance(app.current_page, Clients)
            app.current_page.apply_fetched({1: [ALICE, OTHER], 3: [ALICE, ALICE]})
            app.draw()
            await pilot.pause()
            return text_of(app)

    lines = asyncio.run(run()).splitlines()
    [row] = [line.strip("│ ").split() for line in lines if "alice" in line]
    library = ["librdkafka", "2.8.0"] if width == 80 else []
    assert row == ["alice", "billing", *library, "127.0.0.1", "3", "1,3"]
    assert sum("127.0.0.1" in line for line in lines[1:]) == 2


@pytest.mark.parametrize("width", [80, 160])
def test_a_long_client_id_is_cut_only_where_the_line_has_no_room(width: int) -> None:
    id = "billing-5d2c1f0a-77aa-4c0e-StreamThread-1-restore-consumer"
    page = Clients(Top(examples.view_after_a_kill()))
    page.apply_fetched(
        {
            1: [
                ClientConnection(
                    number=1,
                    address="127.0.0.1",
                    client_id=id,
                    software="librdkafka",
                    software_version="2.8.0",
                    user="alice",
                )
            ]
        }
    )
    row = plain_text(page.draw(width, 10)[2])
    visible_id = id if width == 160 else id[:35]
    assert visible_id in row
    assert row.split()[-4:-1] == ["127.0.0.1", "1", "1"]


@pytest.mark.parametrize("width", [80, 160])
def test_the_row_of_a_client_has_the_settings_of_all_its_connections(width: int) -> None:
    writer = replace(ALICE, acks=1, writes_to=["out"])
    reader = replace(ALICE, isolation_level="read_committed", reads_from=["in"])
    page = Clients(Top(examples.view_after_a_kill()))
    page.apply_fetched({1: [ALICE, writer], 2: [reader]})
    row = plain_text(page.draw(width, 10)[2])
    assert "acks=1 not-idempotent read_co" in row and row.split()[-3:-1] == ["3", "1,2"]
    assert ("reads in writes out" in row) == (width == 160)
