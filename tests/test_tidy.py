"""The few rules of the house that a machine can check. Layers are import-linter's."""

from __future__ import annotations

import ast
import re
import subprocess
import tomllib
from graphlib import TopologicalSorter
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).parent.parent

TOP_LEVEL = {
    "pyproject.toml", "kcluster", "README.md", "tests", "examples", "Makefile", "LICENSE",
    "requirements.lock", ".ci", ".github", ".gitignore", ".python-version", "docs",
}  # fmt: skip

LIST_OTHER_DIRECTORIES = {
    "kcluster/basics/code_copy.py",
    "kcluster/cli/image/volumes.py",
    "kcluster/cluster/project/file.py",
    "kcluster/observe/files/checked_replica.py",
    "kcluster/processes/datadir/leftovers.py",
    "kcluster/processes/inherited_state.py",
    "kcluster/processes/network/socket_directory.py",
    "kcluster/registry/schema_files.py",
    "kcluster/sim/results.py",
    "kcluster/supervisor_client/directories.py",
    "kcluster/supervisor_client/mounts.py",
    "kcluster/supervisor_client/saved_clusters.py",
    "kcluster/tools/chaos/scenarios/scenario.py",
    "kcluster/tools/learn/lesson_files.py",
    "kcluster/tools/trials/printing/history_file.py",
    "kcluster/tools/trials/runs/project_files.py",
    "kcluster/world/disk.py",
    "kcluster/world/process_table.py",
}
"""These modules list directories that are no cluster's, or do so for a caller that checks names."""

NAMES_REFUSED = {"utils", "util", "common", "helpers", "helper", "manager", "service", "base"}

KNOW_EACH_OTHER = {
    ("kcluster.core.log.fsyncs", "kcluster.core.log.log_state"),
    ("kcluster.core.log.manifest", "kcluster.core.log.log_state"),
    ("kcluster.core.log.segment_indexes", "kcluster.core.log.segment"),
    ("kcluster.core.replication.push_stream", "kcluster.core.replication.leader"),
    ("kcluster.core.replication.push_stream", "kcluster.core.replication.follower_progress"),
    ("kcluster.core.replication.push_stream", "kcluster.core.replication.replica"),
}
"""Imports between modules of one subject, the second of which also needs the first."""

UNSORTED = ("kcluster.world.",)
"""Packages in which further modules import each other."""

PURE = (
    "core",
    "wire",
    "guarantee_checks",
    "config",
    "basics/addresses.py",
    "basics/group_members.py",
    "basics/limits.py",
    "basics/partitions.py",
    "basics/process_ids.py",
    "basics/wording.py",
    "errors.py",
)
IMPURE_MODULES = {
    "os", "socket", "time", "asyncio", "threading", "zmq", "selectors", "subprocess", "uuid",
    "datetime", "secrets", "pathlib", "tempfile", "signal",
}  # fmt: skip
IMPURE_CALLS = {"open", "input", "print", "hash", "id"}
"""`hash` and `id` differ from run to run: an order that hangs on them cannot be replayed."""

ELSEWHERE = re.compile(
    r"pypi\.org|files\.pythonhosted|registry\.npmjs|--(extra-)?index-url|--find-links|/(?<![\w.]/)(work|root|mnt)/"
)
"""Hosts of registries, and places of one machine."""

BY_NAME = re.compile(
    r"\b(pip3?|pipx|uv|uvx|poetry|pdm)\b.*\b(install|add|run|inject|with)\b"
    r".*[\s'\"`]kcluster(?![-\w/:])"
)
"""Commands that install a package called kcluster from a registry."""


def tracked() -> list[Path]:
    listing = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=False, text=True
    )
    if listing.returncode != 0:
        pytest.skip("not a git checkout")
    return [ROOT / name for name in listing.stdout.split("\0") if name]


def sources(*parts: str) -> list[Path]:
    paths: list[Path] = []
    for part in parts or ("",):
        path = ROOT / "kcluster" / part
        assert path.exists(), f"{name(path)} is gone, so nothing would be checked there"
        paths += [path] if path.is_file() else sorted(path.rglob("*.py"))
    return paths


