"""`examples/node` gives tests of Vitest and of `node:test` a cluster, and the guide to it works as
it is written."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.compat.clients import examples, install
from tests.compat.clients.releases import Release

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(install.INSTALL_S),
    pytest.mark.usefixtures("live_home"),
]

CHECKS = "checks/checks.test.mjs"
VITEST = ("npx", "vitest", "run", "--test-timeout=60000", "--reporter=tap-flat", "--reporter=dot")


@pytest.fixture(params=["vitest", "node"])
def framework(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    package = examples.copy("node", tmp_path)
    made = package / "billing"
    project = json.loads((made / "package.json").read_text())
    versions = project["dependencies"] | project["devDependencies"]
    link = versions.pop("kcluster").removeprefix("file:")
    packages = tuple(f"{name}@{version}" for name, version in versions.items())
    release = Release("Vitest", versions["vitest"], "node/example_checks.mjs", packages)
    installed = install.folder_of(release)
    install.node(release, installed)
    (tmp_path / "node_modules").symlink_to(installed / "node_modules")
    (made / "node_modules").mkdir()
    (made / "node_modules" / "kcluster").symlink_to(made / link)
    shutil.copy(package / "kcluster.mjs", made)  # The checks show that this file works alone.
    (made / "checks").mkdir()
    shutil.copy(install.PROGRAMS / release.program, made / CHECKS)
    return made


def checks(framework: str, name: str, file: str = CHECKS) -> list[str]:
    """The command for the tests of `node/example_checks.mjs` whose names begin like this."""
    if framework == "vitest":
        return [*VITEST, f"--testNamePattern=^{name}", file]
    return ["node", "--test", "--test-reporter=tap", f"--test-name-pattern=^{name}", file]


def passed(text: str) -> str:
    """The lines of the Test Anything Protocol for the tests that have run and passed."""
    return "\n".join(re.findall(r"^ *ok \d+ - (?!.*# SKIP).*", text, re.MULTILINE))


def test_the_file_to_copy_is_short() -> None:
    examples.check_is_short(examples.EXAMPLES / "node" / "kcluster.mjs")


@pytest.mark.parametrize("is_below_run", [False, True], ids=["alone", "below-run"])
def test_the_example_passes(folder: Path, framework: str, is_below_run: bool) -> None:
    command = ["npm", "run", f"test:{framework}"]
    text = examples.check_passes(command, folder, is_below_run=is_below_run)
    assert re.search(r"Tests +2 passed|pass 2", text)
    assert "events since" not in text


def test_the_example_fails_when_the_service_loses_records(folder: Path, framework: str) -> None:
    examples.replace_in(folder / "billing.mjs", "acks: -1", "acks: 1")
    text = examples.check_fails(checks(framework, "", f"billing.{framework}.test.mjs"), folder)
    assert "each order gets an invoice" in passed(text)
    assert re.search(r"not ok 2 - .*no invoice is lost", text)
    assert "AssertionError" in text


def test_tests_take_turns_and_find_the_toml_file_above_them(folder: Path, framework: str) -> None:
    text = examples.check_passes(checks(framework, "passes", "checks.test.mjs"), folder / "checks")
    assert passed(text).count("passes as number") == 4
    assert "passes with each method" in passed(text)
    assert "passes without a second reset" in passed(text)
    assert "not as a subtest" in passed(text)


def test_a_kept_cluster_is_repaired_and_keeps_its_records(folder: Path, framework: str) -> None:
    shutil.copy(install.PROGRAMS / "node" / "kept_checks.mjs", folder / CHECKS)
    assert passed(examples.check_passes(checks(framework, "kept"), folder)).count("kept") == 2


def test_files_that_share_a_process_do_not_share_kept_records(folder: Path) -> None:
    for file in (CHECKS, "checks/second.test.mjs"):
        shutil.copy(install.PROGRAMS / "node" / "kept_checks.mjs", folder / file)
    command = [*checks("vitest", "kept", "checks/"), "--no-isolate", "--no-file-parallelism"]
    assert passed(examples.check_passes(command, folder)).count("kept") == 4


def test_files_take_turns_below_run(folder: Path, framework: str) -> None:
    shutil.copy(folder / CHECKS, folder / "checks" / "second.test.mjs")
    command = [*checks(framework, "passes"), "checks/second.test.mjs"]
    command.insert(3, "--maxWorkers=2" if framework == "vitest" else "--test-concurrency=2")
    text = examples.check_passes(command, folder, is_below_run=True)
    assert passed(text).count("passes as number") == 8


def test_a_failed_command_fails_its_test_with_the_error_and_the_report(
    folder: Path, framework: str
) -> None:
    text = examples.check_shows_the_report(checks(framework, "fails"), folder)
    assert "kcluster kill-broker 9: exit code 4" in text


def test_a_missing_command_gives_the_hint(folder: Path, framework: str) -> None:
    examples.check_says_how_to_install(checks(framework, "passes"), folder)


def test_a_test_shows_why_the_cluster_cannot_start(folder: Path, framework: str) -> None:
    (folder / "kcluster.toml").write_text("[topics.orders\n")
    text = examples.check_fails(checks(framework, "passes"), folder)
    assert "kcluster could not start a cluster" in text
    assert "kcluster.toml" in text


def test_the_next_test_gets_a_new_cluster_after_one_has_died(folder: Path, framework: str) -> None:
    install.need("pgrep")
    text = examples.check_fails(checks(framework, "death"), folder)
    assert "kcluster heal: the cluster has ended" in text
    assert "death spares the next test" in passed(text)
    assert "death by down spares the last test" in passed(text)


def test_a_test_that_has_timed_out_gives_up_the_cluster(folder: Path, framework: str) -> None:
    text = examples.check_fails(checks(framework, "timeout"), folder)
    assert "timeout spares the next test" in passed(text)
    assert "timeout ends" not in passed(text)


def test_nothing_is_left_after_a_kill_of_the_tests(folder: Path, framework: str) -> None:
    examples.check_a_kill_leaves_nothing(checks(framework, "held"), folder)


def test_the_guide_leads_from_an_empty_folder_to_a_passing_test(tmp_path: Path) -> None:
    install.need("node", "npm")
    examples.follow_the_guide("Node.js", tmp_path)
