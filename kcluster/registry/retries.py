"""Decides whether a request to a registry is repeated, and after which pause.

The statuses, the count and the backoff are the defaults of Confluent's client for Java
(`RestService.isRestClientExceptionRetriable`, `RetryExecutor`, `SchemaRegistryClientConfig`). That
client ignores `Retry-After` (RFC 9110, 10.2.3).
"""

from __future__ import annotations

import contextlib
import email.utils
import re
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from random import Random
from typing import Final

from kcluster.basics import clock

TEMPORARY_STATUSES: Final = frozenset({408, 429, 500, 502, 503, 504})

RETRIES_MAX: Final = 3
BACKOFF_S: Final = 1.0
"""The pause before the first retry is a random part of this time, which doubles for each retry."""

RETRY_WINDOW_S: Final = 90.0
"""No retry begins later than this after the first attempt."""

_STEP_S: Final = 0.1

_is_ended: ContextVar[Callable[[], bool]] = ContextVar("is_ended", default=lambda: False)


def retry_pause_s(
    retries: int, retry_after_s: float, left_s: float, random: Random
) -> float | None:
    """Return how long to pause before the next retry, after `retries` earlier ones. Return None to
    give up: after RETRIES_MAX retries, or if the pause would be longer than `left_s`."""
    pause = max(retry_after_s, random.uniform(0, BACKOFF_S * 2**retries))
    if retries < RETRIES_MAX and pause <= left_s:
        return pause
    return None


def retry_after_s(header: str | None, date: str | None, now_s: float) -> float:
    """The time that `Retry-After` asks for, or 0.

    A date in `Retry-After` is compared with the header `Date` if the response has that header,
    because the clock of the server may differ from the wall time `now_s`."""
    if header and re.fullmatch(r"[0-9]{1,20}(\.[0-9]+)?", header.strip()):
        return float(header)
    until = _parse_http_date(header)
    return 0.0 if until is None else max(0.0, until - (_parse_http_date(date) or now_s))


def _parse_http_date(date: str | None) -> float | None:
    try:
        parts = email.utils.parsedate_tz(date)
        return email.utils.mktime_tz(parts) if parts else None
    except ValueError, OverflowError:
        return None


@contextlib.contextmanager
def stop_retries_when(is_ended: Callable[[], bool]) -> Iterator[None]:
    """Within the block, this thread repeats no request once `is_ended` returns true."""
    token = _is_ended.set(is_ended)
    try:
        yield
    finally:
        _is_ended.reset(token)


def wait_before_retry(seconds: float) -> bool:
    """Sleep before a retry. Return False, and early, if `stop_retries_when` ends the retries."""
    return not clock.wait_until(_is_ended.get(), seconds, _STEP_S)
