"""Made-up descriptions of processes and of their metadata."""

from __future__ import annotations

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.metadata import records
from kcluster.core.metadata.image import ClusterImage
from kcluster.wire.bus import control as c
from kcluster.wire.bus.servers import ProcessState


def described(*brokers: int) -> c.Description:
    """The supervisor's description of a cluster whose processes all run."""
    processes = [
        c.ProcessInfo(ProcessState(id, 1, "", 100 + id, "running"))
        for id in (COORDINATOR, *brokers)
    ]
    return c.Description(
        name="dev",
        directory="/data",
        supervisor_pid=1,
        phase="up",
        restart="no",
        options={},
        processes=processes,
        unknown_losses="",
    )


def image_of(*brokers: int) -> ClusterImage:
    image = ClusterImage()
    for id in brokers:
        image.replay(
            records.BrokerRegistered(
                broker_id=id,
                broker_epoch=id,
                incarnation=1,
                host="127.0.0.1",
                port=19091 + id,
                endpoint="",
                rack=None,
            )
        )
        image.replay(records.BrokerUnfenced(id, id))
    return image
