"""Measures how long requests take, for each API: from a frame's last byte to its response, with the
time that a request waits for records or replicas."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from kcluster.wire.apis import APIS
from kcluster.wire.bus.monitoring import REQUEST_BOUNDS_MS, RequestTimes

_BOUNDS_NS: Final = [int(bound * 1_000_000) for bound in REQUEST_BOUNDS_MS]


class RequestMeter:
    """A histogram of request times for each API key."""

    def __init__(self) -> None:
        self._by_api: dict[int, list[int]] = {}
        """The total time in ns, then the number of requests within each bound and above the
        last."""

    def record_request_time(self, api: int, took_ns: int) -> None:
        counts = self._by_api.get(api)
        if counts is None:
            if api not in APIS:
                return  # a token of a client that authenticates, which has no header
            counts = self._by_api[api] = [0] * (len(_BOUNDS_NS) + 2)
        counts[0] += took_ns
        counts[bisect_left(_BOUNDS_NS, took_ns) + 1] += 1

    def latency_histograms(self) -> list[RequestTimes]:
        """The histograms of all APIs that were called, in the order of their keys."""
        return [
            RequestTimes(api, sum(buckets), total_ns // 1000, buckets)
            for api, (total_ns, *buckets) in sorted(self._by_api.items())
        ]
