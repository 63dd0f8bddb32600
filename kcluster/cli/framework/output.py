"""Printing for all commands: data goes to standard output, everything else to standard error.

Clients and other Kafka clusters choose many of the names and texts that commands print. So each
function here that prints a line shows control characters and line breaks in it as escapes. Only
`print_document` and `write_bytes` print several lines, and leave them unchanged for a pipe or a
file.

When the output is not a terminal, it has no colours and no line is cut off. Rich is imported only
for what needs it, because its import takes longer than most commands do.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from kcluster.basics.command_hints import runnable, with_runnable_commands, without_password
from kcluster.basics.quantities import format_size
from kcluster.basics.wording import printable
from kcluster.errors import ApiError, KclusterError, UsageError

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text

    from kcluster.cli.framework.table import TextTable

size = format_size

WIDE = 10_000
"""The line width for output that is not a terminal. It is so large that no line is cut off."""

_is_quiet = False


_first_error: KclusterError | None = None


def be_quiet_if(is_wanted: bool) -> None:
    """If `is_wanted`, print no progress and no hints from now on; errors are still printed."""
    global _is_quiet  # noqa: PLW0603 - one switch for the whole program
    _is_quiet = _is_quiet or is_wanted


def reset_quiet() -> None:
    """Print progress and hints again, for the next command of this process."""
    global _is_quiet  # noqa: PLW0603 - as above
    _is_quiet = False


def is_quiet() -> bool:
    return _is_quiet


def print_line(text: str) -> None:
    """Print a line of the command's result at once."""
    print_buffered_line(text)
    sys.stdout.flush()


def print_buffered_line(text: str) -> None:
    """Print one of many lines of the command's result. It is buffered, not written at once."""
    sys.stdout.write(printable(text) + "\n")


def print_document(text: str) -> None:
    """Print a result that has several lines, or that programs read, such as JSON or a script.

    A terminal gets control characters other than line breaks and tabs as escapes of JSON, so that
    a value in JSON stays the same."""
    if sys.stdout.isatty() and not text.replace("\n", "").isprintable():
        from json import dumps

        characters = []
        for character in text:
            is_safe = character.isprintable() or character in "\n\t"
            characters.append(character if is_safe else dumps(character)[1:-1])
        text = "".join(characters)
    if not (text.isascii() or sys.stdout.isatty()) and hasattr(sys.stdout, "buffer"):
        sys.stdout.flush()
        write_bytes(text.encode(errors="surrogateescape") + b"\n")  # Programs expect UTF-8.
        return
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def write_bytes(content: bytes) -> None:
    """Write bytes of the command's result unchanged."""
    # With PYTHONUNBUFFERED, a write that a signal interrupts takes only a part.
    while content:
        content = content[sys.stdout.buffer.write(content) :]
    sys.stdout.buffer.flush()


def print_json(value: object) -> None:
    """Print a struct or plain values as JSON: indented on a terminal, otherwise in one line."""
    import msgspec

    encoded = msgspec.json.encode(value)
    print_document((msgspec.json.format(encoded) if sys.stdout.isatty() else encoded).decode())


def note(text: str) -> None:
    """Print progress or advice. The caller passes each command in it to `runnable`."""
    _write_note(printable(text))


def warning(text: str) -> None:
    """Print a line on standard error, also with --quiet."""
    sys.stderr.write(f"warning: {printable(text)}\n")
    sys.stderr.flush()


def _write_note(text: str) -> None:
    if not _is_quiet:
        sys.stderr.write(text + "\n")
        sys.stderr.flush()


def show_progress(text: str) -> None:
    """Print progress in place of the terminal's current line, or as a note without a terminal."""
    if not sys.stderr.isatty():
        note(text)
    elif not _is_quiet:
        import shutil

        # The text is cut, because a line that wraps could not be replaced later.
        width = shutil.get_terminal_size().columns - 1
        sys.stderr.write(f"\r\x1b[K{printable(text)[:width]}")
        sys.stderr.flush()


def erase_progress() -> None:
    """Remove any progress line from the terminal, so that other text can follow."""
    if sys.stderr.isatty():
        show_progress("")


def success(text: str) -> None:
    """Print a line with a check mark on standard error, to say that a step is complete."""
    _write_note(f"{_verdict_mark('ok', sys.stderr)} {printable(text)}")


def print_marked_line(verdict: str, text: str) -> None:
    """Print a line of the result that begins with the mark of `verdict`: ok, warning or wrong."""
    sys.stdout.write(f"{_verdict_mark(verdict, sys.stdout)} ")
    print_line(text)


def print_check(verdict: str, subject: str, text: str, hint: str = "") -> None:
    """Print the result of one check.

    `verdict` is ok, warning or wrong. `hint` says what to do about it, in a second line.
    """
    print_marked_line(verdict, f"{printable(subject):<13} {text}")
    if hint:
        print_line(f"  {'':<13} try: {runnable(hint)}")


