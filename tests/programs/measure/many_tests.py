"""What grows while many tests share a cluster: the time of a test, and the memory of the processes.

    python -m tests.programs.measure.many_tests --tests 500

Each test creates five topics and writes a record to each. Prints a line of JSON after each hundred
tests: their median times in ms, and the resident memory of each process in MiB.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics

import psutil
import pytest

from kcluster import Cluster

TOPICS = 5
GROUP = 100
MIB = 1 << 20


def test_with_topics(kcluster: Cluster, number: int) -> None:
    for index in range(TOPICS):
        kcluster.topic(f"topic-{index}").send("record")


class Measurement:
    """A pytest plugin that repeats the test and prints the figures."""

    def __init__(self, tests: int) -> None:
        self._tests = tests
        self._ms: dict[str, list[float]] = {"setup": [], "call": [], "teardown": []}

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        metafunc.parametrize("number", range(self._tests))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        assert report.when is not None
        assert report.passed, report.longreprtext
        self._ms[report.when].append(report.duration * 1000)
        tests = len(self._ms["call"])
        if report.when == "call" and tests % GROUP == 0:
            own = psutil.Process()
            figures: dict[str, float] = {"tests": tests}
            figures |= {
                f"{when} ms": statistics.median(ms[-GROUP:]) for when, ms in self._ms.items()
            }
            figures |= {
                f"{process.name()} MiB": process.memory_info().rss / MIB
                for process in (own, *own.children(recursive=True))
            }
            print(
                json.dumps({name: round(value, 1) for name, value in figures.items()}), flush=True
            )


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--tests", type=int, default=500)
    # Without plugins that are installed: kcluster's would come twice, and others would run, too.
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    options = ["-p", "kcluster.pytest_plugin", "-p", "no:terminal", "-c", os.devnull, "-s"]
    return int(pytest.main([*options, __file__], [Measurement(parser.parse_args().tests)]))


if __name__ == "__main__":
    raise SystemExit(main())
