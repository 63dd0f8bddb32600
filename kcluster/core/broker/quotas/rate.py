"""Measures an amount per second over the last few seconds, and computes throttle times from it.

    samples   |----|----|----| ... |--|     each `sample_ms` long, at most `samples_max` + 1 of them
              oldest              current

The rate is the sum of all samples, divided by the time since the oldest one began. Missing samples,
before the first value, count as empty. So a new client may use `samples_max - 1` samples' worth of
its quota at once.

The computation is the same as in Kafka's `Rate`, `SampledStat` and `QuotaUtils`.
"""

from __future__ import annotations

import math
from typing import Final

import msgspec

LONGEST_MS: Final = 2**31 - 1
"""The longest throttle time that the protocol can represent."""


class _Sample:
    __slots__ = ("began_ms", "ended_ms", "value")

    def __init__(self, now_ms: int) -> None:
        self.restart(now_ms)

    def restart(self, now_ms: int) -> None:
        self.began_ms = now_ms
        self.ended_ms = now_ms
        """When a value was last added."""
        self.value = 0.0


class Rate(msgspec.Struct, eq=False):
    """The rate of one client, or of all clients that share a quota. `limit` is per second."""

    limit: float
    _samples_max: int
    sample_ms: int
    _samples: list[_Sample] = []
    _current: int = -1

    @property
    def max_burst(self) -> float:
        """The highest amount that can be added at once without exceeding the limit, when nothing
        was added before."""
        return self.limit * (self._samples_max - 1) * self.sample_ms / 1000

    def record_and_throttle_ms(self, value: float, now_ms: int) -> int:
        """Add `value`. Returns the throttle time in ms: how long nothing more may be added until
        the rate is within the limit again."""
        self.add(value, now_ms)
        span_ms, total = self._measure_window(now_ms)
        rate = total * 1000 / span_ms
        if rate <= self.limit:
            return 0
        wait_ms = (rate - self.limit) / self.limit * span_ms
        return math.floor(min(wait_ms + 0.5, LONGEST_MS))  # A tiny limit makes the wait infinite.

    def is_only_value_in_window(self, value: float) -> bool:
        """Whether the `value` that was just recorded is the only one in all samples."""
        return sum(sample.value for sample in self._samples) <= value

    def add(self, value: float, now_ms: int) -> None:
        """Add `value` without checking the limit. A negative value takes back an earlier one."""
        samples = self._samples
        if not samples or now_ms - samples[self._current].began_ms >= self.sample_ms:
            self._start_next_sample(now_ms)
        sample = samples[self._current]
        sample.value += value
        sample.ended_ms = now_ms

    def _start_next_sample(self, now_ms: int) -> None:
        samples = self._samples
        # There is one more sample than the window has, because the oldest one may lie partly
        # within it.
        self._current = (self._current + 1) % (self._samples_max + 1)
        if self._current == len(samples):
            samples.append(_Sample(now_ms))
        else:
            samples[self._current].restart(now_ms)

    def _measure_window(self, now_ms: int) -> tuple[int, float]:
        """Return the (duration in ms, sum) of the samples that are not expired."""
        expired_ms = now_ms - self._samples_max * self.sample_ms
        oldest_ms = now_ms
        total = 0.0
        for sample in self._samples:
            if sample.ended_ms <= expired_ms:
                sample.restart(now_ms)
                continue
            total += sample.value
            oldest_ms = min(oldest_ms, sample.began_ms)
        span_ms = now_ms - oldest_ms
        missing = self._samples_max - 1 - span_ms // self.sample_ms
        if missing > 0:
            span_ms += missing * self.sample_ms
        return max(span_ms, 1), total
