"""Metadata of brokers in racks."""

from __future__ import annotations

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage


def image_of(racks: dict[int, str | None], fenced: tuple[int, ...] = ()) -> ClusterImage:
    image = ClusterImage()
    for id, rack in racks.items():
        image.replay(r.BrokerRegistered(id, id, 1, "127.0.0.1", 9090 + id, f"ipc://{id}", rack))
        if id not in fenced:
            image.replay(r.BrokerUnfenced(id, id))
    return image
