"""The settings of a consumer, apart from the settings of its group membership."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from kcluster.client_core.argument_types import isolation_level_code
from kcluster.client_core.offset_spec import OffsetSpecType
from kcluster.errors import InvalidInput

OUT_OF_RANGE_PLACES: Final = (OffsetSpecType.NEAREST, OffsetSpecType.START, OffsetSpecType.END)


@dataclass(frozen=True, slots=True)
class ConsumerSettings:
    """The fetch settings of a consumer. The names of Kafka's settings are in parentheses."""

    max_wait_ms: int = 500
    """How long a broker waits for `min_bytes` before it responds (`fetch.max.wait.ms`)."""
    min_bytes: int = 1
    """A broker responds as soon as it has this number of bytes of records (`fetch.min.bytes`)."""
    max_bytes: int = 50 << 20
    """Largest size of a response (`fetch.max.bytes`)."""
    partition_max_bytes: int = 1 << 20
    """Largest size of one partition's records in a response (`max.partition.fetch.bytes`)."""
    buffer_records: int = 10_000
    """A partition is not fetched while this number of its records waits for `poll`."""
    isolation_level: str | None = None
    """`read_committed` returns no records of aborted transactions, and none from the beginning of
    the oldest open transaction on. `read_uncommitted` returns all (`isolation.level`). None is like
    `read_committed`, but an open transaction does not count as the end of its partition."""
    buffer_bytes: int = 32 << 20
    """The most memory for the records of all partitions that wait for `poll`. A larger record is
    still read (`queued.max.messages.kbytes` of librdkafka)."""
    allow_auto_create_topics: bool = False
    """Whether brokers may create a missing topic that the consumer names
    (`allow.auto.create.topics`)."""
    out_of_range: OffsetSpecType = OffsetSpecType.NEAREST
    """Where to continue if the log lacks the committed offset or the position: at the NEAREST
    offset, at the START or at the END (`auto.offset.reset`)."""
    commits_positions: bool = True
    """Whether a group member also commits where it begins to read, and offsets without records.
    Without this, it commits only processed records and what `commit` is given."""

    def __post_init__(self) -> None:
        isolation_level_code(self._level_of_fetches)
        if self.out_of_range not in OUT_OF_RANGE_PLACES:
            raise InvalidInput(
                f"out_of_range cannot be {self.out_of_range}",
                "it must be NEAREST, START or END",
                "out_of_range=OffsetSpecType.END",
            )

    @property
    def _level_of_fetches(self) -> str:
        return "read_committed" if self.isolation_level is None else self.isolation_level

    @property
    def _level_of_offsets(self) -> str:
        """The isolation level of ListOffsets, which decides where a partition ends: at the high
        watermark, or with `read_committed` at the last stable offset (KIP-98)."""
        return "read_uncommitted" if self.isolation_level is None else self.isolation_level


def with_isolation_level(
    settings: ConsumerSettings | None, isolation_level: str | None
) -> ConsumerSettings:
    """Return `settings`, or the default settings for None, with the isolation level if there is
    one."""
    settings = settings or ConsumerSettings()
    if isolation_level is None:
        return settings
    return replace(settings, isolation_level=isolation_level)
