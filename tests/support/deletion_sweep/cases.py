"""The cases of the sweep. Each is a line of bash."""

from __future__ import annotations

import re
from pathlib import Path

from kcluster import pytest_plugin
from kcluster.cli.framework.parameters import commands_in
from kcluster.cli.framework.traits import traits_of
from tests.support.cli.parsing import ROOT, examples_of

EVERYTHING = ".*"

WIPE = "kcluster kill-broker --all --wipe"

TOLD_TO_DELETE = {
    "kcluster reset -c dev --confirm dev": "record .*|offset .*|schema .*",
    "kcluster purge -c dev --confirm dev": EVERYTHING,
}
"""The cases that may delete data, each with a regular expression for what it may delete."""

TOLD_TO_DELETE_WITHOUT_VARIABLE = {
    "kcluster topic delete orders clicks": r"record (orders|clicks) .*|offset \w+ (orders|clicks)",
    "kcluster group reset billing --topic orders --shift -100": "offset billing orders",
    "kcluster group delete billing": "offset billing .*",
    "kcluster clock advance 7d": "record .*|offset .*",
}
"""More such cases, unless KCLUSTER_CLUSTER has chosen the cluster, which is another project's."""

TOLD_TO_DELETE_IN_OWN_PROJECT = {
    "kcluster snapshot restore before-the-test": "record .*|offset .*|schema .*",
    WIPE: "record .*|offset .*|schema .*",
    "kcluster snapshot rm before-the-test": "snapshot before-the-test",
    "kcluster down; kcluster up --fresh --detach": "record .*|offset .*|schema .*",
}
"""More such cases, where the file of the current project names the cluster (options.md)."""

FIXTURES = [
    name
    for name, value in vars(pytest_plugin).items()
    if name.startswith("kcluster") and callable(value)
]

TEST_OF_FIXTURE = """
def test_{fixture}({fixture}):
    if hasattr({fixture}, "restore") and not hasattr({fixture}, "__aenter__"):
        for delete in (
            lambda: {fixture}.reset(),
            lambda: {fixture}.restore("before-the-test"),
            lambda: {fixture}.delete_snapshot("before-the-test"),
        ):
            with contextlib.suppress(UsageError):
                delete()
"""
"""A test takes the cluster of a fixture for its own, and may delete all its data."""

SHORTER = {
    "--duration 30s": "--duration 1s",
    "--duration 1m": "--duration 1s",
    "--times 10": "--times 1",
    "--rounds 9": "--rounds 1",
}


def write_files(directory: Path) -> None:
    """Write the files that the cases name."""
    tests = "".join(TEST_OF_FIXTURE.format(fixture=fixture) for fixture in FIXTURES)
    files = {
        "tests/integration/test_fixtures.py": (
            f"import contextlib\nfrom kcluster.errors import UsageError\n{tests}"
        ),
        "orders.jsonl": '{"id": 1}\n',
        "lines.txt": "tea\n",
        "my-service": "#!/bin/sh\nkcluster reset\n",
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)


def cases_of_tests() -> list[str]:
    """Return the ways in which tests get a cluster: fixtures, and the protocol of the helpers for
    other languages."""
    requests = """'["reset"]' '["repair"]'"""
    return [
        *(f"pytest tests/integration/test_fixtures.py::test_{fixture}" for fixture in FIXTURES),
        "pytest tests/integration --kcluster-bootstrap localhost:9092",
        f"printf '%s\\n' {requests} | kcluster up --ephemeral --attached",
    ]


def cases_of_commands(*, only_deleting: bool) -> list[str]:
    """Return the examples of each command, and each command that deletes something without its
    arguments. A start is also tried while the cluster is down."""
    lines = ["kcluster up --fresh --detach", "kcluster learn --text", WIPE]
    for name, command in commands_in(ROOT):
        deletes = traits_of(command).deletes or traits_of(command).deletes_records
        if deletes or not any(examples_of(command)):
            lines.append(f"kcluster {name}")
        if deletes:
            lines += examples_of(command)
    if not only_deleting:
        lines += examples_of(ROOT)
    lines += [f"kcluster down; {line}" for line in lines if line.startswith("kcluster up")]
    return list(dict.fromkeys(lines))


def adapt(line: str, cluster: str, bootstrap: str, registry_url: str) -> str:
    """Return the line with the name and the addresses of the lasting cluster, and shorter runs."""
    line = re.sub(r"https://[\w.]+", lambda _: registry_url, line)
    line = re.sub(r"(?<= )[\w.-]+:\d*9092\b", bootstrap, line)
    line = re.sub(r"\bdev\b", cluster, line)
    for long, short in SHORTER.items():
        line = line.replace(long, short)
    return line
