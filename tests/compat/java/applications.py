"""Runs a Java application beside a test."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from tests.support.waiting import wait_until

IN_TIME_S = 90


def wait(is_true: Callable[[], object], process: subprocess.Popen[bytes], what: str) -> None:
    wait_until(lambda: is_true() or process.poll() is not None, what, IN_TIME_S)
    assert process.poll() is None or is_true(), f"ended with {process.returncode} before: {what}"


@contextmanager
def running(
    command: list[str], stdout: IO[str] | int | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=stdout)
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def properties(file: Path, /, **values: object) -> str:
    """The path of a new properties file; a key's dots are underscores here."""
    file.write_text("".join(f"{key.replace('_', '.')}={at}\n" for key, at in values.items()))
    return str(file)
