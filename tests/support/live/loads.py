"""Runs `kcluster load`."""

from __future__ import annotations

from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from tests.support.live.clusters import LiveCluster
from tests.support.live.load_faults import await_acknowledgements


def load(cluster: LiveCluster, topic: str, **plan: object) -> CheckedLoad:
    """One that writes until it is told to stop, and has written something."""
    wanted = {"partitions": 2, "rate": 2000.0, "duration_s": None, "settle_s": 60.0, **plan}
    made = CheckedLoad(LoadPlan(topic=topic, **wanted), cluster.name)  # type: ignore[arg-type]
    made.prepare()
    made.start()
    await_acknowledgements(made, 500)
    return made
