"""A plugin of pytest that fails a test if a server has written a traceback to its log meanwhile.

A server survives many of its bugs, or is restarted, so a client may notice nothing. A test that
provokes a traceback says so with `@pytest.mark.expects_traceback(PATTERN)`. The regular expression
has to occur in the line that names the exception.

Each process of a cluster makes a hard link to its log in a directory of this plugin. So the plugin
also reads the logs of clusters that child processes have started, and of those that are deleted. It
misses a cluster that does not inherit `LOG_LINKS_VARIABLE`, or that is on another file system.
"""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from kcluster.supervisor_client.ephemeral import ephemeral_parent_dirs

LOG_LINKS_VARIABLE = "KCLUSTER_TEST_LOGS"
"""Names the directories for `open_log` in `kcluster/processes/datadir/small_files.py`."""

TRACEBACK = re.compile(r"Traceback \(most recent call last\):\n(?: .*\n)*(?P<exception>.*)")


class ServerLogs:
    def __init__(self, directories: list[str]) -> None:
        self._directories = directories
        self._read_bytes: dict[str, int] = {}

    def _read_new_text(self) -> Iterator[tuple[str, str]]:
        """Yield the name and the new text of each log that has grown."""
        for directory in self._directories:
            for link in list(os.scandir(directory)):
                position = self._read_bytes.get(link.path, 0)
                if link.stat().st_size > position:
                    with Path(link).open("rb") as file:
                        file.seek(position)
                        text = file.read().decode(errors="replace")
                        self._read_bytes[link.path] = file.tell()
                    yield link.name.partition("-")[2], text

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Generator[None, object, object]:
        """Read the logs after the fixtures have stopped or reset their clusters."""
        try:
            return (yield)
        finally:
            patterns = [mark.args[0] for mark in item.iter_markers("expects_traceback")]
            unexpected = [
                f"{name} has an unexpected traceback:\n{traceback[0]}"
                for name, text in self._read_new_text()
                for traceback in TRACEBACK.finditer(text)
                if not any(re.search(pattern, traceback["exception"]) for pattern in patterns)
            ]
            if unexpected:
                pytest.fail("\n\n".join(dict.fromkeys(unexpected)), pytrace=False)


def pytest_configure(config: pytest.Config) -> None:
    """Make a directory on each file system that has clusters, because a hard link cannot leave its
    file system. Each worker of pytest-xdist has its own."""
    config.addinivalue_line("markers", "expects_traceback(pattern): see tests/server_logs.py")
    writable = [path for path in ephemeral_parent_dirs() if os.access(path, os.W_OK)]
    directories = []
    for parent in {Path(path).stat().st_dev: path for path in reversed(writable)}.values():
        directory = tempfile.TemporaryDirectory(prefix="server-logs-", dir=parent)
        config.add_cleanup(directory.cleanup)
        directories.append(directory.name)
    patch = pytest.MonkeyPatch()
    patch.setenv(LOG_LINKS_VARIABLE, os.pathsep.join(directories))
    config.add_cleanup(patch.undo)
    config.pluginmanager.register(ServerLogs(directories))
