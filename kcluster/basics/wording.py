"""Puts counts, lists, durations and names into English for the messages that users read."""

from __future__ import annotations

from collections.abc import Iterable

_UNITS_MS = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000))


def pluralize(count: int, noun: str) -> str:
    """Format a count with its noun: "1 partition", "2,000 partitions", "3 batches"."""
    if count == 1:
        return f"{count} {noun}"
    ending = "es" if noun.endswith(("ch", "ss")) else "s"
    return f"{count:,} {noun}{ending}"


def join_with_and(names: Iterable[object]) -> str:
    """List one or more names for users: "1, 2 and 3"."""
    *first, last = map(str, names)
    return f"{', '.join(first)} and {last}" if first else last


def broker_names(ids: Iterable[int]) -> str:
    """Name brokers for users: "broker 1", "brokers 1 and 2", or "none"."""
    ordered = sorted(ids)
    if not ordered:
        return "none"
    return f"{'broker' if len(ordered) == 1 else 'brokers'} {join_with_and(ordered)}"


def join_truncated(names: Iterable[str], most: int) -> str:
    """List at most `most` names for users, and count the others: "a, b and 3 more"."""
    all_names = list(names)
    more = f" and {len(all_names) - most:,} more" if len(all_names) > most else ""
    return ", ".join(all_names[:most]) + more


def consecutive_ranges(numbers: Iterable[int]) -> list[tuple[int, int]]:
    """Divide ascending numbers into ranges without gaps, each as (first, last)."""
    ranges: list[tuple[int, int]] = []
    for number in numbers:
        if ranges and ranges[-1][1] == number - 1:
            ranges[-1] = ranges[-1][0], number
        else:
            ranges.append((number, number))
    return ranges


def similar_spellings(name: str, names: Iterable[str], similarity_min: float = 0.6) -> list[str]:
    """Return up to three of `names` of which `name` may be a misspelling, the most similar first.

    `similarity_min` is a ratio of `difflib`. A caller that puts the result into a command for the
    user to run asks for a higher one, because a wrong guess could delete data."""
    import difflib  # noqa: PLC0415 - only errors need it

    return difflib.get_close_matches(name, list(names), 3, similarity_min)


def similar_names(name: str, names: Iterable[str]) -> list[str]:
    """Return up to three of `names` that are spelled like `name` or contain it, ignoring case."""
    by_lowercase = {other.lower(): other for other in names}
    close = similar_spellings(name.lower(), by_lowercase)
    close += [
        other for other in sorted(by_lowercase) if name.lower() in other and other not in close
    ]
    return [by_lowercase[other] for other in close[:3]]


def deleted_unread_text(count: int) -> str:
    """Return the message that retention or `topic trim` deleted `count` records before they were
    read."""
    were, they = ("was", "it") if count == 1 else ("were", "they")
    return f"{pluralize(count, 'record')} {were} deleted before {they} {were} read"


def state_phrase(state: str) -> str:
    """Put the state of a process into the words that follow its name: "is paused", "was killed"."""
    return {"killed": "was killed", "failed": "has failed"}.get(state, f"is {state}")


def format_duration(ms: int) -> str:
    """Format a duration as commands accept it: 7d, 1d12h, 1m30s, 0s."""
    parts = []
    for unit, size in (*_UNITS_MS, ("ms", 1)):
        count, ms = divmod(ms, size)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts) or "0s"


def duration_text(ms: float, *, decimals: int = 1, is_precise: bool = False) -> str:
    """Format a measured duration: 12 ms, 3.4 s, 2 min 10 s, 3 h 5 min, 4 d 2 h.

    `decimals` is for the seconds of less than a minute. With `is_precise`, less than a minute is
    given in milliseconds instead, so that similar times can be compared: 0.4 ms, 3,412 ms."""
    if is_precise and ms < 60_000:
        return f"{ms:.1f} ms" if ms < 10 else f"{ms:,.0f} ms"
    if ms < 999.5:
        return f"{ms:.0f} ms"
    if round(ms / 1000, decimals) < 60:
        return f"{ms / 1000:.{decimals}f} s"
    minutes, seconds = divmod(round(ms / 1000), 60)
    days, hours = divmod(minutes // 60, 24)
    parts = [(days, "d"), (hours, "h"), (minutes % 60, "min"), (seconds, "s")]
    first = next(index for index, (count, _) in enumerate(parts) if count)
    return " ".join(f"{count} {unit}" for count, unit in parts[first : first + 2] if count)


def short_duration(ms: int, *, is_exact: bool = False) -> str:
    """Format a duration for a narrow column, in its largest unit and rounded down: 8s, 3m, 4d.

    With `is_exact`, use the largest unit that gives a whole number, as in 36h."""
    for unit, size in _UNITS_MS:
        if ms >= size and not (is_exact and ms % size):
            return f"{ms // size}{unit}"
    return f"{ms}ms" if is_exact else "0s"


def printable(text: str) -> str:
    """Escape control characters, so that the text fits on one line.

    Clients can give users, groups and other things any name, and a terminal would follow its escape
    sequences."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else character.encode("unicode_escape").decode()
        for character in text
    )