def packages() -> set[str]:
    """The packages and modules at the top of kcluster."""
    tops = {path.relative_to(ROOT / "kcluster").parts[0] for path in sources()}
    return {top.removesuffix(".py") for top in tops} - {"__init__", "__main__"}


def name(path: Path) -> str:
    return str(path.relative_to(ROOT))


def test_the_top_level_holds_what_it_should_and_no_more() -> None:
    assert {path.relative_to(ROOT).parts[0] for path in tracked()} <= TOP_LEVEL


def test_the_architecture_opens_with_all_packages_in_the_order_of_their_imports() -> None:
    tree = (ROOT / "docs" / "internals/architecture.md").read_text().split("```")[1]
    listed = re.findall(r"^  (\w+)(?:/|\.py) ", tree, re.MULTILINE)
    contract = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    assert listed == re.findall(r"kcluster\.(\w+)", " ".join(contract["contracts"][0]["layers"]))
    assert set(listed) == packages()


def test_below_the_command_line_only_steps_that_users_write_run_it() -> None:
    below = sources(*(path.name for path in ROOT.glob("kcluster/*/") if path.name != "cli"))
    assert {
        name(path)
        for path in below
        if re.search(r'"kcluster\.cli\.(main|scenario_step)"', path.read_text())
    } == {
        "kcluster/tools/chaos/scenarios/steps.py",
        "kcluster/tools/learn/commands.py",
    }


def test_only_one_module_searches_the_directory_of_a_cluster() -> None:
    """Any other module calls `own_entries`, so that it takes no backup for an entry of ours."""
    lists_directory = re.compile(r"\b(r?glob|iglob|iterdir|listdir|scandir|os\.walk)\(")
    searching = {name(path) for path in sources() if lists_directory.search(path.read_text())}
    assert searching - LIST_OTHER_DIRECTORIES == {"kcluster/supervisor_client/entries.py"}


def test_no_file_is_named_for_nothing() -> None:
    assert not [name(path) for path in sources() if path.stem in NAMES_REFUSED]


def test_every_module_says_what_it_is_for() -> None:
    begins_with_text = re.compile(r'(#.*\n|\s)*r?"""\s*[^\s"]')
    silent = [
        name(path)
        for path in sources()
        if (text := path.read_text().strip()) and not begins_with_text.match(text)
    ]
    assert not silent


def test_modules_do_not_import_each_other() -> None:
    """Imports for types and inside of functions count, too. So a module does not depend on those
    that use it."""
    graph = grimp.build_graph("kcluster", cache_dir=None)
    needs = {
        module: {
            other
            for other in graph.find_modules_directly_imported_by(module)
            if (module, other) not in KNOW_EACH_OTHER
        }
        for module in graph.modules - {"kcluster"}
        if not module.startswith(UNSORTED)
    }
    TopologicalSorter(needs).prepare()  # raises CycleError


def test_pure_packages_touch_no_clock_no_file_and_no_chance() -> None:
    impure_uses = []
    for path in sources(*PURE):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                impure_uses += [
                    (name(path), a.name) for a in node.names if a.name in IMPURE_MODULES
                ]
            elif isinstance(node, ast.ImportFrom) and node.module in IMPURE_MODULES:
                impure_uses.append((name(path), node.module))
            elif (
                isinstance(node, ast.Call)
                and isinstance(node.func, ast.Name)
                and node.func.id in IMPURE_CALLS
            ):
                impure_uses.append((name(path), f"{node.func.id}() in line {node.lineno}"))
    assert not impure_uses


def test_what_runs_in_a_program_of_a_user_measures_real_time() -> None:
    """The user's tests may have stopped the clock of `time`, so that deadlines would never pass."""
    parts = ("client", "cluster", "pytest_plugin", "supervisor_client", "processes/launch.py")
    stopped = re.compile(r"\btime\.(monotonic|perf_counter|sleep)|\bfrom time import")
    assert not [name(path) for path in sources(*parts) if stopped.search(path.read_text())]


