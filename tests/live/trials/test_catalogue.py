"""`kcluster test-app` gives each service of the catalogue its exit code.

`make test` runs a few of them, and `make test-catalogue` runs all.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from kcluster.basics import interpreter
from tests.live.trials.catalogue import BROKEN, CATALOGUE, HELD, Entry
from tests.support.live import service

pytestmark = [pytest.mark.live, pytest.mark.timeout(600), pytest.mark.usefixtures("live_home")]

LONG = [pytest.mark.long, pytest.mark.catalogue]
ORDERS, USERS = 60, 7
IN_DATABASE = (
    "rows",
    "unique-rows",
    "upserts",
    "rare-upserts",
    "first-seen",
    "counters",
    "balances",
)
"""The shapes whose results are in a database."""


def check(entry: Entry, trials: list[str], folder: Path) -> None:
    orders = [
        {"id": number, "user": f"user-{number % USERS}", "amount": number * 37 % 19 - 8}
        for number in range(ORDERS)
    ]
    lines = [json.dumps({"key": order["user"], "value": order}) for order in orders]
    (folder / "orders.jsonl").write_text("\n".join(lines))
    commit, _, shape, *_ = words = entry.service.split()
    helper = shlex.join([sys.executable, "-IS", service.__file__])
    options = ["-o", "json", "--topic", "out", "--topic", "dead", *entry.options.split()]
    if commit.startswith("fed-"):
        options += ["--input", "orders.jsonl", "--feed", f"{helper} feed"]
    else:
        options += ["--input", "in=orders.jsonl"]
    if shape in IN_DATABASE:
        options += ["--state", f"{helper} state"]
    if trials and "leader" not in trials:
        options += ["--brokers", "1"]
    options += [f"--trial={name}" for name in trials]
    program = [sys.executable, "-P", service.__file__, *words]
    command = interpreter.command("kcluster.cli.main", "test-app", *options, "--", *program)
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == entry.code, done.stdout + done.stderr
    findings = [one for trial in json.loads(done.stdout)["trials"] for one in trial["findings"]]
    kinds = {one["kind"] for one in findings if one["fails"] or entry.code != BROKEN}
    assert not entry.finding or entry.finding in kinds, done.stdout


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(entry, marks=pytest.mark.catalogue if entry.is_quick else LONG)
        for entry in CATALOGUE
    ],
    ids=str,
)
def test_the_trials_that_concern_a_service_give_its_exit_code(entry: Entry, tmp_path: Path) -> None:
    check(entry, entry.trials.split(), tmp_path)


@pytest.mark.parametrize(
    "entry",
    [pytest.param(entry, marks=LONG) for entry in CATALOGUE if entry.runs_all_trials],
    ids=str,
)
def test_all_trials_give_a_service_the_same_exit_code(entry: Entry, tmp_path: Path) -> None:
    check(entry, [], tmp_path)


def test_ten_right_and_ten_wrong_services_go_through_all_trials() -> None:
    codes = [entry.code for entry in CATALOGUE if entry.runs_all_trials]
    assert min(codes.count(HELD), codes.count(BROKEN)) >= 10
