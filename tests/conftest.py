"""The set-up that all tests share. `tests/suites.py` chooses which of them run.

Hypothesis is seeded and has no deadline. With `--hypothesis-profile=random`, as in `make fuzz`, it
draws new examples. It also draws constants from the source of the imported modules, so a test may
get other examples when it runs alone. A failure therefore prints a `@reproduce_failure` decorator.

Hints name the command `kcluster`, as they do where an environment is active.

A shell starts what it runs in the background with SIGINT ignored, and children inherit that.
`nohup` does the same with SIGHUP. Children do not inherit a handler, so both signals get one.
"""

from __future__ import annotations

import contextlib
import fcntl
import gc
import os
import resource
import signal
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import Phase, settings

from kcluster.basics import command_hints, interpreter
from kcluster.cli.framework import output
from tests.programs import run
from tests.support import forked_python

pytest_plugins = ["tests.suites", "tests.server_logs"]

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)

os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ.get('PATH', '')}"

# With the default threshold of 700 objects, collections take a tenth of the time of the tests.
gc.set_threshold(200_000)

settings.register_profile("random", deadline=None, derandomize=False, print_blob=True)
settings.register_profile("seeded", deadline=None, derandomize=True, print_blob=True)
settings.register_profile(
    "no-shrinking", settings.get_profile("seeded"), phases=(Phase.explicit, Phase.generate)
)
settings.load_profile("seeded")

OPEN_FILES = 1024
"""The limit that most users of Linux have."""


@pytest.fixture
def no_garbage_collection() -> Iterator[None]:
    """Turn the garbage collector off, for a test that counts calls.

    A collection would add the calls of finalizers, and of the callback with which Hypothesis
    measures it.
    """
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(scope="session", autouse=True)
def _no_project_above_the_tests(tmp_path_factory: pytest.TempPathFactory) -> None:
    """End the search for kcluster.toml at the directory that has all temporary directories.

    The marker is an empty file, because `go build` would run git for a directory of that name.
    """
    (tmp_path_factory.getbasetemp() / ".git").touch()


@pytest.fixture(scope="session")
def live_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Give the clusters of this test run a home directory apart from the user's clusters.

    The user's config file is not read either. The supervisors of these clusters are forked.
    """
    home = tmp_path_factory.mktemp("home")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KCLUSTER_HOME", str(home))
        patch.setenv("XDG_CONFIG_HOME", str(home / "config"))
        patch.setattr(interpreter, "python_command", forked_python.forking_python_command())
        yield home


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Clean up after each test. A hook takes less time than an autouse fixture."""
    # A command line stores its -q, -c and -b in global variables.
    output._is_quiet = False
    command_hints.remember_command_line([])
    # A producer or an admin client of confluent-kafka ends when it is freed. The traceback of an
    # expected error keeps it until a collection, and meanwhile it would dial later clusters.
    has_cluster = any(map(item.get_closest_marker, ("live", "compat")))
    if has_cluster and _librdkafka_clients():
        gc.collect()


@pytest.fixture(scope="module", autouse=True)
def _no_client_of_librdkafka_is_left() -> None:
    if _librdkafka_clients():
        gc.collect()  # pytest has kept the fixtures of the last test during its teardown.
    assert not _librdkafka_clients(), "the tests of an earlier file have left such a client open"


def _librdkafka_clients() -> int:
    """Count the open clients by their main threads, whose names only Linux shows."""
    if "confluent_kafka" not in sys.modules:
        return 0
    count = 0
    for file in Path("/proc/self/task").glob("*/comm"):
        with contextlib.suppress(OSError):  # The thread has just ended.
            count += file.read_text() == "rdk:main\n"
    return count


def pytest_configure(config: pytest.Config) -> None:
    """Raise the limit of open files, and report to `tests/programs/run.py` if that has started us.

    The variable is removed, so that neither workers nor the runs of pytest that tests start report
    as well.
    """
    # One process runs the fixtures of many files. A terminal of macOS has only 256 open files.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < OPEN_FILES <= hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard))
    if path := os.environ.pop(run.OUTCOMES_VARIABLE, None):
        config.pluginmanager.register(run.Outcomes(path))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes() -> None:
    """Start the fork servers before the workers, so that all of them share these."""
    forked_python.server_address()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one process at a time import a file of tests.

    The first process compiles it, and the other workers find the result in the cache.
    """
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from the modules and tests that pytest collects.

    They live until the end, and each full collection would walk through all of them.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begin with the tests of the README and the TUI, and end with the other live tests, also in a
    shuffled run.

    The first ones mostly wait, so at the end of a run they would leave the processors idle. The
    other live tests use `live_home`, which changes the environment for the rest of the run.
    """
    items.sort(key=lambda item: not item.nodeid.startswith("tests/tui/"))
    items.sort(key=lambda item: item.get_closest_marker("live") is not None)
    items.sort(key=lambda item: not item.nodeid.startswith("tests/live/test_readme.py"))
