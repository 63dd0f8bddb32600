"""Raises the offsets, epochs and producer ids in restored metadata above all that were used.

Clients that keep running after the restore have leader epochs and producer ids that the snapshot
lacks. A client ignores metadata with an older leader epoch than it knows, and two producers with
one id would be taken for the same producer (INV-14). So these numbers must never go back.

They are derived from one number, an offset above all records of the present metadata log:

    offsets         continue above it. Broker epochs are offsets, so none is given twice
    leader epochs   are raised to it. Each new leader epoch takes a record, so it is not higher than
                    the offset of that record
    producer ids    continue after `PRODUCER_ID_BLOCK` ids for each offset up to it, because each
                    block of ids takes a record, too

Transactional producers with an older id are fenced (TXN-5). Records of their present transaction
may be missing from the snapshot, so a commit would keep only a part of it.

Sources: KIP-320 for leader epochs, `Metadata.java` and librdkafka's `rdkafka_topic.c` for how
clients treat older epochs.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kcluster.core.metadata import segments, snapshot
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.core.metadata.metadata_log import DIRECTORY, MetadataLog
from kcluster.core.metadata.records import PRODUCER_ID_BLOCK
from kcluster.core.turn import Files, Turn
from kcluster.errors import CorruptLogError


def build_restored_log(
    saved: Files,
    present: Files,
    now_ms: int,
    applied_offset: int = 0,
    kept_topics: Sequence[str] = (),
) -> dict[str, bytes]:
    """Return the files of the restored metadata log, by path.

    The restored log has the metadata of the log in `saved`, and continues after the log in
    `present` and after `applied_offset`. `now_ms` is the real time. The `kept_topics` get no
    retention by time. Raises CorruptLogError when the saved log is damaged."""
    image = MetadataLog(saved, 0).load(Turn())
    offset = max(image.next_offset, _offset_beyond_log(present), applied_offset)
    image.next_offset = offset + 1
    image.next_producer_id = image.next_offset * PRODUCER_ID_BLOCK
    image.fenced_producer_ids_end = image.next_producer_id
    image.restored_ms = now_ms + image.clock.ahead_ms
    for topic in image.topics.values():
        for index, state in topic.partitions.items():
            topic.partitions[index] = msgspec.structs.replace(state, leader_epoch=offset)
    for name in kept_topics:
        image.configs.setdefault((TOPIC_RESOURCE, name), {})["retention.ms"] = "-1"
    # The cluster may be a new one, whose incarnations begin again.
    image.responses.clear()
    for broker in image.brokers.values():
        broker.incarnation = 0
    return {
        f"{DIRECTORY}/{snapshot.file_name(image.next_offset)}": snapshot.encode_snapshot(image),
        f"{DIRECTORY}/{segments.file_name(image.next_offset)}": b"",
    }


def _offset_beyond_log(files: Files) -> int:
    """Return an offset that no record of this metadata log has reached. It may be higher than
    necessary when the log is damaged."""
    try:
        return MetadataLog(files, 0).load(Turn()).next_offset
    except CorruptLogError:
        # A record takes more than one byte.
        return sum(
            base + max(files.size(f"{DIRECTORY}/{segments.file_name(base)}"), 0)
            for base in segments.base_offsets(files, DIRECTORY)[-1:]
        )
