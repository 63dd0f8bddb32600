"""The settings of topics: all settings of Apache Kafka 4.4's `LogConfig`, with its rules.

If a topic does not have a setting, the broker setting that `synonym` names applies. The settings
that only Kafka 3 has are accepted too, and listed only when they are set.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from kcluster.config.definition import ConfigKey, Refusal, index_by_name
from kcluster.config.values import LONG_MAX, ConfigType
from kcluster.errors import ApiError, ErrorCode

_B = ConfigType.BOOLEAN
_S = ConfigType.STRING
_I = ConfigType.INT
_L = ConfigType.LONG
_D = ConfigType.DOUBLE
_LIST = ConfigType.LIST

AS_PRODUCED: Final = "kcluster stores every batch as its producer compressed it."
NO_TIERS: Final = "kcluster has no tiered storage."
NO_RECORD_LIMIT: Final = "kcluster has no setting that limits the size of one decompressed record."
ONE_FORMAT: Final = "kcluster has only the record format of Kafka 0.11 and later."

CODECS: Final = ("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")
MIN_ISR: Final = "min.insync.replicas"
REMOTE_STORAGE: Final = "remote.storage.enable"
TIMESTAMP_DIFFERENCE: Final = "message.timestamp.difference.max.ms"

TOPIC_SETTINGS: Final = index_by_name(
    ConfigKey(
        "cleanup.policy",
        _LIST,
        "delete",
        choices=("compact", "delete"),
        synonym="log.cleanup.policy",
        doc="The retention policy for old records: delete, compact, or both. If empty, all are "
        "kept.",
    ),
    ConfigKey(
        "compression.gzip.level",
        _I,
        "-1",
        low=1,
        high=9,
        besides=-1,
        no_effect=AS_PRODUCED,
        synonym="compression.gzip.level",
        doc="The compression level of gzip.",
    ),
    ConfigKey(
        "compression.lz4.level",
        _I,
        "9",
        low=1,
        high=17,
        no_effect=AS_PRODUCED,
        synonym="compression.lz4.level",
        doc="The compression level of lz4.",
    ),
    ConfigKey(
        "compression.type",
        _S,
        "producer",
        choices=CODECS,
        no_effect=AS_PRODUCED,
        synonym="compression.type",
        doc="The compression codec of stored batches.",
    ),
    ConfigKey(
        "compression.zstd.level",
        _I,
        "3",
        low=-131072,
        high=22,
        no_effect=AS_PRODUCED,
        synonym="compression.zstd.level",
        doc="The compression level of zstd.",
    ),
    ConfigKey(
        "delete.retention.ms",
        _L,
        "86400000",
        low=0,
        synonym="log.cleaner.delete.retention.ms",
        doc="The retention time of tombstones in a compacted log.",
    ),
    ConfigKey(
        "errors.deadletterqueue.group.enable",
        _B,
        "false",
        doc="Whether share groups may use this topic as their dead-letter topic (KIP-1191).",
    ),
    ConfigKey(
        "file.delete.delay.ms",
        _L,
        "60000",
        low=0,
        synonym="log.segment.delete.delay.ms",
        doc="The delay until a deleted segment file is removed from the disk.",
    ),
    ConfigKey(
        "flush.messages",
        _L,
        str(LONG_MAX),
        low=1,
        synonym="log.flush.interval.messages",
        doc="The flush interval in records: a log is synced to disk after so many.",
    ),
    ConfigKey(
        "flush.ms",
        _L,
        str(LONG_MAX),
        low=0,
        synonym="log.flush.interval.ms",
        doc="The flush interval: the longest time until a new record is synced to disk.",
    ),
    ConfigKey(
        "follower.replication.throttled.replicas",
        _LIST,
        "",
        has_places=True,
        doc="Throttled followers, which receive records at most at "
        "follower.replication.throttled.rate: PARTITION:BROKER,.. or *.",
    ),
    ConfigKey(
        "index.interval.bytes",
        _I,
        "4096",
        low=0,
        synonym="log.index.interval.bytes",
        doc="The index interval: the bytes between two entries of the offset index.",
    ),
    ConfigKey(
        "internal.segment.bytes",
        _I,
        None,
        is_listed=False,
        no_effect="This setting belongs to the tests of Apache Kafka.",
    ),
    ConfigKey(
        "leader.replication.throttled.replicas",
        _LIST,
        "",
        has_places=True,
        doc="Throttled replicas, to which the leader sends records at most at "
        "leader.replication.throttled.rate: PARTITION:BROKER,.. or *.",
    ),
    ConfigKey(
        "local.retention.bytes",
        _L,
        "-2",
        low=-2,
        no_effect=NO_TIERS,
        synonym="log.local.retention.bytes",
        doc="The retention size of local segments.",
    ),
    ConfigKey(
        "local.retention.ms",
        _L,
        "-2",
        low=-2,
        no_effect=NO_TIERS,
        synonym="log.local.retention.ms",
        doc="The retention time of local segments.",
    ),
    ConfigKey(
        "max.compaction.lag.ms",
        _L,
        str(LONG_MAX),
        low=1,
        synonym="log.cleaner.max.compaction.lag.ms",
        doc="The maximum compaction lag: the longest time until a record is compacted, even if "
        "few records of its log are new.",
    ),
    ConfigKey(
        "max.decompressed.message.bytes",
        _I,
        "2147483639",
        low=1,
        high=2147483639,
        synonym="max.decompressed.message.bytes",
        no_effect=NO_RECORD_LIMIT,
        doc="The largest size of one record of a compressed batch, when it is decompressed.",
    ),
    ConfigKey(
        "max.message.bytes",
        _I,
        "1048588",
        low=0,
        synonym="message.max.bytes",
        doc="The maximum message size: the largest record batch that is accepted.",
    ),
    ConfigKey(
        "message.timestamp.after.max.ms",
        _L,
        "3600000",
        low=0,
        synonym="log.message.timestamp.after.max.ms",
        doc="The timestamp of a new record may lie at most this far in the future.",
    ),
    ConfigKey(
        "message.timestamp.before.max.ms",
        _L,
        str(LONG_MAX),
        low=0,
        synonym="log.message.timestamp.before.max.ms",
        doc="The timestamp of a new record may lie at most this far in the past.",
    ),
    ConfigKey(
        "message.timestamp.type",
        _S,
        "CreateTime",
        choices=("CreateTime", "LogAppendTime"),
        synonym="log.message.timestamp.type",
        doc="The timestamp type: the time of a record is set by its producer (CreateTime) or by "
        "the broker (LogAppendTime).",
    ),
    ConfigKey(
        "min.cleanable.dirty.ratio",
        _D,
        "0.5",
        low=0,
        high=1,
        synonym="log.cleaner.min.cleanable.ratio",
        doc="The dirty ratio: a log is compacted when this part of its bytes is new.",
    ),
    ConfigKey(
        "min.compaction.lag.ms",
        _L,
        "0",
        low=0,
        synonym="log.cleaner.min.compaction.lag.ms",
        doc="The minimum compaction lag: the shortest time until a record may be compacted.",
    ),
    ConfigKey(
        MIN_ISR,
        _I,
        "1",
        low=1,
        synonym=MIN_ISR,
        doc="The minimum number of in-sync replicas for a write with acks=all.",
    ),
    ConfigKey(
        "preallocate",
        _B,
        "false",
        synonym="log.preallocate",
        no_effect="kcluster writes segment files as they grow.",
        doc="Preallocation gives a new segment file its full size at once.",
    ),
    ConfigKey(
        "remote.copy.lag.bytes",
        _L,
        "-1",
        low=-1,
        no_effect=NO_TIERS,
        synonym="log.remote.copy.lag.bytes",
        doc="The size of the newest records, which are not yet copied to remote storage.",
    ),
    ConfigKey(
        "remote.copy.lag.ms",
        _L,
        "0",
        low=-1,
        no_effect=NO_TIERS,
        synonym="log.remote.copy.lag.ms",
        doc="The age at which a segment is copied to remote storage.",
    ),
    ConfigKey(
        "remote.log.copy.disable",
        _B,
        "false",
        no_effect=NO_TIERS,
        doc="Whether new segments stay out of remote storage.",
    ),
    ConfigKey(
        "remote.log.delete.on.disable",
        _B,
        "false",
        no_effect=NO_TIERS,
        doc="Whether remote data is deleted when remote storage is switched off.",
    ),
    ConfigKey(
        REMOTE_STORAGE,
        _B,
        "false",
        refused=Refusal(NO_TIERS),
        doc="Whether old segments move to remote storage.",
    ),
    ConfigKey(
        "retention.bytes",
        _L,
        "-1",
        synonym="log.retention.bytes",
        doc="The retention size of a partition, above which its oldest segments are deleted; -1 "
        "for no limit.",
    ),
    ConfigKey(
        "retention.ms",
        _L,
        "604800000",
        low=-1,
        synonym="log.retention.ms",
        doc="The retention time: the age at which segments are deleted; -1 for no limit.",
    ),
    ConfigKey(
        "segment.bytes",
        _I,
        "1073741824",
        low=1048576,
        synonym="log.segment.bytes",
        doc="The segment size at which the next segment begins.",
    ),
    ConfigKey(
        "segment.index.bytes",
        _I,
        "10485760",
        low=4,
        synonym="log.index.size.max.bytes",
        doc="The index size: the next segment begins when the offset index has this size.",
    ),
    ConfigKey(
        "segment.jitter.ms",
        _L,
        "0",
        low=0,
        synonym="log.roll.jitter.ms",
        doc="segment.ms is shortened by a random time up to this one, so that not all partitions "
        "begin a new segment together.",
    ),
    ConfigKey(
        "segment.ms",
        _L,
        "604800000",
        low=1,
        synonym="log.roll.ms",
        doc="The segment age at which the next segment begins.",
    ),
    ConfigKey(
        "unclean.leader.election.enable",
        _B,
        "false",
        synonym="unclean.leader.election.enable",
        doc="Unclean leader election lets a replica become leader that may lack acknowledged "
        "records.",
    ),
    # Kafka 3 has these.
    ConfigKey("message.downconversion.enable", _B, None, is_listed=False, no_effect=ONE_FORMAT),
    ConfigKey("message.format.version", _S, None, is_listed=False, no_effect=ONE_FORMAT),
    ConfigKey(
        TIMESTAMP_DIFFERENCE,
        _L,
        None,
        low=0,
        is_listed=False,
        doc="Kafka 3's name for both message.timestamp.before.max.ms and "
        "message.timestamp.after.max.ms. It applies where the topic does not have these.",
    ),
)


def check_topic_config(
    name: str, value: str, definitions: Mapping[str, ConfigKey] = TOPIC_SETTINGS
) -> str:
    """Validate one setting of a topic, and return its value as Kafka shows it. Raises ApiError
    INVALID_CONFIG."""
    definition = definitions.get(name)
    if definition is None:
        raise ApiError(ErrorCode.INVALID_CONFIG, f"Unknown topic config name: {name}")
    return definition.parse(value)


CONFLICTING_SETTINGS: Final = ("min.compaction.lag.ms", "max.compaction.lag.ms", REMOTE_STORAGE)
"""The settings that `check_topic_conflicts` reads."""


def check_topic_conflicts(values: Mapping[str, str]) -> None:
    """Check that the settings of a topic do not contradict each other (`LogConfig.validate`).

    `values` has all `CONFLICTING_SETTINGS`, also those that the topic takes from the broker. Raises
    ApiError INVALID_CONFIG."""
    min_lag_ms, max_lag_ms = (int(values[f"{name}.compaction.lag.ms"]) for name in ("min", "max"))
    if min_lag_ms > max_lag_ms:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            f"conflict topic config setting min.compaction.lag.ms ({min_lag_ms}) "
            f"> max.compaction.lag.ms ({max_lag_ms})",
        )
    if values[REMOTE_STORAGE].lower() == "true":
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            "Tiered Storage functionality is disabled in the broker. "
            "Topic cannot be configured with remote log storage.",
        )
