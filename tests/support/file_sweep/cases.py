"""Makes the cases of the sweep from a list of the files, so that no new file is forgotten."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from posixpath import basename, dirname
from random import Random

from kcluster.wire.records.batches import iter_batches
from tests.support.file_sweep.cluster import BROKER_DIRECTORY, COORDINATOR_DIRECTORY, Files
from tests.support.file_sweep.filling import FilledCluster

INDEX_ENTRY_BYTES = {".index": 8, ".timeindex": 12, ".txnindex": 34}

CASES_VARIABLE = "KCLUSTER_SWEEP_CASES"
"""If this environment variable is set, the cases run whose names match its regular expression."""


@dataclass(frozen=True, slots=True)
class Case:
    """One kind of damage to one file or directory."""

    filled: FilledCluster = field(repr=False)
    damage: str
    path: str
    """The path of a directory ends with a slash."""
    changes: dict[str, bytes | None]
    """The new content of each file that differs, or None if the file is deleted."""

    @property
    def name(self) -> str:
        return f"{self.filled.stop}: {self.damage} {self.path}"

    @property
    def kind_of_file(self) -> str:
        """The path without the name of the partition and without offsets."""
        return re.sub(r"\d{10,}", "*", re.sub(r"/[^/]+-\d+/", "/*/", self.path))

    def damaged_files(self) -> Files:
        return _with_changes(self.filled.files, self.changes)

    def repaired(self, files: Files) -> Files:
        """Return `files`, with the original of each file that this case has changed."""
        return _with_changes(files, {path: self.filled.files.get(path) for path in self.changes})


def list_cases(filled: FilledCluster) -> list[Case]:
    """Return all cases, without those that change nothing or repeat another case of their path."""
    cases: list[Case] = []
    for path in _list_paths(filled):
        damages = _damage_directory if path.endswith("/") else _damage_file
        tried: list[dict[str, bytes | None]] = [{}]
        for damage, contents in damages(path, filled):
            changes = {
                changed: content
                for changed, content in contents.items()
                if filled.files.get(changed) != content
            }
            if changes not in tried:
                tried.append(changes)
                cases.append(Case(filled, damage, path, changes))
    return cases


def choose_cases(cases: list[Case], kind_of: Callable[[Case], Hashable]) -> list[Case]:
    """Return a seeded choice of one case of each kind, or the cases that `CASES_VARIABLE` names."""
    if pattern := os.environ.get(CASES_VARIABLE):
        named = [case for case in cases if re.search(pattern, case.name)]
        assert named, f"{CASES_VARIABLE} matches no case"
        return named
    shuffled = Random(0).sample(cases, len(cases))
    chosen = {kind_of(case): case.name for case in shuffled}
    return [case for case in cases if chosen[kind_of(case)] == case.name]


def _list_paths(filled: FilledCluster) -> list[str]:
    """Return the files and directories of both versions, of the broker and of the coordinator."""
    swept = (f"{BROKER_DIRECTORY}/", f"{COORDINATOR_DIRECTORY}/")
    files = {path for path in filled.files | filled.earlier_files if path.startswith(swept)}
    return sorted({*swept, *files, *(f"{dirname(path)}/" for path in files)})


Damages = Iterator[tuple[str, dict[str, bytes | None]]]
"""The name of each kind of damage, with the content that it gives to files."""


def _damage_file(path: str, filled: FilledCluster) -> Damages:
    content = filled.files.get(path)
    if content is not None:
        yield "delete", {path: None}
    if content:
        random = Random(f"{filled.stop} {path}")
        yield "empty", {path: b""}
        yield "cut", {path: content[: random.randrange(len(content))]}
        changed = bytearray(content)
        # One bit turns a digit into another digit, which no parser can notice.
        changed[random.randrange(len(content))] ^= 1
        yield "change a byte of", {path: bytes(changed)}
    if content and (entry_bytes := INDEX_ENTRY_BYTES.get(PurePosixPath(path).suffix)):
        yield "cut an entry off", {path: content[:-entry_bytes]}
    if content and path.endswith(".log"):
        last_position, _ = list(iter_batches(content))[-1]
        cut = {path: content[:last_position]}
        yield "cut a batch off", cut
        process_directory, _, _ = path.partition("/")
        checkpoints = [
            other
            for other in filled.files
            if dirname(other) in (process_directory, dirname(path))
            and basename(other).endswith(("-checkpoint", "committed-offset"))
        ]
        yield "delete the checkpoints and cut", cut | dict.fromkeys(checkpoints)
    yield "put back the earlier", {path: filled.earlier_files.get(path)}


def _damage_directory(path: str, filled: FilledCluster) -> Damages:
    inside = [other for other in filled.files | filled.earlier_files if other.startswith(path)]
    yield "delete", dict.fromkeys(inside)
    yield "empty", dict.fromkeys(other for other in inside if other != path)
    yield "put back the earlier", {other: filled.earlier_files.get(other) for other in inside}
    yield "rm *index in", dict.fromkeys(other for other in inside if other.endswith("index"))


def _with_changes(files: Files, changes: dict[str, bytes | None]) -> Files:
    return {path: content for path, content in (files | changes).items() if content is not None}
