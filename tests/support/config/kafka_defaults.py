"""The settings that a broker of Apache Kafka describes."""

from __future__ import annotations

from pathlib import Path

KAFKA = Path(__file__).with_name("kafka_configs.txt")

DEFAULTS = {
    "broker.heartbeat.interval.ms": "1000",
    "broker.session.timeout.ms": "3000",
    "default.replication.factor": "-1",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.min.session.timeout.ms": "6000",
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "500",
    "group.streams.min.session.timeout.ms": "6000",
    "max.connections": "4000",
    "offsets.topic.num.partitions": "12",
    "offsets.topic.segment.bytes": "8388608",
    "queued.max.request.bytes": "268435456",
    "replica.fetch.backoff.ms": "200",
    "share.coordinator.state.topic.num.partitions": "12",
    "share.coordinator.state.topic.segment.bytes": "8388608",
    "transaction.state.log.num.partitions": "12",
    "transaction.state.log.segment.bytes": "8388608",
}
"""Defaults that differ from Kafka's on purpose: a cluster of kcluster runs on one machine."""
