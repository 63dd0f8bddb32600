"""The README and the pages under docs/ say what the code says, and their links lead somewhere.

`make rewrite` writes the table of APIs anew.
"""

from __future__ import annotations

import functools
import re
from pathlib import Path

import pytest

from kcluster.core.metadata.features import supported_features
from kcluster.processes.network.broker_ports import FIRST_PORT
from kcluster.wire.apis import APIS
from kcluster.wire.codec.types import VersionRange
from tests.support.generated_tables import assert_tables_are_current
from tests.support.pages import DOCS, PAGES, README, ROOT, blocks
from tests.support.wire.api_gaps import GAPS

README_LINES_MAX = 130


def _row(key: int) -> str:
    if key in APIS:
        api = APIS[key]
        return f"| {key} | {api.name} | {_range(api.versions)} | {api.note} |\n"
    gap = GAPS[key]
    return f"| {key} | {gap.name} | - | {gap.reason} |\n"


def _range(versions: VersionRange) -> str:
    low, high = versions
    return str(low) if low == high else f"{low}-{high}"


def test_the_table_of_apis_is_that_of_the_code() -> None:
    head = "| key | API | versions | note |\n|---|---|---|---|\n"
    assert not APIS.keys() & GAPS.keys()
    table = "".join(_row(key) for key in sorted({*APIS, *GAPS}))
    assert_tables_are_current(DOCS / "reference/kafka-apis.md", head + table)


def test_the_table_of_features_has_the_levels_of_the_code() -> None:
    text = (DOCS / "reference/kafka-apis.md").read_text("utf-8")
    listed = dict(re.findall(r"^\| `([a-z.]+\.version)` \| ([\d-]+)", text, re.MULTILINE))
    assert listed == {name: _range(levels) for name, levels in supported_features(None).items()}


def test_each_difference_from_kafka_says_whether_like_kafka_removes_it() -> None:
    text = (DOCS / "reference/kafka-apis.md").read_text("utf-8")
    tables = re.findall(
        r"^(.*\| kcluster \| Apache Kafka.*)\n.*\n((?:\|.*\n)+)", text, re.MULTILINE
    )
    assert tables
    for head, rows in tables:
        assert head.endswith("| removed |")
        for line in rows.splitlines():
            assert line.count("|") == head.count("|"), line
            assert re.search(r"\| (yes|no|partly)\b[^|]* \|$", line), line


def test_the_readme_is_short() -> None:
    assert len(README.read_text("utf-8").splitlines()) <= README_LINES_MAX


def test_the_readme_gives_the_addresses_of_all_three_brokers() -> None:
    addresses = ",".join(f"localhost:{FIRST_PORT + index}" for index in range(3))
    assert f"`{addresses}`" in README.read_text("utf-8")


@functools.cache
def _anchors(page: Path) -> set[str]:
    """Return the anchors of a page's headings, as GitHub makes them."""
    return {
        re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
        for heading in re.findall(r"^#+ (.+)$", page.read_text("utf-8"), re.MULTILINE)
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_lead_to_files_and_headings_that_exist(page: Path) -> None:
    for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text("utf-8")):
        if target.startswith("https://"):
            continue
        path, _, anchor = target.partition("#")
        linked = page.parent / path if path else page
        assert linked.exists(), target
        assert not anchor or anchor in _anchors(linked), target


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_files_that_are_named_exist(page: Path) -> None:
    named = re.findall(r"`((?:tests|kcluster|examples|docs)/[\w./-]+)`", page.read_text("utf-8"))
    assert [name for name in named if not (ROOT / name).exists()] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_functions_and_classes_are_in_the_files_that_are_named(page: Path) -> None:
    """Such as `BrokerCore.after_writes` in `kcluster/core/broker/broker.py`."""
    for names, path in re.findall(
        r"`([\w.]+)` in `(kcluster/[\w/]+\.py)`", page.read_text("utf-8")
    ):
        code = (ROOT / path).read_text("utf-8")
        for name in names.split("."):
            assert re.search(rf"^(?: *(?:class|def) {name}\b|{name}(?::| =))", code, re.M), (
                name,
                path,
            )


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_code_stands_in_fenced_blocks(page: Path) -> None:
    """Fenced blocks are tested unless they say `no-run`. Indented blocks would not be."""
    prose = re.sub(r"^```.*?^```", "", page.read_text("utf-8"), flags=re.MULTILINE | re.DOTALL)
    assert re.findall(r"^ {4}.*", prose, re.MULTILINE) == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_blocks_that_are_run_name_no_other_host(page: Path) -> None:
    assert [
        block.text for block in blocks(page) if block.runs and "example.com" in block.text
    ] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_an_example_that_ends_a_leader_has_written_to_its_partition(page: Path) -> None:
    """A record without a partition or a key goes to any partition of its topic."""
    has_many_partitions = {}
    has_unplaced_record = {}
    for line in "\n".join(block.text for block in blocks(page)).splitlines():
        if created := re.search(r'topic(?:\("| create )(\w+)(.*partitions[= ](?!1\b))?', line):
            has_many_partitions[created[1]] = bool(created[2])
            has_unplaced_record[created[1]] = False
        if written := re.search(r"(\w+)\.send\(|kcluster produce (\w+)", line):
            has_unplaced_record[written[1] or written[2]] = not re.search(r"partition[= ]\d", line)
        if ended := re.search(r'leader[_-]of[= ]"?(\w+)-\d', line):
            topic = ended[1]
            assert not (has_many_partitions.get(topic) and has_unplaced_record.get(topic)), line


RULE = re.compile(r"\b(?:C[1-5]|(?:INV|REP|TXN|SHR|STR)-\d+)\b")


def test_every_rule_that_is_cited_is_listed_and_every_listed_one_is_cited() -> None:
    guarantees = (DOCS / "reference/guarantees.md").read_text("utf-8")
    invariants = (DOCS / "internals/invariants.md").read_text("utf-8")
    listed = re.findall(rf"^\| ({RULE.pattern}) \|", guarantees, re.M)
    listed += re.findall(rf"^- \*\*({RULE.pattern})\*\* ", invariants, re.M)
    assert len(listed) == len(set(listed)) > 30
    sources = [*(ROOT / "kcluster").rglob("*.py"), *(ROOT / "tests").rglob("*.py")]
    sources += (ROOT / "tests" / "stories").glob("*.txt")
    cited = {rule for path in sources for rule in RULE.findall(path.read_text("utf-8"))}
    assert cited == set(listed)
