"""The limits of the files that kcluster parses whole. `tests/live/commands/test_file_limits.py`
tries them with each option that takes a file."""

from __future__ import annotations

import ast
import json
import os
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import kcluster
from kcluster.basics import user_files
from kcluster.basics.toml_outline import outline_toml
from kcluster.basics.user_files import read_toml
from kcluster.cluster.operations.reassignment_plan import parse_reassignment_file
from kcluster.cluster.project import export, tables
from kcluster.cluster.project.file import Project
from kcluster.errors import InvalidInput, UsageError
from kcluster.text_formats.toml_keys import locate_key

PACKAGE = Path(kcluster.__file__).parent

KINDS = [kind for kind in vars(user_files).values() if isinstance(kind, user_files.FileKind)]

NESTED_TOML = {
    "arrays": lambda levels: "a = " + "[" * (levels - 1) + "]" * (levels - 1),
    "inline tables": lambda levels: "a = " + "{a = " * (levels - 1) + "1" + "}" * (levels - 1),
    "dotted key": lambda levels: ".".join("a" * levels) + " = 1",
    "quoted key": lambda levels: " . ".join(['"a.b"'] * levels) + " = 1",
    "header": lambda levels: f"[{'.'.join('a' * levels)}]",
    "array header": lambda levels: f"[[{'.'.join('a' * levels)}]]",
    "mixed": lambda levels: f"[a.b]\nc.d = [1.5, {{e = 1, {'.'.join('f' * (levels - 5))} = 1}}]",
}

READ_NO_FILE_OF_A_USER = {
    "our own files and those of the system": """
        basics/extras.py basics/release.py processes/check_machine.py
        cluster/operations/restore.py cluster/project/start_options.py
        processes/datadir/certificate_authority.py processes/datadir/certificates.py
        processes/datadir/journal.py processes/datadir/log_histories.py
        processes/datadir/snapshot_files.py processes/datadir/snapshot_sizes.py
        processes/datadir/workdir.py processes/supervisor/power_failure.py
        processes/servers/shutdown_marker.py processes/supervisor/startup.py registry/access.py
        registry/formats/protobuf_compiler.py registry/formats/protobuf_schema.py
        sim/mutants/catalog.py sim/results.py sim/runner.py supervisor_client/cluster_file.py
        supervisor_client/directories.py supervisor_client/entries.py supervisor_client/mounts.py
        supervisor_client/saved_clusters.py tools/chaos/load/status_files.py
        tools/chaos/load_checks/load.py tools/chaos/reports/last_verdict.py
        tools/trials/printing/history_file.py tui/web/server.py world/failpoints.py
        world/ledger_file.py world/platform.py world/process_table.py
        processes/supervisor/loss_monitor.py""",
    "buffers, and our own processes": """
        basics/text_decoding.py cli/scenario_step.py client/transport/tls_probe.py
        tools/chaos/load_checks/records.py tools/trials/runs/program_instance.py
        tui/web/driver.py world/tcp/tls_handshakes.py world/tcp/tls_stream.py""",
    "segments and records": "observe/files/dump.py cli/scripts/producer_perf_test.py",
    "the files of libpq, which reads them too": """
        tools/trials/dependency_addresses/environment.py tools/trials/postgres/source.py""",
}
"""The modules that may read something whole without a limit, by what they read."""


def reads_without_limit(call: ast.Call) -> bool:
    name = ast.unparse(call.func)
    method = name.rpartition(".")[2]
    return (
        method == "read_text"
        or (method in ("read", "read_bytes", "readlines") and not call.args)
        or name == "json.load"
        or name.startswith(("tomllib.", "configparser.", "msgspec.toml."))
    )


