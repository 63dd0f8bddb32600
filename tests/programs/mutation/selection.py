"""Chooses the mistakes to try: those in some files, or in the lines changed since a commit."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.programs.mutation.mistakes import Mistake, SourceFile, mistakes_in


def select_mistakes(paths: list[str], since: str | None) -> list[Mistake]:
    """Return the mistakes in these files and directories, or only those in changed lines."""
    mistakes = []
    changed_paths = _changed_paths(since) if since else None
    for path in _python_files(paths):
        if changed_paths is not None and path not in changed_paths:
            continue
        changed_lines = _changed_lines(path, since) if since else None
        try:
            file = SourceFile.read(path)
        except SyntaxError as error:
            raise pytest.UsageError(f"{path} cannot be parsed: {error}") from None
        for mistake in mistakes_in(file):
            if changed_lines is None or changed_lines.intersection(mistake.line_numbers):
                mistakes.append(mistake)
    return mistakes


def _python_files(names: list[str]) -> list[Path]:
    files = []
    for name in names:
        path = Path(name).resolve()
        if not path.is_relative_to(Path.cwd()):
            raise pytest.UsageError(f"{name} is outside the current directory")
        if path.is_dir():
            files += sorted(path.rglob("*.py"))
        elif path.is_file() and path.suffix == ".py":
            files.append(path)
        else:
            raise pytest.UsageError(f"{name} is no Python file and no directory")
    return [file.relative_to(Path.cwd()) for file in dict.fromkeys(files)]


def _changed_paths(commit: str) -> set[Path]:
    """Return the files that differ from the commit, including those that Git does not track."""
    changed = _git("diff", "--name-only", "--relative", "-z", "--end-of-options", commit, "--")
    untracked = _git("ls-files", "--others", "--exclude-standard", "-z")
    return {Path(name) for name in (changed + untracked).split("\0") if name}


def _changed_lines(path: Path, commit: str) -> set[int]:
    diff = _git("diff", "--unified=0", "--no-color", "--no-ext-diff", commit, "--", str(path))
    if not diff:  # Git does not track the file.
        return set(range(1, len(path.read_bytes().splitlines()) + 1))
    lines = set[int]()
    for first, count in re.findall(r"^@@ \S+ \+(\d+)(?:,(\d+))? @@", diff, re.MULTILINE):
        lines.update(range(int(first), int(first) + int(count or 1)))
    return lines


def _git(*arguments: str) -> str:
    process = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise pytest.UsageError(f"git {arguments[0]} failed: {process.stderr.strip()}")
    return process.stdout
