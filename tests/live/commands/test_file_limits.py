"""Each option and argument that takes a file refuses one that is too large or nested too deeply.

The options come from the commands and the scripts, so a new one fails until it has a row here.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.cli.framework import parameters
from kcluster.cli.framework.command_loader import load_commands
from kcluster.cli.scripts.catalog import SCRIPTS, load_script
from tests.support.commands import kcluster, program
from tests.support.live.clusters import LiveCluster

pytestmark = pytest.mark.live

DEEP = 2_000
DEEP_ARRAYS = "[" * DEEP + "]" * DEEP
NESTED = {
    ".toml": [
        f"a = {DEEP_ARRAYS}",
        "a = " + "{a = " * DEEP + "1" + "}" * DEEP,
        "a." * DEEP + "a = 1",
        "[" + "a." * DEEP + "a]",
    ],
    ".plan": [f'{{"partitions": [], "note": {DEEP_ARRAYS}}}'],
    ".avsc": ['{"type": "array", "items": ' * DEEP + '"int"' + "}" * DEEP],
    ".json": ['{"not": ' * DEEP + "{}" + "}" * DEEP],
    ".proto": ["message A {" * DEEP + "}" * DEEP],
}

TOML = {".toml": "32 MiB"}
PROPERTIES = {".properties": "1 MiB"}
PEM = {".pem": "16 MiB"}
PASSWORD = {".txt": "16 MiB"}
SCHEMAS = dict.fromkeys((".avsc", ".json", ".proto"), "1 MiB")
SERVER = "--bootstrap-server {address}"

LINES = {
    "up --file": ("up --dry-run --file {file}", TOML),
    "--schemas": ("up --dry-run -c new --schemas {directory}", SCHEMAS),
    "learn --lessons": ("learn --list --lessons {directory}", {".toml": "64 KiB"}),
    "chaos run SCENARIO": ("chaos run {file}", {".toml": "1 MiB"}),
    "chaos show SCENARIO": ("chaos show {file}", {".txt": "1 MiB"}),
    "--mask": ("consume t --mask {file}", TOML),
    "reassign --file": ("reassign --file {file}", {".plan": "32 MiB"}),
    "schema register FILE...": ("schema register {file}", SCHEMAS),
    "schema check FILE...": ("schema check {file}", SCHEMAS),
    "schema check --against": ("schema check {good} --against {file}", SCHEMAS),
    "produce --schema": ("produce t 1 --schema {file}", SCHEMAS),
    "produce --key-schema": ("produce t 1 -k 1 --key-schema {file}", SCHEMAS),
    "--ca": ("topic ls -b {address} --ca {file}", PEM),
    "--registry-ca": ("schema ls --registry https://{address} --registry-ca {file}", PEM),
    "--password-file": ("topic ls -b {address} --user a --password-file {file}", PASSWORD),
    "--registry-password-file": (
        "schema ls --registry http://{address} --registry-user a --registry-password-file {file}",
        PASSWORD,
    ),
    "--client-config": ("topic ls -b {address} --client-config {file}", PROPERTIES),
    "copy --from-config": ("copy t --from {address} --from-config {file} --to files", PROPERTIES),
    "copy --to-config": ("copy t --from files --to {address} --to-config {file}", PROPERTIES),
    "--command-config": (f"kafka-topics {SERVER} --list --command-config {{file}}", PROPERTIES),
    "kafka-configs --add-config-file": (
        f"kafka-configs {SERVER} --alter --topic t --add-config-file {{file}}",
        PROPERTIES,
    ),
    "kafka-console-consumer --formatter-config": (
        f"kafka-console-consumer {SERVER} --topic t --formatter-config {{file}}",
        PROPERTIES,
    ),
    "kafka-console-producer --reader-config": (
        f"kafka-console-producer {SERVER} --topic t --reader-config {{file}}",
        PROPERTIES,
    ),
    "kafka-consumer-groups --from-file": (
        f"kafka-consumer-groups {SERVER} --reset-offsets --group g --dry-run --from-file {{file}}",
        {".csv": "16 MiB"},
    ),
}
"""A command line for each option, and the limit for each kind of file that it takes. An option
without a command is shared by several."""

NOT_PARSED_WHOLE = {
    "up --dir", "produce --file", "test-app --input",
    "test-app --lookup", "dump-segment FILE...", "sim --resume",
    "kafka-producer-perf-test --payload-file",
}  # fmt: skip
"""These have lines, records or segments."""


def exit_code_of_bad_file(option: str) -> int:
    """Scripts have the exit codes of Kafka's, and an invalid schema is no mistake of usage."""
    line, limits = LINES[option]
    if line.startswith("kafka-consumer-groups"):
        return 0
    return 1 if limits is SCHEMAS or line.startswith("kafka-") else 2


def options_with_files() -> Iterator[tuple[str, str]]:
    takes_file = re.compile("FILE|DIR|PATH|SCENARIO|^OLD$").search
    for name, command in parameters.commands_in(load_commands()):
        for param in command.params:
            if takes_file(param.metavar or ""):
                is_option = param.param_type_name == "option"
                yield name, max(param.opts, key=len) if is_option else param.metavar
    for name in SCRIPTS:
        options = load_script(name).options
        yield from ((name, option.name) for option in options if takes_file(option.usage))


def test_each_option_that_takes_a_file_has_a_row() -> None:
    known = LINES.keys() | NOT_PARSED_WHOLE
    found = {
        option if option in known else f"{command} {option}"
        for command, option in options_with_files()
    }
    assert found == known


@pytest.fixture(scope="module")
def address(live_home: Path) -> Iterator[str]:
    cluster = LiveCluster("files", brokers=1, has_registry=True)
    try:
        assert kcluster("topic", "create", "t", "-c", "files").returncode == 0
        yield cluster.bootstrap
    finally:
        cluster.close()


@pytest.mark.parametrize("option", LINES)
def test_a_file_beyond_a_limit_is_refused(
    option: str, address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KCLUSTER_CLUSTER", "files")
    line, limits = LINES[option]
    good = tmp_path / "good.avsc"
    good.write_text('"int"')
    directory = tmp_path / "files"
    directory.mkdir()

    def assert_refused(file: Path, limit: str) -> None:
        words = line.format(file=file, directory=directory, good=good, address=address)
        result = kcluster(*shlex.split(words))
        assert "Traceback" not in result.stderr
        assert file.name in result.stderr
        assert limit in result.stderr
        assert result.returncode == exit_code_of_bad_file(option)

    for ending, limit in limits.items():
        file = directory / f"t-value{ending}"
        for text in NESTED.get(ending, ()):
            file.write_text(text)
            assert_refused(file, "100 levels")
        file.write_text('{"$ref": "')
        os.truncate(file, 33 << 20)
        assert_refused(file, limit)
        file.unlink()


def test_a_project_file_can_be_a_pipe(live_home: Path) -> None:
    result = subprocess.run(
        [*program(), "up", "-c", "piped", "--dry-run", "--file", "/dev/stdin"],
        input="[up]\nbrokers = 1\n[topics.orders]\npartitions = 1\n",
        capture_output=True,
        text=True,
        check=True,
    )
    assert "with 1 broker" in result.stdout + result.stderr
    assert "1 topic: orders" in result.stdout + result.stderr
