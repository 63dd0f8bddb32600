"""`kcluster test-app` gives each service of the catalogue its exit code.

CI runs a few of them, and `make test-catalogue` runs all.
"""

from __future__ import annotations

import dataclasses
import os
import shlex
import subprocess
import sys

import msgspec
import pytest

from kcluster.tools.trials.report import Report
from tests.live.trials.catalogue import CATALOGUE
from tests.live.trials.catalogue_entry import BROKEN, FIVE, HELD, ONE, THREE_BROKERS, Entry
from tests.support.commands import program as kcluster_program
from tests.support.fork_server import ROOT
from tests.support.live import service, service_feed
from tests.support.live.servers import PASSWORD, free_port
from tests.support.live.service_inputs import FORMS, form_name
from tests.support.live.service_shapes import PRINT_STATE

pytestmark = [pytest.mark.live, pytest.mark.timeout(1200), pytest.mark.usefixtures("live_home")]

LONG = [pytest.mark.long(target="catalogue")]
IN_DATABASE = (
    "rows",
    "unique-rows",
    "upserts",
    "rare-upserts",
    "created-or-updated",
    "first-seen",
    "counters",
    "balances",
    "inbox-balances",
)
"""The shapes whose results are in a database."""


def store_of(words: list[str], request: pytest.FixtureRequest) -> tuple[str, list[str]]:
    """The address of the service's store, and the options that go with it."""
    if "postgres" in words:
        server = request.getfixturevalue("postgres")
        create = "create table if not exists results(name text unique, value integer)"
        reset = (
            f"psql {server}/postgres -c 'create database shop_{{run}}';"
            f" psql $STORE_URL -c '{create}; truncate results'"
        )
        url = f"{server}/shop_{{run}}"
        state = "psql $STORE_URL -Atc 'select * from results'"
    elif "redis" in words:
        url = f"{request.getfixturevalue('redis')}/{{run}}"
        reset = "redis-cli -u $STORE_URL flushdb"
        state = "redis-cli -u $STORE_URL hgetall results | paste - -"
    elif "http" in words:
        url = f"{request.getfixturevalue('http_store')}/{{run}}"
        state = "curl -fsS $STORE_URL"
        reset = "curl -fsS -X DELETE $STORE_URL"
    elif "file" in words:
        commands = ["--break", "mv data away", "--repair", "mv away data"]
        return "", ["--state", "cat data/rows", *commands]
    else:
        port = f":{free_port()}" if "fixed-port" in words else ""
        options = ["--http-sink", f"STORE_URL{port}"] if "webhook" in words else []
        return "", options
    return url, ["--dependency", "STORE_URL", "--state", state, "--reset", reset]


def check(entry: Entry, trials: list[str], request: pytest.FixtureRequest) -> None:
    folder = request.getfixturevalue("tmp_path")
    commit, _, shape, *_ = words = entry.service.split()
    (folder / "orders.jsonl").write_text(FORMS[form_name(words)].file_text())
    url, options = store_of(words, request)
    options += ["-o", "json", "--topic", "out", "--topic", "dead", *entry.options.split()]
    if commit.startswith("fed-"):
        feed = shlex.join([sys.executable, "-IS", service_feed.__file__])
        options += ["--input", "orders.jsonl", "--feed", feed]
    else:
        options += ["--input", "in=orders.jsonl"]
    if shape in IN_DATABASE:
        options += ["--state", shlex.join([sys.executable, "-ISc", PRINT_STATE])]
    if "leader" not in trials and THREE_BROKERS not in entry.options:
        options += ["--brokers", "1"]
    options += [f"--trial={name}" for name in trials]
    program = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", service.__name__, *words]
    command = [*kcluster_program(), "test-app", *options, "--", *program]
    environment = os.environ | {"STORE_URL": url, "SHARED_DIRECTORY": str(folder)}
    result = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == entry.code, result.stdout + result.stderr
    assert PASSWORD not in result.stdout + result.stderr
    report = msgspec.json.decode(result.stdout, type=Report)
    if "refuse" in trials and words[1] in ("forever", "exit") and entry.code == HELD:
        assert any(trial.outlasted_s for trial in report.trials) is (words[1] == "forever")
    findings = [
        finding
        for trial in report.trials
        for finding in trial.findings
        if finding.kind == entry.finding
        and entry.title in ("", trial.title)
        and (finding.fails or entry.code != BROKEN)
    ]
    assert findings or not entry.finding, result.stdout
    # The steps of a trial may name a request at which nothing was found.
    text = msgspec.json.encode(findings).decode() if findings else result.stdout
    assert entry.says in text, result.stdout
    assert not entry.never_says or entry.never_says not in result.stdout


@pytest.mark.extended
@pytest.mark.parametrize(
    "entry",
    [pytest.param(entry, marks=[] if entry.is_quick else LONG) for entry in CATALOGUE],
    ids=str,
)
def test_the_trials_that_concern_a_service_give_its_exit_code(entry: Entry, request) -> None:
    check(entry, entry.trials.split(), request)


@pytest.mark.parametrize(
    "entry",
    [pytest.param(entry, marks=LONG) for entry in CATALOGUE if entry.runs_all_trials],
    ids=str,
)
def test_all_trials_give_a_service_the_same_exit_code(entry: Entry, request) -> None:
    if entry.finding == "lost":  # The first loss ends the other runs, and any trial may have it.
        entry = dataclasses.replace(entry, title="", says="")
    check(entry, [], request)


def test_ten_right_and_ten_wrong_services_go_through_all_trials() -> None:
    codes = [entry.code for entry in CATALOGUE if entry.runs_all_trials]
    assert min(codes.count(HELD), codes.count(BROKEN)) >= 10


@pytest.mark.parametrize("form", FORMS)
def test_a_right_and_a_wrong_service_get_each_form_of_input(form: str) -> None:
    codes = {entry.code for entry in CATALOGUE if form_name(entry.service.split()) == form}
    assert {HELD, BROKEN} <= codes


@pytest.mark.parametrize("option", [ONE, FIVE])
def test_a_right_and_a_wrong_service_get_each_number_of_partitions(option: str) -> None:
    assert {HELD, BROKEN} <= {entry.code for entry in CATALOGUE if option in entry.options}