def test_no_other_module_reads_a_file_of_a_user_whole_or_parses_toml() -> None:
    may_read = re.compile(r"\.read(_text|_bytes|lines|\(\))|json\.load\(|toml|configparser").search
    found = {
        str(path.relative_to(PACKAGE))
        for path in PACKAGE.rglob("*.py")
        if may_read(path.read_text())
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and reads_without_limit(node)
    }
    assert found == {"basics/user_files.py", *" ".join(READ_NO_FILE_OF_A_USER.values()).split()}


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.noun)
def test_a_file_may_reach_its_limit(kind: user_files.FileKind, tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    os.truncate(file, kind.bytes_max)
    assert len(user_files.read_file(file, kind)) == kind.bytes_max
    os.truncate(file, kind.bytes_max + 1)
    with pytest.raises(UsageError, match=f"{file} is too large"):
        user_files.read_file(file, kind)


def test_a_pipe_is_refused_before_its_end() -> None:
    reader, writer = os.pipe()
    with os.fdopen(reader, "rb") as pipe, os.fdopen(writer, "wb", buffering=0) as source:
        source.write(b"x" * 2048)
        with pytest.raises(InvalidInput, match="the pipe is too large") as refused:
            user_files.read_stream(pipe, "the pipe", user_files.FileKind("a note", 1024))
    assert "a note can have at most 1 KiB" in refused.value.why


@pytest.mark.parametrize("form", NESTED_TOML)
def test_toml_may_have_100_levels(form: str) -> None:
    text = NESTED_TOML[form](100)
    assert user_files.parse_toml(text, "f") == tomllib.loads(text)
    for levels in (101, 2_000):
        with pytest.raises(InvalidInput, match="f is nested too deeply in line"):
            user_files.parse_toml(NESTED_TOML[form](levels), "f")


@pytest.mark.parametrize("form", ["{}", "[{}", "a = {{ {} }}", "a = [{{b = 1, {}"])
def test_a_key_with_many_parts_is_refused_also_if_it_is_incomplete(form: str) -> None:
    with pytest.raises(InvalidInput, match="nested too deeply"):
        user_files.parse_toml(form.format("a." * 500), "f")


@pytest.mark.parametrize("form", ["{} = 1", "[{}]", "a = {}", "a = [{}]", "a = {{ {} = 1 }}"])
def test_a_key_or_a_number_may_have_2000_characters(form: str) -> None:
    assert repr(user_files.parse_toml(form.format("0x".ljust(2_000, "f")), "f"))
    with pytest.raises(InvalidInput, match="a key or value that is too long in line 1"):
        user_files.parse_toml(form.format("0x".ljust(2_001, "f")), "f")


def test_the_keys_and_values_of_toml_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_files, "TOML_ITEMS_MAX", 6)
    assert user_files.parse_toml("[a.b]\nc = [1, 2]", "f")
    with pytest.raises(InvalidInput, match="f is too large"):
        user_files.parse_toml("[a.b]\nc = [1, 2, 3]", "f")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_brackets_in_strings_and_comments_are_no_levels(
    encoding: str, line_end: str, tmp_path: Path
) -> None:
    noise = "[{a." * 1_000
    text = f"""# it's {noise}
        a = "\\"{noise}\\\\" # "{noise}
        b = '{noise}\\'
        c = \"\"\"\n{noise}\\\"\"\"{noise}""{noise}\\\n\"\"\"\"\"
        d = '''\n{noise}''{noise}''''
        e = [ # {noise}
          "", '', 1979-05-27 07:32:00.5, ]
        """
    file = tmp_path / "f.toml"
    file.write_text(text, encoding, newline=line_end)
    assert read_toml(file) == tomllib.loads(text)
    file.write_text(text + NESTED_TOML["arrays"](101), encoding, newline=line_end)
    with pytest.raises(InvalidInput, match="nested too deeply in line 11"):
        read_toml(file)


TEXTS = st.text("[]{}\"'\\#=.,a \n")
VALUES = st.recursive(
    TEXTS | st.booleans() | st.floats(0, 9),
    lambda inner: st.lists(inner) | st.dictionaries(TEXTS, inner),
)


def depth_of(value: Any, of_empty_table: int) -> int:
    if isinstance(value, dict):
        return max(
            (1 + depth_of(x, of_empty_table) for x in value.values()), default=of_empty_table
        )
    if isinstance(value, list):
        return 1 + max((depth_of(x, of_empty_table) for x in value), default=0)
    return 0


