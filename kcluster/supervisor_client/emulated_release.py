"""Checks the option `--like-kafka` wherever a cluster is started or joined."""

from __future__ import annotations

from kcluster.config.releases import RELEASES, format_release, parse_release
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.option_names import option_name, start_hint


def parse_kafka_release(version: str | None) -> str | None:
    """Return the Kafka release of a version that the user has typed: "3.9" for 3.9.1.

    Raises InvalidInput for an unsupported version."""
    if version is None:
        return None
    if (release := parse_release(version)) is None:
        known = list(map(format_release, RELEASES))
        # The hint has 3.9 for kafka_2.13-3.9.1, and the oldest release for an older version.
        oldest_or_newest = known[0] if version < known[0] else known[-1]
        closest = next((name for name in known if name in version), oldest_or_newest)
        raise InvalidInput(
            f"{option_name('like_kafka')} cannot be {version!r}",
            f"kcluster can emulate Apache Kafka {', '.join(known)}",
            start_hint(like_kafka=closest),
        )
    return format_release(release)


def require_same_release(cluster: ClusterFile, wanted: str | None) -> None:
    """Raise UsageError if the cluster exists already and was not created with `--like-kafka` for
    the `wanted` release."""
    if cluster.brokers and wanted not in (None, cluster.like_kafka):
        like = cluster.like_kafka
        created = f"like Kafka {like}" if like else f"without {option_name('like_kafka')}"
        raise UsageError(
            f"cluster {cluster.name} is not like Kafka {wanted}",
            f"it was created {created}; only a new or emptied (--fresh) one can choose a release",
            start_hint(name="OTHER", like_kafka=wanted),
        )