def test_nothing_names_a_registry_or_a_place_of_one_machine() -> None:
    mentions = []
    for path in tracked():
        if path == Path(__file__) or path.suffix in (".bin", ".png") or not path.is_file():
            continue
        text = path.read_text("utf-8", "replace")
        mentions += [f"{name(path)}: {match[0]}" for match in ELSEWHERE.finditer(text)]
    assert not mentions


def test_nothing_installs_a_strangers_package() -> None:
    """Registries have another project's package by the name of kcluster. What installs ours has the
    address of a repository, or a wheel."""
    commands = [
        f"{name(path)}:{number}"
        for path in tracked()
        if path.is_file() and path.suffix not in (".bin", ".png")
        for number, line in enumerate(path.read_text("utf-8", "replace").splitlines(), 1)
        if "kcluster" in line and BY_NAME.search(line)
    ]
    assert not commands


def targets_in_marks() -> set[str]:
    """A mark `compat` without a target gives an empty name, because nothing runs its test."""
    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    return set(re.findall(r'mark\.(?:compat\b|long(?=\())(?:\(target="(\w+)"\))?', tests))


def test_each_target_and_script_that_the_docs_name_is_run_by_a_test_or_type_checked() -> None:
    makefile = (ROOT / "Makefile").read_text()
    docs = "".join(path.read_text() for path in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")))
    targets = set(re.findall(r"(?:^|`)make ([a-z-]+)", docs, re.MULTILINE))
    assert targets >= {"up", "screenshots"}
    assert targets >= {f"test-{target}" for target in targets_in_marks()}
    dry_run = ["make", "--dry-run", "PY=python", *targets]
    assert "Nothing to be done" not in subprocess.check_output(dry_run, cwd=ROOT, text=True)

    mypy = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]
    checked = tuple(module.replace(".", "/") for module in mypy["packages"] + mypy["modules"])
    modules = re.findall(r"-m ((?:kcluster|tests)\.[a-z_.]*[a-z])", makefile + docs)
    paths = {module.replace(".", "/") for module in modules}
    assert paths and all(path.startswith(checked) for path in paths)
    assert all((ROOT / path).exists() or (ROOT / f"{path}.py").exists() for path in paths)

    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    for script in ROOT.glob("examples/*/*.py"):
        assert name(script).startswith(checked) or f'"{script.parent.name}"' in tests, script


def test_live_tests_are_where_a_target_looks_for_them() -> None:
    """The tests in `tests/compat` have targets of their own."""
    [directories] = re.findall(r"^LIVE = (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    prefixes = tuple(f"{directory}/" for directory in (*directories.split(), "tests/compat"))
    never_run = [
        name(path)
        for path in (ROOT / "tests").rglob("test_*.py")
        if not name(path).startswith(prefixes) and re.search(r"mark\.live\b", path.read_text())
    ]
    assert not never_run, f"live tests run only in {directories}"


def test_each_path_of_make_test_exists() -> None:
    """pytest leaves out a missing one without a word."""
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]
    assert [path for path in options["testpaths"] if not (ROOT / path).exists()] == []


def test_no_test_sleeps_to_wait() -> None:
    """Polling with a deadline is waiting for an event; a bare sleep in a test is a guess."""
    sleeps = []
    for path in sorted((ROOT / "tests").rglob("test_*.py")):
        if "time.sleep" not in (text := path.read_text()):
            continue
        for node in ast.walk(ast.parse(text)):
            if not isinstance(node, ast.FunctionDef) or not node.name.startswith("test_"):
                continue
            for call in ast.walk(node):
                if isinstance(call, ast.Call) and ast.unparse(call.func) == "time.sleep":
                    sleeps.append(f"{name(path)}:{call.lineno}")
    assert not sleeps


def test_the_lock_holds_names_versions_and_hashes_only() -> None:
    for line in (ROOT / "requirements.lock").read_text().splitlines():
        assert re.fullmatch(
            r"#.*|[a-z0-9-]+==[\w.]+( ; [^\\]+)?( \\)?|    --hash=sha256:[0-9a-f]{64}( \\)?", line
        ), line
