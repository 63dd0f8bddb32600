"""Formats numbers, sizes, rates and times for the TUI, in as few characters as possible."""

from __future__ import annotations

import time

from kcluster.basics.clock import format_time_of_day
from kcluster.basics.quantities import format_size
from kcluster.basics.wording import duration_text

NONE = "-"

size = format_size
clock = format_time_of_day


def short_count(number: int | None) -> str:
    """Format a number briefly, such as "212", "9.1k" or "4.2M"."""
    if number is None:
        return NONE
    if number < 1000:
        return str(number)
    scaled = float(number)
    for unit in ("k", "M", "G", "T"):
        scaled /= 1000
        if scaled < 999.5:
            return f"{scaled:.1f}{unit}" if scaled < 9.95 else f"{scaled:.0f}{unit}"
    return f"{scaled:.0f}T"


def records_rate(per_s: float | None) -> str:
    """Format a rate in records per second, such as "0", "<1", "212" or "9.1k"."""
    if per_s is None:
        return NONE
    if per_s >= 1 or per_s == 0:
        return short_count(int(per_s + 0.5))
    return "<1"


def byte_rate(bytes_per_s: float | None) -> str:
    """Format a rate in the units of `size`, such as "0B/s" or "1.4M/s"."""
    return NONE if bytes_per_s is None else f"{size(bytes_per_s)}/s"


def format_uptime(ms: int) -> str:
    seconds = max(0, ms) // 1000
    days, seconds = divmod(seconds, 86_400)
    clock = f"{seconds // 3600:02d}:{seconds // 60 % 60:02d}:{seconds % 60:02d}"
    return f"{days}d {clock}" if days else clock


def format_day(at_ms: int) -> str:
    return time.strftime("%Y-%m-%d", time.localtime(at_ms / 1000))


def format_date(at_ms: int) -> str:
    """Format a timestamp as "12-31 23:59", or as "2024-12-31" if it is in another year."""
    then = time.localtime(at_ms / 1000)
    now = time.localtime()
    return time.strftime("%m-%d %H:%M" if then.tm_year == now.tm_year else "%Y-%m-%d", then)


def format_latency(ms: float | None) -> str:
    """Format a latency, such as "3.1 ms", "214 ms" or "1.2 s"."""
    if ms is None:
        return NONE
    return duration_text(ms, is_precise=ms < 9.95)
