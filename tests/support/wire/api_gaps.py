"""The APIs of Kafka that a kcluster broker does not support, with the reasons.

`APIS` and this table together have every API of Apache Kafka 4.4.0. A test compares them with
Kafka's message definitions, and the table in docs/reference/kafka-apis.md is generated from them.
Brokers do not advertise the APIs in this table, so clients do not call them. To support one, move
its line to `APIS`.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.wire.codec.types import VersionRange, version_range


class Gap(msgspec.Struct, frozen=True):
    """An API that a kcluster broker does not support."""

    key: int
    name: str
    versions: VersionRange
    """The versions in Kafka; none if Kafka has removed the API."""
    reason: str


_TOKENS: Final = "kcluster has no delegation tokens (KIP-48)"
_SHARE: Final = "used between Kafka's brokers; those of kcluster exchange this state over ZeroMQ"
_TELEMETRY: Final = "kcluster does not collect the metrics of clients"
_VOTERS: Final = "kcluster has one coordinator, not a quorum"
_COORDINATOR: Final = "used between Kafka's controllers, and kcluster has one coordinator"
_BUS: Final = "used between brokers and Kafka's controllers; kcluster uses ZeroMQ"
_REMOVED: Final = "removed in Kafka 4.0"


def _gap(key: int, name: str, versions: str, reason: str) -> Gap:
    return Gap(key, name, version_range(versions), reason)


GAPS: Final[dict[int, Gap]] = {
    gap.key: gap
    for gap in (
        _gap(4, "LeaderAndIsr", "none", _REMOVED),
        _gap(5, "StopReplica", "none", _REMOVED),
        _gap(6, "UpdateMetadata", "none", _REMOVED),
        _gap(7, "ControlledShutdown", "none", _REMOVED),
        _gap(38, "CreateDelegationToken", "1-3", _TOKENS),
        _gap(39, "RenewDelegationToken", "1-2", _TOKENS),
        _gap(40, "ExpireDelegationToken", "1-2", _TOKENS),
        _gap(52, "Vote", "0-2", _COORDINATOR),
        _gap(53, "BeginQuorumEpoch", "0-1", _COORDINATOR),
        _gap(54, "EndQuorumEpoch", "0-1", _COORDINATOR),
        _gap(56, "AlterPartition", "2-3", _BUS),
        _gap(58, "Envelope", "0", _BUS),
        _gap(59, "FetchSnapshot", "0-1", _COORDINATOR),
        _gap(62, "BrokerRegistration", "0-4", _BUS),
        _gap(63, "BrokerHeartbeat", "0-2", _BUS),
        _gap(67, "AllocateProducerIds", "0", _BUS),
        _gap(70, "ControllerRegistration", "0", _COORDINATOR),
        _gap(71, "GetTelemetrySubscriptions", "0", _TELEMETRY),
        _gap(72, "PushTelemetry", "0", _TELEMETRY),
        _gap(73, "AssignReplicasToDirs", "0", "a broker has one log directory"),
        _gap(80, "AddRaftVoter", "0-1", _VOTERS),
        _gap(81, "RemoveRaftVoter", "0", _VOTERS),
        _gap(82, "UpdateRaftVoter", "0", _VOTERS),
        _gap(83, "InitializeShareGroupState", "0", _SHARE),
        _gap(84, "ReadShareGroupState", "0", _SHARE),
        _gap(85, "WriteShareGroupState", "0-1", _SHARE),
        _gap(86, "DeleteShareGroupState", "0", _SHARE),
        _gap(87, "ReadShareGroupStateSummary", "0-1", _SHARE),
        _gap(94, "UnregisterController", "0", _VOTERS),
    )
}
"""The unsupported APIs, by key."""
