"""What client libraries make of failing requests is what `docs/reference/scenarios.md` says.

Each row of its tables begins with the options of a fault. The cells of the clients say what an
application gets: an error, whose name is the first text in backticks, or none, or how often its
record was written. "waits" means that it gets nothing before the fault ends.

A program gets one command a line on its standard input, and carries out all of them at once:

    NAME produce                        sends a record to the topic NAME
    NAME produce with idempotence
    NAME produce without idempotence
    NAME consume                        reads a record in the group NAME, and commits its offset

NAME is also the client id. The programs print each result as `tests/compat/clients/__init__.py`
describes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

import pytest

from kcluster.client import Consumer, Producer
from kcluster.wire.bus import control as c
from tests.compat.clients import install
from tests.compat.clients.programs import LATEST, PROGRAMS, Program
from tests.compat.clients.releases import Release
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.pages import DOCS

pytestmark = [pytest.mark.compat(target="clients"), pytest.mark.timeout(install.INSTALL_S)]

ACTIONS = {"a program that writes": "produce", "a program that reads": "consume"}
COPIES = {"written once": 1, "written twice": 2}


class Row(NamedTuple):
    """A row of a table, for one client."""

    command: str
    """The command that the program gets."""
    fault: list[str]
    """The options of `kcluster fault request`."""
    cell: str


def rows_for(release: Release) -> Iterator[Row]:
    page = (DOCS / "reference/scenarios.md").read_text("utf-8")
    for begins, command in ACTIONS.items():
        table = re.search(rf"^\| {begins} .*\n(?:\|.*\n)+", page, re.M)
        assert table is not None
        heads, _, *rows = [
            [cell.strip() for cell in line.strip("|").split("|")] for line in table[0].splitlines()
        ]
        column = heads.index(f"{release.client} {release.version}")
        for cells in rows:
            _, fault, producer = cells[0].split("`")
            yield Row(command + producer.removeprefix(","), fault.split(), cells[column])


@pytest.mark.parametrize("client", PROGRAMS)
def test_a_client_does_what_the_page_says_while_requests_fail(
    client: str, cluster: LiveCluster
) -> None:
    release = LATEST[client]
    program = install.command(replace(release, program=PROGRAMS[client]))
    rows = {cluster.topic(): row for row in rows_for(release)}
    with Producer(cluster.bootstrap) as producer:
        for name, row in rows.items():
            if row.command == "consume":
                producer.send(name, "value")
    for name, row in rows.items():
        ok("fault", "request", *row.fault, "--client-id", name, "-c", cluster.name)

    with Program(program, cluster.bootstrap) as running:
        for name, row in rows.items():
            running.begin(name, row.command)
        waiting = {name for name, row in rows.items() if row.cell.startswith("waits")}
        running.wait(rows.keys() - waiting)
        assert not waiting & running.results.keys()
        cluster.control.run_command(c.Heal())
        running.wait(rows)
    for name, row in rows.items():
        error = re.search("`(.+?)`", row.cell)
        expected_result = f"error {error[1]}" if error else "ok"
        assert running.results[name][0] == expected_result, row
        if row.cell.startswith("written"):
            with Consumer(cluster.bootstrap, name) as consumer:
                copies = len(list(consumer.read_to_end()))
            assert copies == COPIES[row.cell], row
