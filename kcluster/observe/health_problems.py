"""Puts the problems of a cluster into words, for the health in its snapshot."""

from __future__ import annotations

from collections.abc import Collection, Iterable

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import pluralize
from kcluster.core.metadata.image import ClusterImage
from kcluster.wire.bus import control as c


class PartitionProblemCounts(msgspec.Struct):
    """How many partitions of a cluster have which problem."""

    offline: int = 0
    """Without a leader."""
    under_replicated: int = 0
    lossy: int = 0
    """Partitions in which records may be missing."""
    failed_logs: list[str] = []
    """Descriptions of all failed logs."""


def describe_problems(
    description: c.Description,
    image: ClusterImage | None,
    partitions: PartitionProblemCounts,
    responding: Collection[int],
    shortages: Iterable[str],
) -> list[str]:
    """Descriptions of all problems, the worst first. `responding` has the ids of the brokers that
    have responded."""
    texts = []
    for info in description.processes:
        name = f"broker {info.state.id}" if info.state.id != COORDINATOR else "the coordinator"
        if info.state.state != "running":
            how = ""
            if info.session_left_ms and image is not None and image.is_alive(info.state.id):
                how = ": the coordinator has not noticed its silent exit yet"
            elif info.recovered is not None:
                done, total = info.recovered
                how = f": {100 * done // max(total, 1)} % of its logs are recovered"
            texts.append(f"{name} is {info.state.state}{how}")
        elif image is not None and info.state.id != COORDINATOR:
            registered = image.brokers.get(info.state.id)
            if registered is None or registered.is_fenced:
                texts.append(f"{name} is fenced")
            elif info.state.id not in responding:
                texts.append(f"{name} runs but does not respond: see its log")
    texts = partition_problems(partitions, [*texts, *shortages])
    registry = description.registry
    if registry is not None and registry.state != "running":
        how = f"down ({registry.last_end})" if registry.state != "starting" else registry.state
        texts.append(f"the schema registry is {how}")
    if image is None:
        texts.append("leaders and ISRs are unknown: no process has sent the metadata")
    if missing := description.packages.missing:
        texts.append(
            f"the files of {', '.join(missing)} were deleted since the cluster started, and a"
            " server fails when it needs them: install kcluster again, and restart the cluster"
        )
    return texts


def describe_changed_packages(names: Iterable[str]) -> str:
    """Tell the user that the cluster does not run the code that is installed now."""
    return (
        f"the files of {', '.join(names)} have changed since the cluster started;"
        " restart it to use them"
    )


def restart_hint(name: str) -> str:
    """Return the commands that restart all processes of this cluster, including its supervisor."""
    return f"kcluster down -c {name} && kcluster up -c {name}"


def partition_problems(partitions: PartitionProblemCounts, of_brokers: list[str]) -> list[str]:
    """The problems of partitions and of brokers together, the worst first."""
    texts = []
    if partitions.offline:
        texts.append(f"{pluralize(partitions.offline, 'partition')} without a leader")
    texts += of_brokers
    if failed := partitions.failed_logs:
        logs = pluralize(len(failed), "failed log")
        texts.append(f"{logs}; restart-broker repairs them: {failed[0]}")
    if under := partitions.under_replicated:
        texts.append(f"{pluralize(under, 'partition')} with fewer in-sync replicas than assigned")
    if partitions.lossy:
        texts.append(f"{pluralize(partitions.lossy, 'partition')} in which records may be missing")
    return texts
