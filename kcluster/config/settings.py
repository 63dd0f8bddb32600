"""The values of all settings in a running server, and the settings for the logs of one topic."""

from __future__ import annotations

import functools
from collections.abc import Mapping

import msgspec

from kcluster.config.brokers import SYNONYMS
from kcluster.config.groups import min_max_setting_names
from kcluster.config.like_kafka import definitions_of
from kcluster.config.releases import CAPS_MIN_ISR, LIKE_KAFKA, Release, is_before, parse_release
from kcluster.config.topics import TIMESTAMP_DIFFERENCE, TOPIC_SETTINGS
from kcluster.config.values import LONG_MAX, nonempty_items


def throttled_replicas(text: str) -> frozenset[str]:
    """Return the items (PARTITION:BROKER, or *) of a `*.replication.throttled.replicas` setting."""
    return frozenset(nonempty_items(text))


class Settings:
    """The settings of a server. The first of these that has a value applies: set by a client for
    this broker, set by a client for all brokers, given at the start (`-X`), default.

    A topic without its own value for a setting uses the broker's value."""

    def __init__(
        self, static: Mapping[str, str] | None = None, identity: Mapping[str, str] | None = None
    ) -> None:
        self.static = dict(static or {})
        self.like_kafka = parse_release(self.static.get(LIKE_KAFKA, ""))
        """The release of Apache Kafka that the cluster is like; None without `--like-kafka`."""
        self.definitions = definitions_of(self.like_kafka)
        self._defaults = _defaults_of(self.like_kafka)
        self._static = {**_values_from_synonyms(self.static), **self.static}
        self.identity = dict(identity or {})
        """Settings that kcluster sets itself for each broker, such as `listeners` and `node.id`.
        Empty in tests without processes."""
        self.dynamic: dict[str, str] = {}
        """The settings that clients have changed. This broker's settings override the settings for
        all brokers. The owner updates them when the metadata changes."""
        self._made_of: tuple[dict[str, str], dict[str, str]] | None = None
        """The dynamic settings and topic overrides that `_log_config` was made of."""
        self._log_config = LogConfig()
        """The last result of `log_config`."""

    def group_int(self, name: str, overrides: Mapping[str, str]) -> int:
        """Return the value of an integer setting for a group. `overrides` are the settings of this
        group.

        The broker's bounds may have changed since the group got its value. The bounds then limit
        the value, as in Kafka's `GroupConfig.evaluate`."""
        if name not in overrides:
            return self.int(f"group.{name}")
        value = int(overrides[name])
        (low, high) = min_max_setting_names(name)
        value = min(value, self.int(high)) if high else value
        return max(value, self.int(low)) if low else value

    def group_timeouts_ms(self, group_type: str, overrides: Mapping[str, str]) -> tuple[int, int]:
        """Return the session timeout and the heartbeat interval of a share or streams group, in ms.

        An interval that is not below the session timeout is replaced by a third of that timeout, so
        that a member does not expire between two heartbeats."""
        session_ms = self.group_int(f"{group_type}.session.timeout.ms", overrides)
        heartbeat_ms = self.group_int(f"{group_type}.heartbeat.interval.ms", overrides)
        return session_ms, heartbeat_ms if heartbeat_ms < session_ms else session_ms // 3

    def get_str(self, name: str) -> str:
        for layer in (self.dynamic, self._static):
            if name in layer:
                return layer[name]
        return self._defaults[name]

    def int(self, name: str) -> int:
        return int(self.get_str(name))

    def bool(self, name: str) -> bool:
        return self.get_str(name).lower() == "true"

    def topic_value(self, name: str, overrides: Mapping[str, str]) -> str:
        """Return the effective value of a topic's setting. `overrides` are the topic's own
        settings."""
        if name in overrides:
            return overrides[name]
        definition = self.definitions.topics.get(name) or TOPIC_SETTINGS[name]
        if definition.synonym:
            return self.get_str(definition.synonym)
        return definition.default or ""

    def topic_values(self, overrides: Mapping[str, str]) -> dict[str, str]:
        """Return the effective values of all settings of a topic."""
        return {name: self.topic_value(name, overrides) for name in TOPIC_SETTINGS}

    def log_config(self, overrides: Mapping[str, str]) -> LogConfig:
        """Return the settings for the logs of a topic. The last result is cached, because thousands
        of partitions that are created together have the same settings."""
        made_of = dict(self.dynamic), dict(overrides)
        if made_of != self._made_of:
            self._log_config = self._make_log_config(overrides)
            self._made_of = made_of
        return self._log_config

    def _make_log_config(self, overrides: Mapping[str, str]) -> LogConfig:
        if TIMESTAMP_DIFFERENCE in overrides:  # KIP-937
            limits = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
            overrides = {**dict.fromkeys(limits, overrides[TIMESTAMP_DIFFERENCE]), **overrides}

        def string_setting(name: str) -> str:
            return self.topic_value(name, overrides)

        def int_setting(name: str) -> int:
            return int(string_setting(name))

        policy = [item.strip() for item in string_setting("cleanup.policy").split(",")]
        max_compaction_lag_ms = int_setting("max.compaction.lag.ms")
        segment_ms = int_setting("segment.ms")
        if "compact" in policy:
            # The active segment is never compacted. Roll it early enough for its records to be
            # compacted within max.compaction.lag.ms.
            segment_ms = min(segment_ms, max_compaction_lag_ms)
        unclean_election = string_setting("unclean.leader.election.enable")
        throttled_leaders = string_setting("leader.replication.throttled.replicas")
        throttled_followers = string_setting("follower.replication.throttled.replicas")
        return LogConfig(
            segment_bytes=int_setting("segment.bytes"),
            segment_ms=segment_ms,
            segment_jitter_ms=int_setting("segment.jitter.ms"),
            segment_index_bytes=int_setting("segment.index.bytes"),
            index_interval_bytes=int_setting("index.interval.bytes"),
            # For Kafka, any negative number means "no limit".
            retention_bytes=max(int_setting("retention.bytes"), -1),
            retention_ms=max(int_setting("retention.ms"), -1),
            flush_messages=int_setting("flush.messages"),
            flush_ms=int_setting("flush.ms"),
            file_delete_delay_ms=int_setting("file.delete.delay.ms"),
            max_message_bytes=int_setting("max.message.bytes"),
            timestamp_before_max_ms=int_setting("message.timestamp.before.max.ms"),
            timestamp_after_max_ms=int_setting("message.timestamp.after.max.ms"),
            is_log_append_time=string_setting("message.timestamp.type") == "LogAppendTime",
            min_insync_replicas=int_setting("min.insync.replicas"),
            caps_min_isr=not is_before(self.like_kafka, CAPS_MIN_ISR),
            allows_unclean_election=unclean_election.lower() == "true",
            producer_id_expiration_ms=self.int("producer.id.expiration.ms"),
            is_compacted="compact" in policy,
            applies_retention="delete" in policy,
            min_cleanable_dirty_ratio=float(string_setting("min.cleanable.dirty.ratio")),
            min_compaction_lag_ms=int_setting("min.compaction.lag.ms"),
            max_compaction_lag_ms=max_compaction_lag_ms,
            delete_retention_ms=int_setting("delete.retention.ms"),
            leader_throttled_replicas=throttled_replicas(throttled_leaders),
            follower_throttled_replicas=throttled_replicas(throttled_followers),
        )


