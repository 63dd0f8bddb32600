"""Lets an operation run other operations concurrently, and limits how many run at a time."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from kcluster.client_core.admin import Future, Operation, StartOperation


def run_concurrently[T](operations: Iterable[Operation[T]]) -> Operation[list[T]]:
    """Run operations concurrently, and return their results in order.

    When an operation raises an error, this function raises the same error, and the later operations
    keep running."""
    started = []
    results = []
    for operation in operations:
        started.append((yield StartOperation(operation)))
    for running in started:
        results.append((yield running))
    return results


class Semaphore:
    """Runs at most `count` operations at a time.

    Further operations wait in the order of their arrival, and must have no deadline."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: deque[Future[None]] = deque()

    def run[T](self, operation: Operation[T]) -> Operation[T]:
        if self._free:
            self._free -= 1
        else:
            turn: Future[None] = Future()
            self._waiting.append(turn)
            yield turn
        try:
            return (yield from operation)
        finally:
            if self._waiting:
                self._waiting.popleft().end()
            else:
                self._free += 1
