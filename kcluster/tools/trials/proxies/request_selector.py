"""Picks one request of a record out of all that pass a relay, and then its repetitions."""

from __future__ import annotations

import zlib

from kcluster.tools.trials.program_checks.fault_points import FaultPoint
from kcluster.tools.trials.request_shapes import RequestShape


class RequestSelector:
    def __init__(self, point: FaultPoint, *, is_repeated: bool) -> None:
        """With `is_repeated`, the program's further attempts at the request are selected too."""
        self._point = point
        self._is_repeated = is_repeated
        self._seen_count = 0
        self._passed: set[int] = set()
        """The checksums of the earlier requests of this shape, which a retry may send again."""

    def selects(self, shape: RequestShape, content: bytes) -> bool:
        """Count a request, and return whether it has to fail. `content` is its first chunk, or the
        text or the parameters of a statement."""
        if shape.digest != self._point.digest:
            return False
        self._seen_count += 1
        checksum = zlib.crc32(content)
        if self._seen_count < self._point.occurrence:
            self._passed.add(checksum)
            return False
        if self._seen_count == self._point.occurrence:
            self._passed.discard(checksum)
            return True
        return self._is_repeated and checksum not in self._passed
