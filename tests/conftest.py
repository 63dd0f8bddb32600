"""For all tests: Hypothesis tries the same examples in every run and gives them no deadline, Ctrl-C
is heard, and hints name the command `kcluster`, as they do where an environment is active.

With `--hypothesis-profile=random`, as in `make fuzz`, Hypothesis draws new examples.

A shell starts what it runs in the background with SIGINT ignored, and children inherit that.
`nohup` does the same with SIGHUP. Children do not inherit a handler, so both signals get one.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import gc
import os
import re
import signal
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from kcluster.basics import command_hints, interpreter
from kcluster.cli.framework import output
from tests import run
from tests.support import forked_python

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)

os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ.get('PATH', '')}"

# With the default threshold of 700 objects, collections take a tenth of the time of the tests.
gc.set_threshold(200_000)


@pytest.fixture
def no_garbage_collection() -> Iterator[None]:
    """A test that counts calls needs this. A collection would add the calls of finalizers, and
    those of the callback with which Hypothesis measures it."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(scope="session")
def live_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Where the clusters of this test run are recorded, apart from the user's own, whose config
    file is not read either. Their supervisors are forked."""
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
    has_cluster = any(map(item.get_closest_marker, ("live", "clients", "kafkas", "java")))
    if has_cluster and _librdkafka_clients():
        gc.collect()


@pytest.fixture(scope="module", autouse=True)
def _no_client_of_librdkafka_is_left() -> None:
    if _librdkafka_clients():
        gc.collect()  # pytest has kept the fixtures of the last test during its teardown.
    assert not _librdkafka_clients(), "the tests of an earlier file have left such a client open"


def _librdkafka_clients() -> int:
    """Each client has one thread of this name. Only Linux shows the names."""
    if "confluent_kafka" not in sys.modules:
        return 0
    count = 0
    for file in Path("/proc/self/task").glob("*/comm"):
        with contextlib.suppress(OSError):  # The thread has just ended.
            count += file.read_text() == "rdk:main\n"
    return count


@pytest.hookimpl(tryfirst=True)  # before the plugin of Hypothesis looks for a profile
def pytest_configure(config: pytest.Config) -> None:
    """Report to `tests/run.py` if it has started this process. The variable is removed, so that
    neither workers nor the runs of pytest that tests start report as well."""
    if path := os.environ.pop(run.OUTCOMES_VARIABLE, None):
        config.pluginmanager.register(run.Outcomes(path))
    if "live" not in _mark_conditions(config):  # Live tests have no use for this slow import.
        _configure_hypothesis(config)


def _configure_hypothesis(config: pytest.Config) -> None:
    """Let the examples of Hypothesis depend on the seed alone. It also draws constants that it
    finds in the source of all imported modules, so the examples of a test would depend on which
    other tests its process has loaded. Hypothesis has no setting for this."""
    from hypothesis import settings
    from hypothesis.internal.conjecture import providers

    settings.register_profile("random", deadline=None, derandomize=False)
    settings.register_profile("seeded", deadline=None, derandomize=True)
    settings.load_profile("seeded")
    if config.getoption("hypothesis_profile", None) != "random":
        providers._get_local_constants = providers.Constants


def _mark_conditions(config: pytest.Config) -> list[str]:
    """Return the conditions of `-m` that every selected test meets, such as "not long"."""
    expression = config.option.markexpr
    return [] if re.search(r"\bor\b|\(", expression) else expression.split(" and ")


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes() -> None:
    """Start the fork servers before the workers, so that all of them share these."""
    forked_python.server_address()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file if `-m` would deselect all its tests, because of its `pytestmark`, or
    because it has no extended test."""
    if collection_path.suffix != ".py":
        return None
    conditions = _mark_conditions(config)
    if "extended" in conditions and not _names_extended_mark(collection_path):
        return True
    line = re.search(r"^pytestmark = .*", collection_path.read_text("utf-8"), re.MULTILINE)
    marks = re.findall(r"pytest\.mark\.(\w+)", line[0]) if line else []
    return any(f"not {mark}" in conditions for mark in marks) or None


@functools.cache
def _names_extended_mark(path: Path) -> bool:
    return "mark.extended" in path.read_text("utf-8")


def pytest_itemcollected(item: pytest.Item) -> None:
    """Refuse an extended test that `pytest_ignore_collect` would hide from CI."""
    if item.get_closest_marker("extended") and not _names_extended_mark(item.path):
        raise pytest.UsageError(f"{item.nodeid} needs pytest.mark.extended in its own file")


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one process at a time import a file of tests. The first one compiles it, and the other
    workers find the result in the cache."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from the modules and tests that pytest collects. They live
    until the end, and each full collection would walk through all of them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begin with the tests of the TUI. They mostly wait, so at the end of a run they would leave
    the processors idle."""
    items.sort(key=lambda item: not item.nodeid.startswith("tests/tui/"))
