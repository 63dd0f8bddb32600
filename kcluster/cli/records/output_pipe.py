"""This module tells `kcluster consume` and `kafka-console-consumer` that their pipe has closed."""

from __future__ import annotations

import os
import select
import stat

from kcluster.basics import clock
from kcluster.client.consumer import Consumer

MEMBER_POLL_MS = 100
"""How long a poll may take in a group, where a member notices Ctrl-C only between two polls."""

FIRST_READ_MS = 200
"""How long the reader of a pipe has to close it after the first records, as `head` does, before
these count as processed. A group that has offsets would otherwise commit them at once."""


class OutputPipe:
    """Keeps a member of a group from committing once the reader of standard output has gone.

    A pipe takes hundreds of records at once, so a successful write does not show that they were
    read. Nothing changes for a terminal or a file.
    """

    def __init__(self) -> None:
        self.is_closed = False
        self._is_pipe = stat.S_IFMT(os.fstat(1).st_mode) in (stat.S_IFIFO, stat.S_IFSOCK)
        self._has_written = False

    def has_lost_reader(self, *, after_write: bool) -> bool:
        """Find out whether the pipe is closed, and keep the result in `is_closed`."""
        if self._is_pipe:
            is_first_write = after_write and not self._has_written
            self._has_written |= after_write
            if is_first_write:
                clock.wait_until(_is_output_closed, FIRST_READ_MS / 1000)
            self.is_closed = _is_output_closed()
        return self.is_closed

    def check(self, consumer: Consumer, *, after_write: bool = False) -> None:
        """If the pipe is closed, take back the offsets that are not committed yet.

        Call this before each poll, and after each write, also a failed one. Do not call it after
        Ctrl-C, which also ends a reader that has read everything."""
        group = consumer._core.group
        if group is not None and self.has_lost_reader(after_write=after_write):
            with consumer._lock_core():
                kept = {
                    tp: group.offsets.committed.get(tp, group.consumer.first_read_offset(tp))
                    for tp in group.offsets.uncommitted
                }
                group.commit(kept, consumer._now_ms())


def _is_output_closed() -> bool:
    """Whether nobody can read from the pipe or socket of standard output any more."""
    poller = select.poll()
    # macOS watches a descriptor only for reading or writing, and so not at all for a mask of
    # POLLERR alone (xnu: `poll_nocancel` in sys_generic.c). It reports POLLHUP, and Linux POLLERR.
    poller.register(1, select.POLLOUT)
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in poller.poll(0))
