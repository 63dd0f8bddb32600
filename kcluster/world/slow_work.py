"""Does work of a state machine that would hold up its loop, in a thread."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kcluster.core.turn import Event
from kcluster.world.epoll_loop import Loop


class SlowWorkThread:
    """Runs slow work of a state machine outside its event loop. It has one thread, so that such
    work takes at most one processor."""

    def __init__(self, loop: Loop, post: Callable[[Event], None]) -> None:
        """Create the worker thread. `post` passes an event to the state machine when its work is
        done."""
        self._loop = loop
        self._post = post
        self._thread = ThreadPoolExecutor(1, "slow-work")

    def submit(self, event: Any) -> None:
        """Call `event.run()` in the thread, and then post the event to the state machine. `run`
        must not touch the state machine."""
        self._thread.submit(self._run_and_post, event)

    def _run_and_post(self, event: Any) -> None:
        event.run()
        with contextlib.suppress(RuntimeError):  # the loop has been closed
            self._loop.call_soon_threadsafe(self._post, event)