def _values_from_synonyms(given_values: Mapping[str, str | None]) -> dict[str, str]:
    """Return the values of settings such as `log.retention.ms` that were given by another name
    only, such as `log.retention.hours`."""
    values = {}
    for first, others in SYNONYMS.items():
        for name, unit_ms in others.items():
            value = given_values.get(name)
            if value is not None:
                values[first] = str(max(int(value) * unit_ms, -1))
                break
    return values


@functools.cache
def _defaults_of(release: Release | None) -> dict[str, str]:
    definitions = definitions_of(release).brokers
    defaults = {name: definition.default for name, definition in definitions.items()}
    return {name: text or "" for name, text in defaults.items()} | _values_from_synonyms(defaults)


class LogConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings for the logs of a topic. Sizes are in bytes, times in ms; -1 means no limit."""

    segment_bytes: int = 1 << 30
    segment_ms: int = 604_800_000
    segment_jitter_ms: int = 0
    segment_index_bytes: int = 10 << 20
    index_interval_bytes: int = 4096
    retention_bytes: int = -1
    retention_ms: int = 604_800_000
    flush_messages: int = LONG_MAX
    flush_ms: int = LONG_MAX
    file_delete_delay_ms: int = 60_000
    max_message_bytes: int = 1_048_588
    timestamp_before_max_ms: int = LONG_MAX
    timestamp_after_max_ms: int = 3_600_000
    is_log_append_time: bool = False
    min_insync_replicas: int = 1
    caps_min_isr: bool = True
    """Whether a partition with fewer replicas than `min_insync_replicas` accepts acks=all."""
    allows_unclean_election: bool = False
    producer_id_expiration_ms: int = 86_400_000
    is_compacted: bool = False
    applies_retention: bool = True
    min_cleanable_dirty_ratio: float = 0.5
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = LONG_MAX
    delete_retention_ms: int = 86_400_000
    leader_throttled_replicas: frozenset[str] = frozenset()
    """Items of the form PARTITION:BROKER, or *."""
    follower_throttled_replicas: frozenset[str] = frozenset()
