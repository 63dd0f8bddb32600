"""A cache of limited size, for parsed schemas and for the output of protoc."""

from __future__ import annotations

import threading
from collections import OrderedDict


class LruCache[V]:
    """The cache keeps the values that were used last, while the sum of their sizes is at most
    `size_max`. The newest value stays even if it is larger. Threads can share the cache."""

    def __init__(self, size_max: int) -> None:
        self.entries: OrderedDict[object, tuple[V, int]] = OrderedDict()
        """Each value with its size, by key. The least recently used one comes first."""
        self._free = size_max
        self._lock = threading.Lock()

    def get(self, key: object) -> V | None:
        with self._lock:
            if key not in self.entries:
                return None
            self.entries.move_to_end(key)
            return self.entries[key][0]

    def put(self, key: object, value: V, size: int = 1) -> None:
        with self._lock:
            if key in self.entries:
                self._free += self.entries.pop(key)[1]
            while self.entries and self._free < size:
                _, (_, freed) = self.entries.popitem(last=False)
                self._free += freed
            self.entries[key] = value, size
            self._free -= size
