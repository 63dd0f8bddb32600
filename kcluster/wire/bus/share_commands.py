"""What brokers ask of the share coordinator, which stores the state of share-partitions.

    group coordinator                   Initialize, Delete, Describe
    leader of the data partition        Read, Write

A list of commands is the payload of `bus.ShareRequest`, and a list of as many results is the
payload of `bus.ShareResponse`. The commands replace Kafka's APIs 83 to 87. A command may arrive
late or twice.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.partitions import TopicId
from kcluster.wire.records.share_state_records import ShareSnapshotValue


class ShareKey(NamedTuple):
    """A share-partition: one partition as one share group reads it."""

    group: str
    topic_id: TopicId
    partition: int


DecisionPosition = tuple[int, int]
"""(leader epoch, log end offset) of the group's coordinator. Later decisions are greater."""


class _Command(msgspec.Struct, frozen=True, tag=True, array_like=True):
    key: ShareKey


class Initialize(_Command, frozen=True):
    """Create the state of a share-partition, unless it exists. Leaders that have read it before are
    fenced."""

    decision: DecisionPosition
    start_offset: int
    is_reset: bool
    """Whether a state that exists is replaced."""


class Delete(_Command, frozen=True):
    """Delete the state of a share-partition."""

    decision: DecisionPosition


class Describe(_Command, frozen=True):
    """Return the stored state of a share-partition."""


class Read(_Command, frozen=True):
    """Return the stored state of a share-partition to its leader, and fence leaders of lower
    epochs."""

    leader_epoch: int


class Write(_Command, frozen=True):
    """Store a new state of a share-partition."""

    snapshot: ShareSnapshotValue


Command = Initialize | Delete | Describe | Read | Write


class ShareCommandResult(msgspec.Struct, frozen=True, array_like=True):
    error: int
    snapshot: ShareSnapshotValue | None = None
    """The result of `Describe` and `Read`."""


encode: Final = msgspec.msgpack.Encoder().encode
decode_commands: Final = msgspec.msgpack.Decoder(list[Command]).decode
decode_results: Final = msgspec.msgpack.Decoder(list[ShareCommandResult]).decode
