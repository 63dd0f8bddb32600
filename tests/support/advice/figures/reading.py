"""Finds the figures in the text of `status` and of the TUI, and compares them with measurements."""

from __future__ import annotations

import contextlib
import functools
import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from tests.support.advice.cases import BROKERS
from tests.support.advice.figures.facts import INTERNAL, Facts
from tests.support.advice.figures.phrases import PARTS_WITHOUT_WITNESS, PHRASES, WITHOUT_WITNESS
from tests.support.advice.figures.table import FIGURES, FLOWS, SAWTOOTH
from tests.support.advice.figures.tolerances import NOT_KNOWN
from tests.support.advice.figures.witness import Measurement
from tests.support.advice.figures.workload import GROUPS

SUBJECTS = {
    "broker": r"\d|coordinator",
    "topic": f"one|three|paid|{INTERNAL}",
    "partition": r"\w+-\d",
    "group": "|".join(GROUPS),
}
BLANKS_AND_DRAWINGS = re.compile(r"[\s·‖\u2190-\u27bf]+")
"""The range has the arrows, frames, bars and other symbols."""
MAIN_FIGURES = {
    "status": [("status of processes", "pid"), ("status of partitions", "log_end")],
    "overview": [("card", "size"), ("partitions", "replica_lag"), ("group lag", "lag")],
    "groups": [("consumer groups", "lag")],
    "group": [("group", "committed")],
}
"""A page without these figures has not been read, and must not pass for that reason."""
UNLISTED = "a text that phrases.py does not list"


class Screen(NamedTuple):
    page: str
    """One of "status", "overview", "groups", and "group" for the details below the groups."""
    text: str


class Piece(NamedTuple):
    """A line, or a cell of it, with the subject that its place gives it."""

    part: str
    subject: dict[str, str]
    text: str


class Claim(NamedTuple):
    part: str
    subject: dict[str, str]
    figure: str
    text: str


# --- comparing ----------------------------------------------------------------------------


def find_disagreements(
    screens: Sequence[Screen], measurements: Sequence[Measurement], *, is_resting: bool
) -> dict[str, str]:
    """Return what is wrong with each figure, by a name that stays the same in the next reading."""
    found = {}
    with_last_reports = [*measurements, *map(_with_last_reports, measurements)]
    for screen in screens:
        claims = list(read_claims(screen))
        evidence = with_last_reports if screen.page == "overview" else measurements
        for claim in claims:
            if why := _contradict(claim, evidence, is_resting=is_resting):
                found[", ".join([claim.part, *claim.subject.values(), claim.figure])] = why
        for part, figure in _required_figures(screen.page, Facts(measurements[-1])):
            if not any(claim.part == part and claim.figure == figure for claim in claims):
                found[f"{part}, {figure}"] = "it is not shown"
    return found


def _with_last_reports(now: Measurement) -> Measurement:
    """Give each broker that is down its logs of shortly before, which the TUI has seen last."""
    running = [id for id, process in now.processes.items() if not process.is_paused]
    logs = {id: own for id, own in now.actions.logs_before.items() if id not in running}
    return replace(now, logs=now.logs | logs, earlier=None) if logs else now


def _required_figures(page: str, facts: Facts) -> Iterator[tuple[str, str]]:
    """Yield the figures whose absence would mislead, each after its part."""
    yield from MAIN_FIGURES[page]
    if page == "group":
        return
    top = "status" if page == "status" else "header"
    yield top, "health"
    if facts.now.actions.lossy:
        yield top, "lossy"
    if facts.has_fault():
        yield top, "fault"
        if page == "overview":
            yield "card", "fault"


def _contradict(claim: Claim, measurements: Sequence[Measurement], *, is_resting: bool) -> str:
    """Return why a claim is wrong, or "" if it is not."""
    if is_resting and claim.figure in (*FLOWS, UNLISTED):
        return ""
    if claim.figure == UNLISTED:
        return claim.text
    figure = FIGURES[claim.figure]
    values = []
    for measurement in measurements:
        with contextlib.suppress(LookupError):
            values.append(figure.measure(Facts(measurement, **claim.subject)))
    if claim.text in NOT_KNOWN:
        agrees = len(values) < len(measurements) or bool(measurements[-1].actions.commands)
    else:
        tolerance = figure.tolerance if is_resting else SAWTOOTH.get(claim.figure, figure.tolerance)
        agrees = bool(values) and tolerance.allows(claim.text, values)
    measured = values or "incomplete or not known"
    return "" if agrees else f'it shows "{claim.text}", but is {measured} by {figure.witness}'


