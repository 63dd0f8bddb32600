"""The documentation names the clients and releases that `make test-clients` runs, and no other."""

from __future__ import annotations

from itertools import takewhile
from pathlib import Path

from tests.compat.clients import differences
from tests.compat.clients.expectations import EXPECTED
from tests.compat.clients.releases import RELEASES

PAGE = Path(__file__).parents[3] / "docs" / "reference/clients.md"


def test_the_table_of_tested_clients_is_what_the_suite_runs() -> None:
    rows = PAGE.read_text().split("| client | releases |")[1].splitlines()[2:]
    table = takewhile(lambda row: row.startswith("|"), rows)
    cells = [[cell.strip() for cell in row.split("|")] for row in table]
    documented = [(client, version) for _, client, all, *_ in cells for version in all.split(", ")]
    assert documented == [(release.client, release.version) for release in RELEASES]


def test_each_program_has_expected_results_and_each_listed_difference_a_reason() -> None:
    assert {path.stem for path in EXPECTED.iterdir()} == {release.name for release in RELEASES}
    questions = {"ApiVersions", "CreateTopics", "IncrementalAlterConfigs", "DescribeConfigs"}
    for line in differences.LIST.read_text().splitlines():
        if line and not line.startswith(("#", " ")):
            question, _, reason = line.partition(": ")
            assert question in {*questions, "Share groups"} | {release.name for release in RELEASES}
            assert reason.endswith(".")