def as_toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(k)}={as_toml(v)}" for k, v in value.items()) + "}"
    return f"[{','.join(map(as_toml, value))}]" if isinstance(value, list) else json.dumps(value)


@given(VALUES)
def test_the_outline_has_the_depth_of_what_tomllib_returns(value: Any) -> None:
    text = f"a = {as_toml(value)}\nlast = 1"
    items = list(outline_toml(text, 100))
    assert max(item.depth for item in items) == depth_of(tomllib.loads(text), of_empty_table=0)
    assert items[-2].word == "last"


@given(VALUES)
def test_json_may_have_100_levels(value: Any) -> None:
    rest = 100 - depth_of(value, of_empty_table=1)
    content = b"[" * rest + json.dumps(value).encode() + b"]" * rest
    user_files.check_json_nesting(content, "f")
    with pytest.raises(InvalidInput, match="f is nested too deeply"):
        user_files.check_json_nesting(b"[" + content + b"]", "f")


def paths_in(value: Any, path: tuple[str | int, ...] = ()) -> Iterator[tuple[str | int, ...]]:
    yield path
    if isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from paths_in(inner, (*path, key))


def test_each_key_has_the_line_in_which_tomllib_first_finds_it(tmp_path: Path) -> None:
    statements = [
        "# [a]", "top = 1", "[a.b]", "c . 'd.e' = '''\n[x]\n'''", '"\\u0066" = [\n{g = 1},\n]', "",
        "[[h]]", "i = 1", "[[h.j]]", "[[h.j]]", "k = 1", "[[h]]", "[h.l]", "0 = 1", "[a]", "m = 1",
    ]  # fmt: skip
    file = tmp_path / "f.toml"
    file.write_text("\n".join(statements))
    lines: dict[tuple[str | int, ...], int] = {(): 0}
    text = ""
    for statement in statements:
        for path in paths_in(tomllib.loads(text + statement)):
            lines.setdefault(path, text.count("\n") + 1)
        text += statement + "\n"
    for path, line in lines.items():
        assert locate_key(file, path) == f"{file}, line {line}"
        assert locate_key(file, [*path, "missing"]) == f"{file}, line {line}"


def test_the_export_of_a_large_cluster_is_far_below_the_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = {"cleanup.policy": "compact", "retention.ms": "1000", "segment.bytes": "1048576"}
    topic = tables.TopicTable(2, 3, config=config)
    acl = tables.AclTable("billing-service", ["read", "write", "describe"], topic="shop.orders.*")
    entries: list[tuple[str, tables.ProjectTable]] = [("[[acls]]", acl)] * 10_000
    entries += [(f'[topics."shop.orders.{index}"]', topic) for index in range(5_000)]
    file = tmp_path / "kcluster.toml"
    file.write_text("\n\n".join("\n".join(export._table_lines(*entry)) for entry in entries))
    monkeypatch.setattr(user_files, "TOML_ITEMS_MAX", user_files.TOML_ITEMS_MAX // 5)
    assert file.stat().st_size < user_files.TOML.bytes_max // 10
    assert str(Project(file)) == "5,000 topics, 30,000 ACLs"


def test_a_plan_for_all_partitions_of_a_cluster_is_far_below_the_limits() -> None:
    entry = {"topic": "shop.orders", "replicas": [1, 2, 3], "log_dirs": ["any"] * 3}
    partitions = [entry | {"partition": index} for index in range(10_000)]
    content = json.dumps({"version": 1, "partitions": partitions}, indent=2).encode()
    assert len(content) < user_files.REASSIGNMENT.bytes_max // 10
    assert len(parse_reassignment_file(content, "plan.json")) == 10_000


def test_braces_that_many_lines_fail_to_close_are_a_mistake_and_no_nesting() -> None:
    text = "".join(f"[topics.t{number}]\nconfig = {{ a = 1\n" for number in range(150))
    with pytest.raises(ValueError, match=r"line [23],"):
        user_files.parse_toml(text, "kcluster.toml")
