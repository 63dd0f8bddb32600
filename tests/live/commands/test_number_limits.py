"""No number on a command line ends in a traceback, or ends a server.

The cases come from the definitions of the commands: each numeric parameter gets large and small
values, in the first example of its command.
"""

from __future__ import annotations

import os
import random
import shlex
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.cli.framework.parameters import commands_in, parser_of
from tests.support import commands
from tests.support.cli.parsing import ROOT, examples_of

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home")]

DEADLINE_S = 1.5
"""A command that runs for longer is interrupted. Many of these numbers ask for a long wait."""

NUMBERS = [-(2**63) - 1, -1, 0, 2**15, 2**31, 2**63 - 1, 10**400]
TIMES = ["0", "30d", "100000d", "10000000d"]
NUMBER_METAVARS = ("BYTES", "SIZE", "RATE", "PERCENT", "POSITION", "ID")

BASE_LINES = {
    "copy": "copy orders --from CLUSTER --to CLUSTER",
    "group reset": "group reset billing --topic orders",
    "sim": "sim --seeds 1",
    "bench compare": "bench compare CLUSTER CLUSTER",
    "wait records": "wait records orders",
    "fault wait": "fault wait",
}
"""The command lines for which the first example does not fit."""


def values_of(param) -> list[str]:
    declared = parser_of(param).declaration
    if param.metavar in ("TIME", "SECONDS"):
        return TIMES
    if declared.kind not in (int, float) and param.metavar not in NUMBER_METAVARS:
        return []
    if declared.high is not None:  # The highest value may start 64 brokers.
        return [str(declared.low), str(declared.high + 1)]
    return [str(number) for number in NUMBERS if declared.low is None or number >= declared.low - 1]


def lines_of(name: str, command) -> Iterator[list[str]]:
    examples = (line for line in examples_of(command) if line.startswith(f"kcluster {name}"))
    example = next(examples, f"kcluster {name}").partition(" | ")[0].partition(" > ")[0]
    words = shlex.split(BASE_LINES.get(name, example.removeprefix("kcluster ")))
    end = words.index("--") if "--" in words else len(words)
    has_cluster = any(param.name == "cluster" for param in command.params)
    before = [*words[:end], *(["-c", "CLUSTER"] if has_cluster else [])]
    for param in command.params:
        for value in values_of(param):
            if param.param_type_name == "option":
                yield [*before, f"{param.opts[-1]}={value}", *words[end:]]
            else:
                yield [*before, "--", value]


LINES = {
    name: lines for name, command in commands_in(ROOT) if (lines := list(lines_of(name, command)))
}


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.chdir(tmp_path)
    Path("orders.jsonl").write_text('{"id": 1}\n')
    with Cluster(schema_registry=True) as cluster:
        cluster.topic("orders").send("tea")
        commands.kcluster("consume", "orders", "-e", "-g", "billing", "-c", cluster.name)
        yield cluster


@pytest.mark.extended
@pytest.mark.timeout(120)
def test_a_sample_of_the_numbers_ends_in_no_traceback(cluster: Cluster) -> None:
    lines = [line for name, lines in LINES.items() if name.startswith("topic") for line in lines]
    assert not failures(cluster, random.Random(164).sample(lines, 20))


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", LINES)
def test_no_number_ends_in_a_traceback(cluster: Cluster, name: str) -> None:
    found = failures(cluster, LINES[name])
    assert not found, found


def failures(cluster: Cluster, lines: list[list[str]]) -> str:
    found = []
    for line in lines:
        errors = run_until_deadline([word.replace("CLUSTER", cluster.name) for word in line])
        if "Traceback" in errors and not errors.rstrip().endswith("KeyboardInterrupt"):
            found.append(f"{' '.join(line):.150}\n{errors[-600:]}")
        if line[0] != "down":
            cluster.repair()
    return "\n".join(found)


def run_until_deadline(words: list[str]) -> str:
    """Run a command, and return its standard error."""
    with subprocess.Popen(
        [*commands.program(), *words],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        for timeout_s, next_signal in ((DEADLINE_S, signal.SIGINT), (10, signal.SIGKILL)):
            try:
                return process.communicate(timeout=timeout_s)[1]
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, next_signal)
        return process.communicate()[1]
