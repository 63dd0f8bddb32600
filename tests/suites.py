"""A plugin of pytest that sorts each test into one of four suites, and chooses the tests of a run.

A test is in the last suite of `SUITES` whose mark it has, and it is quick if it has none. A mark
may name the target of the Makefile that selects the test within its suite: `make test-java` runs
the tests with `compat(target="java")`.

pytest                 the quick tests in the `testpaths` of pyproject.toml, as `make test`
pytest tests           all quick tests
pytest --suite=NAME    all tests of that suite
pytest PATH, -m MARK   all tests below a path in `tests`, or with a mark, whatever their suite
"""

from __future__ import annotations

from pathlib import Path

import pytest

QUICK = "quick"
SUITES = (QUICK, "extended", "long", "compat")

TESTS = Path(__file__).resolve().parent


def suite_of(item: pytest.Item) -> str:
    marks = {mark.name for mark in item.iter_markers()}
    return next((suite for suite in reversed(SUITES) if suite in marks), QUICK)


def has_no_path(config: pytest.Config) -> bool:
    return config.args_source is pytest.Config.ArgsSource.TESTPATHS


def is_quick_by_default(config: pytest.Config) -> bool:
    """Return whether the command line names no suite, no mark and no path below `tests`."""
    if config.option.suite or config.option.markexpr:
        return False
    paths = [(config.invocation_params.dir / argument).resolve() for argument in config.args]
    return has_no_path(config) or all(TESTS.is_relative_to(path) for path in paths)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--suite",
        choices=SUITES,
        help="Run only the tests of this suite. Default: quick, unless a path or -m selects tests.",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Look in all of `tests` for the tests that a suite, a mark or a name selects."""
    if has_no_path(config) and (
        config.option.suite or config.option.markexpr or config.option.keyword
    ):
        config.args = [str(TESTS)]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suite = QUICK if is_quick_by_default(config) else config.option.suite
    if suite is None:
        return
    config.hook.pytest_deselected(items=[item for item in items if suite_of(item) != suite])
    items[:] = [item for item in items if suite_of(item) == suite]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    config = terminalreporter.config
    if not is_quick_by_default(config):
        return
    if config.args == config.getini("testpaths"):
        terminalreporter.write_line("Left out: most quick tests. To run them: make test-quick")
    terminalreporter.write_line(
        f"Left out: the suites {', '.join(SUITES[1:])}. To run one: pytest --suite=NAME"
    )
