"""The releases of Apache Kafka that a cluster can be like (`--like-kafka`)."""

from __future__ import annotations

import re
from typing import Final

Release = tuple[int, int]
"""The major and the minor version. Bug-fix releases add no API, feature or setting."""

RELEASES: Final = ((3, 6), (3, 7), (3, 8), (3, 9), (4, 0), (4, 1), (4, 2), (4, 3), (4, 4))

LIKE_KAFKA: Final = "like.kafka"
"""The setting by which the supervisor tells the servers the release."""


def release_of(text: str) -> Release | None:
    """The release that a version such as 3.9 or v3.9.1 belongs to; None if it is not in
    `RELEASES`."""
    version = re.fullmatch(r"v?([0-9])\.([0-9])(\.([0-9]+|x))?", text.strip().lower())
    release = (int(version[1]), int(version[2])) if version else None
    return release if release in RELEASES else None


def release_text(release: Release) -> str:
    return f"{release[0]}.{release[1]}"
