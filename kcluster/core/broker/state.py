"""The state of a broker: its identity, the cluster's metadata, and its replicas.

All other files of this package may read it. It has no behaviour: the files that receive updates,
such as `controller_channel.py` and `metadata_updates.py`, write it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicPartition
from kcluster.core.ledger.rows import Ledger, UnreadLedger
from kcluster.core.metadata.features import feature_levels
from kcluster.core.metadata.image import ClusterImage
from kcluster.wire.offered_apis import offered_apis
from kcluster.wire.security import Security

if TYPE_CHECKING:
    from kcluster.config import Settings
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Files


class BrokerState:
    def __init__(self, broker_id: int, incarnation: int, settings: Settings, files: Files) -> None:
        self.broker_id = broker_id
        self.incarnation = incarnation
        self.first_number = incarnation << 32
        """The first id for requests to the controller and to other brokers, and for the streams
        that this broker opens to leaders. Each start of the broker's process has its own range of
        ids. Otherwise a late response to the previous process could be mistaken for a response to
        this one."""
        self.settings = settings
        self.apis = offered_apis(settings.like_kafka)
        """The APIs that clients may use, by key."""
        self.files = files
        self.ledger: Ledger = UnreadLedger()
        self.security = Security()
        self.lag_max_ms = settings.int("replica.lag.time.max.ms")
        self.image = ClusterImage()
        """The metadata. A registration replaces it, so do not keep a reference to it."""
        self.has_image = False
        """Whether `image` has ever been received."""
        self.applied_offset = 0
        """The exclusive end of the metadata that this broker's replicas have applied. The end of
        `image` may be higher."""
        self.replicas: dict[TopicPartition, Replica] = {}
        """All replicas on this broker."""
        self.broker_epoch = -1
        """-1 while the broker is not registered."""
        self.is_ready = False
        """Whether the broker has been unfenced and had all metadata. From then on it serves
        clients."""
        self.awaits_confirmation = False
        """Whether the process was stalled, and the controller has not confirmed since that the
        broker is still registered (INV-19)."""
        self.is_frozen = False
        """Whether the whole cluster is stopping, so that ISRs no longer change (REP-8)."""
        self.is_closing = False
        """Whether the broker is shutting down and has closed its logs, which must not change any
        more."""

    @property
    def may_serve(self) -> bool:
        """Whether the broker serves clients now."""
        return self.is_ready and not self.awaits_confirmation

    @property
    def features(self) -> dict[str, int]:
        """The present level of each feature that the cluster has."""
        return feature_levels(self.image.features, self.settings.like_kafka)
