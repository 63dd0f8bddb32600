"""The topics and groups of the filled cluster."""

from __future__ import annotations

from kcluster.basics.partitions import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC

ORDERS = "orders"
"""This topic has several segments, transactions, idempotent producers and trimmed records."""
SINGLE = "single"
"""This topic has the same records as `ORDERS`, and its only replica is on the damaged broker."""
COMPACTED = "prices"
RECREATED = "again"
"""This topic is deleted and created again between the phases, and has an open transaction."""

INTERNAL_TOPICS = (OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC)
REPLICATED_TOPICS = (ORDERS, COMPACTED, RECREATED, *INTERNAL_TOPICS)

GROUPS_WITH_COMMITS = ("classic", "consumer", "streams")
"""Each group is named after its type."""
SHARE_GROUP = "share"
