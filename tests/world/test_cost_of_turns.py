"""Budgets for what sockets and the event loop cost for each turn, as counts of calls.

See `tests/core/broker/test_cost_of_requests.py`, which does the same for the state machine."""

from __future__ import annotations

import select
import struct
import sys
from collections import Counter
from typing import Any

import pytest

from kcluster.core.turn import Request, Turn

pytestmark = [
    pytest.mark.skipif(
        sys.version_info[:2] != (3, 14), reason="other versions of Python count calls differently"
    ),
    pytest.mark.skipif(not hasattr(select, "epoll"), reason="this system has no epoll"),
]

ROUNDS = 20
SYSTEM_CALLS = {"poll", "recv_into", "send", "sendmsg"}


@pytest.mark.usefixtures("no_garbage_collection")
@pytest.mark.parametrize(("requests", "python", "system"), [(5, 48, 3), (1, 28, 3)])
def test_requests_that_arrive_together_cost_one_turn(
    harness: Any, requests: int, python: int, system: int
) -> None:
    """`python` and `system` are the calls that one turn may cost."""
    server = harness.serve()
    client = harness.connect()
    calls: Counter[str] = Counter()

    def count(frame: Any, event: str, argument: Any) -> None:
        if event == "call" and not frame.f_globals["__name__"].startswith("tests."):
            calls["Python"] += 1
        elif event == "c_call" and argument.__name__ in SYSTEM_CALLS:
            calls[argument.__name__] += 1

    def answer(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            turn.reply(event.connection, [b"answer"])

    harness.core.on_event = answer
    frames = struct.pack(">ihi", 6, 0, 0) * requests
    client.send(frames)
    harness.read(client, 6 * requests)
    [connection] = server.connections.values()
    for _ in range(ROUNDS):
        client.send(frames)
        select.select([connection._stream._fd], [], [])
        harness.loop.call_soon(harness.loop.stop)
        sys.setprofile(count)
        harness.loop.run_forever()
        sys.setprofile(None)
        assert client.recv(100) == b"answer" * requests
    assert calls.pop("Python") / ROUNDS <= python
    assert sum(calls.values()) / ROUNDS <= system, calls