_MARKS = {"ok": ("✓", 32), "warning": ("!", 33), "wrong": ("✗", 31)}


def _verdict_mark(verdict: str, stream: Any) -> str:
    mark, colour = _MARKS[verdict]
    return f"\x1b[{colour}m{mark}\x1b[0m" if _has_colour(stream) else mark


def first_printed_error() -> KclusterError | None:
    """Return the first error that this process has printed."""
    return _first_error


def print_error(problem: KclusterError, examples: Sequence[str] = ()) -> None:
    """Print an error in up to three lines: what happened, why, and what to try. A reason that has
    several lines is indented, so that none of them can pass for the hint. So are the `examples`,
    which are command lines that come before the hint."""
    global _first_error  # noqa: PLW0603 - there is one command line in a process
    _first_error = _first_error or problem
    if isinstance(problem, UsageError):
        why = problem.why.split("\n")
        why = [f"  {part}" for part in why] if why[1:] else why
        lines = [f"error: {problem.what}", *why]
        if examples:
            lines += [
                "examples:",
                *(f"  {with_runnable_commands(example)}" for example in examples),
            ]
        lines.append(problem.hint and f"try: {runnable(problem.hint)}")
    elif isinstance(problem, ApiError):
        lines = [f"error: {problem.message or problem.code.name}", problem.code.name]
    else:
        lines = [f"error: {problem}"]
    for text in filter(None, lines):
        sys.stderr.write(printable(without_password(text)) + "\n")
    sys.stderr.flush()


def table(
    columns: Sequence[str],
    rows: Sequence[Sequence[Any]],
    *,
    numbers: Sequence[str] = (),
    is_whole: bool = False,
) -> None:
    """Print rows under headings. None is shown as "-".

    Columns in `numbers` are aligned to the right. With `is_whole`, no cell is cut off on a narrow
    terminal.
    """
    layout = make_table(columns, rows, numbers=numbers)
    is_terminal = sys.stdout.isatty()
    if _has_colour(sys.stdout) or not is_terminal:
        import shutil

        width = WIDE if is_whole or not is_terminal else shutil.get_terminal_size().columns
        text = layout.render(width, has_styles=is_terminal)
        if text is not None:
            sys.stdout.write(text)
            sys.stdout.flush()
            return
    drawn_on = make_console()
    if is_whole:
        drawn_on.width = WIDE
        drawn_on.soft_wrap = True
    drawn_on.print(layout)


def make_table(
    columns: Sequence[str], rows: Sequence[Sequence[Any]], *, numbers: Sequence[str] = ()
) -> TextTable:
    from kcluster.cli.framework.table import TextTable

    cells = [[(_format_cell(cell), _STYLES.get(str(cell), "")) for cell in row] for row in rows]
    return TextTable(columns, cells, numbers)


def styled_line(text: str, style: str = "") -> Text:
    """Return a line in this Rich style, with its control characters escaped."""
    from rich.text import Text

    return Text(printable(text), style=style)


def make_console(*, is_error: bool = False) -> Console:
    from rich.console import Console

    stream = sys.stderr if is_error else sys.stdout
    is_terminal = stream.isatty()
    return Console(
        file=stream,
        width=None if is_terminal else WIDE,
        no_color=not _has_colour(stream),
        highlight=False,
        soft_wrap=not is_terminal,
    )


def format_time(wall_ms: int | None) -> str | None:
    """Return a wall time in the local time zone, such as 2026-01-31 12:00:00.123."""
    import time

    if wall_ms is None:
        return None
    try:
        clock = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(wall_ms // 1000))
    except OverflowError, ValueError, OSError:  # the time comes from damaged bytes
        return str(wall_ms)
    return f"{clock}.{wall_ms % 1000:03d}"


def ask_yes_no(question: str) -> bool:
    """Ask a question on the terminal. Returns True for yes, and False without a terminal."""
    if not sys.stdin.isatty():
        return False
    sys.stderr.write(f"{printable(question)} [y/N] ")
    sys.stderr.flush()
    return sys.stdin.readline().strip().lower() in ("y", "yes")


_STYLES = {
    "running": "green", "up": "green", "ok": "green", "in-sync": "green", "leader": "bold green",
    "paused": "yellow", "starting": "yellow", "degraded": "yellow", "behind": "yellow",
    "fenced": "yellow", "killed": "red", "failed": "red", "unavailable": "red", "offline": "red",
    "down": "red", "damaged": "red", "stopped": "dim", "gone": "red", "no response": "red",
}  # fmt: skip


def _format_cell(value: Any) -> str:
    if value is None:
        return "-"
    if isinstance(value, list | tuple):
        return printable(",".join(str(item) for item in value)) or "-"
    return printable(str(value))


def _has_colour(stream: Any) -> bool:
    is_plain = os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb"
    return stream.isatty() and not is_plain
