"""Checks the option `--like-kafka` of whatever starts or joins a cluster."""

from __future__ import annotations

from kcluster.config.releases import RELEASES, release_of, release_text
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.find import ClusterFile
from kcluster.supervisor_client.wording import command, option


def checked_release(version: str | None) -> str | None:
    """The release of a version as the user has written it: "3.9" for 3.9.1. Raises InvalidInput."""
    if version is None:
        return None
    if (release := release_of(version)) is None:
        raise InvalidInput(
            f"{option('like_kafka')} cannot be {version!r}",
            f"kcluster can be like Apache Kafka {', '.join(map(release_text, RELEASES))}",
            command(like_kafka=release_text(RELEASES[-1])),
        )
    return release_text(release)


def check_release(cluster: ClusterFile, wanted: str | None) -> None:
    """Raises UsageError when the cluster exists, and is not like the `wanted` release."""
    if cluster.brokers and wanted not in (None, cluster.like_kafka):
        like = cluster.like_kafka
        created = f"like Kafka {like}" if like else f"without {option('like_kafka')}"
        raise UsageError(
            f"cluster {cluster.name} is not like Kafka {wanted}",
            f"it was created {created}, and only a new cluster can choose a release",
            command(name="OTHER", like_kafka=wanted),
        )
