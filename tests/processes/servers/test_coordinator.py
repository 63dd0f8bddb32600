"""The coordinator process."""

from __future__ import annotations

import pytest

from kcluster.config import Settings
from kcluster.processes.servers.coordinator import tolerated_stall_ms


@pytest.mark.parametrize("session_ms", [90, 3000, 9000])
def test_no_session_ends_because_the_whole_machine_stood_still(session_ms: int) -> None:
    """A pause that is too short to be noticed leaves time for the next heartbeat."""
    settings = Settings({"broker.session.timeout.ms": str(session_ms)})
    heartbeat_ms = min(settings.int("broker.heartbeat.interval.ms"), session_ms // 3)
    assert heartbeat_ms + tolerated_stall_ms(settings) <= session_ms * 2 / 3
