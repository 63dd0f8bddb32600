"""Formats the times of events for users."""

from __future__ import annotations

import time


def format_local_time(at_ms: int) -> str:
    """Local time of day with ms, and the date unless it is today."""
    moment = time.localtime(at_ms / 1000)
    text = time.strftime("%H:%M:%S" if moment[:3] == today() else "%Y-%m-%d %H:%M:%S", moment)
    return f"{text}.{at_ms % 1000:03d}"


def today() -> tuple[int, int, int]:
    return time.localtime()[:3]
