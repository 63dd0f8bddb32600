"""Runs `kcluster top --web` for a test."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import psutil

from kcluster.basics import interpreter


class WebServer(NamedTuple):
    process: subprocess.Popen[str]
    address: str

    def tabs(self) -> list[psutil.Process]:
        return psutil.Process(self.process.pid).children()


@contextlib.contextmanager
def web_server(directory: Path, *words: str) -> Iterator[WebServer]:
    command = interpreter.python_command("kcluster.cli.main", "top", "--web", *words)
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            yield WebServer(process, process.stdout.readline().strip())
        finally:
            process.terminate()


def has_ended(process: psutil.Process) -> bool:
    """Also true of a zombie, which stays where the first process of a container does not wait."""
    try:
        return bool(process.status() == psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return True
