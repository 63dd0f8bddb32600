"""The shortages that a broker reports."""

from __future__ import annotations

import struct
from typing import Any

import pytest

from kcluster.basics import open_files
from kcluster.core.turn import VolumeInfo
from kcluster.wire.bus.monitoring import ResourceShortage
from kcluster.world import resource_shortages
from kcluster.world.resource_shortages import DISK_BYTES, find_shortages
from tests.support.world.descriptors import no_descriptor_left
from tests.support.world.frames import PRODUCE, echo, frame

GIB = 1 << 30
ROOMY = VolumeInfo("/data", 100 * GIB, 50 * GIB)


def names(harness: Any, volume: VolumeInfo = ROOMY) -> list[str]:
    return [shortage.resource for shortage in find_shortages(harness.world.server, volume)]


def test_there_is_no_shortage_at_first_nor_when_the_size_of_the_disk_is_unknown(
    harness: Any,
) -> None:
    harness.serve()
    assert names(harness) == []
    assert names(harness, VolumeInfo("/data", -1, -1)) == []


def test_a_disk_with_little_free_space_counts_as_full(harness: Any) -> None:
    server = harness.serve()
    nearly = VolumeInfo("/data", GIB, DISK_BYTES - 1)
    assert find_shortages(server, nearly) == [ResourceShortage("disk", GIB - DISK_BYTES + 1, GIB)]
    assert names(harness, VolumeInfo("/data", GIB, DISK_BYTES)) == []


@pytest.mark.parametrize("resource", ["connections", "descriptors"])
def test_refused_connections_are_a_shortage_for_a_while(
    harness: Any, resource: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = harness.serve(**{f"{resource}_max": lambda: 1})
    harness.core.on_event = echo
    client = harness.connect()
    client.send(frame(b"x"))
    assert harness.read(client, 7) == frame(b"x")
    limit = 1 if resource == "connections" else open_files.limit()
    [shortage] = find_shortages(server, ROOMY)
    assert (shortage.resource, shortage.limit) == (resource, limit)
    assert harness.is_closed(harness.connect())
    client.close()
    harness.run_until(lambda: not server.connections)
    assert names(harness) == [resource], "the client that was refused comes again"
    monkeypatch.setattr(resource_shortages, "REFUSED_S", 0)
    assert names(harness) == []


def test_a_lack_of_descriptors_is_reported_whatever_uses_them(harness: Any) -> None:
    harness.serve()
    with no_descriptor_left():
        assert names(harness) == ["descriptors"]
    assert names(harness) == []


def test_memory_for_requests_is_a_shortage_after_clients_have_waited_for_it(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = harness.serve(queued_bytes_max=100_000)
    first = harness.connect()
    second = harness.connect()
    for client in (first, second):
        client.send(struct.pack(">ih", 90_000_000, PRODUCE) + bytes(60_000))
    harness.run_until(lambda: server.queued_bytes > 120_000)
    second.send(bytes(1000))
    harness.run_until(lambda: bool(server._paused))
    assert names(harness) == []
    monkeypatch.setattr(resource_shortages, "PAUSED_S", 0)
    [shortage] = find_shortages(server, ROOMY)
    assert shortage == ResourceShortage("requests", server.queued_bytes, 100_000)
