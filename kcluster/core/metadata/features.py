"""The features of this release and the levels that each may have (KIP-584).

Clients act on each feature that is advertised. It is therefore added to this list only when the
cluster supports it: `streams.version` is missing for that reason. User interfaces derive the
version of a cluster from `metadata.version`.
"""

from __future__ import annotations

from typing import Final

SHARE_VERSION: Final = "share.version"
TRANSACTION_VERSION: Final = "transaction.version"

FINALIZED: Final[dict[str, int]] = {"group.version": 1, "metadata.version": 30}
"""Features whose level is the same in every cluster and cannot be changed: the consumer protocol
(KIP-848), and the metadata version of Apache Kafka 4.3 (`MetadataVersion.IBP_4_3_IV0`)."""

SUPPORTED: dict[str, tuple[int, int]] = {
    **{name: (level, level) for name, level in FINALIZED.items()},
    SHARE_VERSION: (0, 1),
    TRANSACTION_VERSION: (1, 2),
}
"""{name: (lowest, highest) level}. Level 0 means that the feature is not used."""

_DEFAULTS: Final = {SHARE_VERSION: 1, TRANSACTION_VERSION: 2}
"""The levels until a client changes them, also in a cluster of an earlier release. All processes of
a cluster run the same release, so all brokers know them."""


def levels(changed: dict[str, int]) -> dict[str, int]:
    """The levels of all features in a cluster whose metadata log contains the levels `changed`."""
    present = _DEFAULTS | changed | FINALIZED
    return {name: level for name, level in present.items() if name in SUPPORTED}
