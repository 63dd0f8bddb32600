"""Frames of requests, and a server that echoes them."""

from __future__ import annotations

import struct
from typing import Any

import pytest

from kcluster.core.turn import Request, Turn
from kcluster.world.tcp import receive_arenas

PRODUCE = 0

METADATA = 3


def frame(body: bytes, api_key: int = METADATA) -> bytes:
    content = struct.pack(">h", api_key) + body
    return struct.pack(">i", len(content)) + content


def echo(event: Any, turn: Turn) -> None:
    if isinstance(event, Request):
        body = bytes(event.frame)
        turn.reply(event.connection, [struct.pack(">i", len(body)), body])


@pytest.fixture(params=["reserved", "grown"])
def large_frames(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs the test with reserved addresses, and without, because a system may refuse them."""
    if request.param == "grown":
        monkeypatch.setattr(receive_arenas.platform, "reserve_address_space", lambda size: None)
