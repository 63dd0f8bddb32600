"""Runs the examples of docs/guides/platforms.md as the guide prints them.

Each example has three blocks: it starts the program, kills a leader and the program, and runs
`kcluster test-app`. What `install.sh` downloads stays in `build` of the example's directory.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import urllib.parse
from collections import Counter
from pathlib import Path

import pytest

from tests.support.commands import kcluster
from tests.support.live.servers import free_port, postgres
from tests.support.pages import DOCS, ROOT

__all__ = ["postgres"]

pytestmark = [pytest.mark.compat(target="platforms"), pytest.mark.timeout(1800)]

IDS = range(1, 51)
STOP = "kill $! && wait"
"""The third block begins with this, and so the second one's program is still running."""


def blocks_of(title):
    section = (DOCS / "guides/platforms.md").read_text().split(f"\n## {title}\n")[1]
    return re.findall(r"^```sh no-run\n(.*?)^```", section.split("\n## ")[0], re.M | re.S)


@pytest.fixture
def example(tmp_path, monkeypatch, request):
    """A copy of the example's directory, as the working directory."""
    source = ROOT / "examples" / request.param
    (source / "build").mkdir(exist_ok=True)
    copy = shutil.copytree(source, tmp_path / "example", ignore=shutil.ignore_patterns("build"))
    (copy / "build").symlink_to(source / "build")
    monkeypatch.chdir(copy)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("KCLUSTER_UP_ANY_PORT", "1")
    yield
    kcluster("down", "--all", "--force")


def run_script(script):
    """Run the script in bash, which stops at the first command that fails. Return its output."""
    with Path("../output").open("w+") as output:
        command = ["bash", "-e", "-o", "pipefail", "-c", script]
        shell = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
        try:
            code = shell.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        output.seek(0)
        printed = output.read()
    assert code == 0, printed
    return printed


def follow_guide(title, topic):
    """Return the values of the topic after the kills, what `clients` has printed before them, and
    the report of each `test-app`."""
    start, kills, verdicts = blocks_of(title)
    stop, *commands = verdicts.splitlines()
    assert stop.startswith(STOP)
    read = f"kcluster consume {topic} --from start --exit --isolation-level read_committed"
    run_script(f"{start}kcluster clients > ../clients\n{kills}{read} > ../values\n{stop}")
    reports = []
    for command in commands:
        # The report has the verdict, which the test checks.
        run_script(f"KCLUSTER_TEST_APP_OUTPUT=json {command} > ../report || true")
        reports.append(json.loads(Path("../report").read_text()))
    values = [json.loads(line) for line in Path("../values").read_text().splitlines()]
    return values, Path("../clients").read_text(), reports


def kinds_of_findings(report):
    return {finding["kind"] for trial in report["trials"] for finding in trial["findings"]}


@pytest.mark.parametrize("example", ["flink"], indirect=True)
def test_flink_ships_each_order_once_and_loses_orders_without_a_guarantee(example):
    values, clients, (exactly_once, none) = follow_guide("Flink", "shipments")
    assert Counter(value["id"] for value in values) == Counter(IDS)
    assert re.search(r"^shipping-\* +orders +connected", clients, re.M), clients
    assert exactly_once["verdict"] == "ok", exactly_once
    assert kinds_of_findings(exactly_once) == set()
    assert any("EndTxn" in point["request"] and point["tried"] for point in exactly_once["points"])
    assert none["verdict"] == "broken", none
    [lost] = [one for trial in none["trials"] for one in trial["findings"] if one["kind"] == "lost"]
    assert "setDeliveryGuarantee" in lost["cure"]


@pytest.mark.parametrize("example", ["spark"], indirect=True)
def test_spark_ships_each_order_at_least_once(example):
    values, clients, [report] = follow_guide("Spark", "shipments")
    assert {value["id"] for value in values} == set(IDS)
    assert re.search(r"^spark-kafka-source\S* +orders +connected", clients, re.M), clients
    assert report["verdict"] == "ok", report


@pytest.mark.parametrize("example", ["debezium"], indirect=True)
def test_debezium_reports_each_row_at_least_once(example, postgres, monkeypatch):
    server = urllib.parse.urlsplit(postgres)
    monkeypatch.setenv("PGHOST", server.hostname)
    monkeypatch.setenv("PGPORT", str(server.port))
    monkeypatch.setenv("PGUSER", server.username)
    monkeypatch.setenv("PORT", str(free_port()))
    values, _, [report] = follow_guide("Debezium", "shop.public.orders")
    assert {value["payload"]["after"]["id"] for value in values} == set(IDS)
    assert report["verdict"] == "ok", report
