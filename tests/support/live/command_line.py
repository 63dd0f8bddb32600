"""Runs commands of kcluster, and checks their exit codes."""

from __future__ import annotations

from tests.support.commands import kcluster


def ok(*words: str) -> str:
    done = kcluster(*words)
    assert done.returncode == 0, done.stderr
    return done.stdout