# --- phrases ------------------------------------------------------------------------------


def read_claims(screen: Screen) -> Iterator[Claim]:
    split = _split_status if screen.page == "status" else _split_page
    for piece in split(screen.text):
        if piece.part not in PARTS_WITHOUT_WITNESS:
            yield from _read_piece(piece)


def _read_piece(piece: Piece) -> Iterator[Claim]:
    whole = BLANKS_AND_DRAWINGS.sub(" ", piece.text).strip()
    rest = whole
    for phrase in itertools.chain(PHRASES.get(piece.part, ()), *WITHOUT_WITNESS.values()):
        pattern, names = _compile(phrase)
        for match in pattern.finditer(rest):
            texts = [(name, text) for name, text in zip(names, match.groups(), strict=True) if text]
            subject = piece.subject | {name: text for name, text in texts if name in SUBJECTS}
            for name, text in texts:
                if name not in SUBJECTS:
                    yield Claim(piece.part, subject, name, text)
        rest = pattern.sub("~", rest)
    if re.search(r"\w", rest):
        yield Claim(piece.part, piece.subject, UNLISTED, f'"{rest}" in "{whole}"')


@functools.cache
def _compile(phrase: str) -> tuple[re.Pattern[str], list[str]]:
    """Return the pattern of a phrase, and the name of each of its groups."""
    names = re.findall(r"{(\w+)}", phrase)
    not_known = "|".join(map(re.escape, NOT_KNOWN))
    groups = {
        name: f"({SUBJECTS.get(name) or f'{not_known}|{FIGURES[name].pattern}'})" for name in names
    }
    return re.compile(rf"(?<!\w){phrase.format(**groups)}(?!\w)"), names


# --- the layout ---------------------------------------------------------------------------


def _split_status(text: str) -> Iterator[Piece]:
    head, *processes, partitions = (block.splitlines() for block in text.split("\n\n"))
    for line in head:
        yield Piece("status", {}, line)
    for line in itertools.chain(*processes):
        yield Piece("status of processes", {"broker": line.split()[0]}, line)
    starts = [0, *(partitions[0].index(f"BROKER {id}") for id in BROKERS), None]
    for line in partitions[:-1]:  # The last line is the legend.
        cells = [line[start:end] for start, end in itertools.pairwise(starts)]
        yield from _split_replicas("status of partitions", cells)


def _split_replicas(part: str, cells: Sequence[str]) -> Iterator[Piece]:
    subject = _find_subject("partition", cells[0])
    yield Piece(part, subject, cells[0])
    for id, cell in enumerate(cells[1:], start=1):
        yield Piece(part, subject | {"broker": str(id)}, cell)


def _find_subject(kind: str, text: str) -> dict[str, str]:
    match = re.match(rf"\W*(?:group )?({SUBJECTS[kind]}) ", text)
    return {kind: match[1]} if match else {}


def _split_page(text: str) -> Iterator[Piece]:
    title = ""
    for line in text.splitlines()[:-1]:  # The last line has the keys.
        if line.startswith("╭"):
            title = line
        if not line.startswith(("╭", "│", "╰")):
            yield Piece(_name_line(line), {}, line)
        elif (part := _name_box(title)) == "card":
            for id, cell in enumerate(re.split("╮╭|││|╯╰", line), start=1):
                yield Piece(part, {"broker": str(id)}, cell)
        elif line.startswith("╰"):
            yield Piece("legend", {}, line)
        elif part == "partitions":
            yield from _split_replicas(part, line.strip("│").split("│"))
        else:
            yield Piece(part, _find_subject("group", title if part == "group" else line), line)


def _name_line(line: str) -> str:
    if line.rstrip().endswith("F faults"):
        return "outage"
    return "processes" if re.match(r"[ ▸]1 \W ", line) else "header"


def _name_box(title: str) -> str:
    if "╮╭" in title:
        return "card"
    names = (*PHRASES, *PARTS_WITHOUT_WITNESS)
    return next((name for name in names if title.startswith(f"╭─ {name} ")), "a new box")
