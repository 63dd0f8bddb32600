"""Gives each temporary cluster ports that no recent cluster has had.

A client that outlives its cluster keeps dialing the old address, and would write into the next
cluster there. So temporary clusters take the blocks of `ROTATING_PORTS` in turn. A file has the
first port of the next block, and all processes of a user share it.
"""

from __future__ import annotations

import contextlib
import fcntl
import math
import os
import random
import time
from collections.abc import Iterator
from typing import Final

PORT_BLOCK: Final = 10
"""Clusters start this far apart, so that each has room for more brokers."""

ROTATING_PORTS: Final = range(20000, 29000)
"""These ports lie above those of other clusters, which begin at 19092. They lie below 29092, which
is usual for a second listener, and below the ports that systems give to outgoing connections."""

POSITION_FILE = "/tmp/kcluster-{uid}.next-port"
"""The path depends on no variable, because test runs often have their own HOME and TMPDIR."""

POSITION_BYTES_MAX: Final = 16

LOCK_WAIT_S = 2.0
"""A start waits this long for the file, whose lock a suspended process could hold for ever."""

LOCK_POLL_S: Final = 0.002


def block_size(brokers: int) -> int:
    """Return the number of ports in the block of a cluster with this many brokers."""
    return PORT_BLOCK * math.ceil(brokers / PORT_BLOCK)


def rotating_blocks(brokers: int) -> Iterator[range]:
    """Yield the next blocks with room for this many brokers, for one round through the range.

    Each block counts as used once it is yielded. Its ports need not be free. A block is a random
    one if the position cannot be read or stored."""
    size = block_size(brokers)
    for _ in range(len(ROTATING_PORTS) // size):
        try:
            block = _take_next_block(size)
        except OSError:
            block = _block_at(_random_position(), size)
        yield block


def _take_next_block(size: int) -> range:
    """Return the block at the stored position, and store the position after it. Raises OSError."""
    path = POSITION_FILE.format(uid=os.getuid())
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        status = os.fstat(descriptor)
        # Every user can create this name, also as a link to one of our other files.
        if status.st_uid != os.getuid() or status.st_nlink != 1:
            raise PermissionError(f"{path} is not this user's own file")
        _lock(descriptor)
        block = _block_at(_read_position(descriptor), size)
        text = f"{block.stop}\n".encode()
        os.pwrite(descriptor, text, 0)
        os.ftruncate(descriptor, len(text))
        return block
    finally:
        os.close(descriptor)


def _lock(descriptor: int) -> None:
    """Lock the file until it is closed. Raises TimeoutError after `LOCK_WAIT_S`."""
    deadline_s = time.monotonic() + LOCK_WAIT_S
    while time.monotonic() < deadline_s:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        time.sleep(LOCK_POLL_S)
    raise TimeoutError("another process holds the position of the rotation")


def _read_position(descriptor: int) -> int:
    """Return the stored position, or a random one if the file is empty or damaged."""
    with contextlib.suppress(ValueError):
        position = int(os.pread(descriptor, POSITION_BYTES_MAX, 0))
        if position in range(ROTATING_PORTS.start, ROTATING_PORTS.stop + 1, PORT_BLOCK):
            return position
    return _random_position()


def _random_position() -> int:
    return random.SystemRandom().choice(ROTATING_PORTS[::PORT_BLOCK])


def _block_at(position: int, size: int) -> range:
    """Return the block that begins at `position`, or the first block if the range ends too soon."""
    start = position if position + size <= ROTATING_PORTS.stop else ROTATING_PORTS.start
    return range(start, start + size)
