"""Translates an offset of the source: to the target's offset of the first copied record at or after
it.

Between two pairs that are equally far apart on both sides, that is a subtraction. Elsewhere the
records since the earlier pair are counted in the source. The count is too low if the source has
removed some since they were copied, so the record is then looked up in the target, from there on.
"""

from __future__ import annotations

from kcluster.copying.partition import PartitionCopy
from kcluster.copying.reading import digest
from kcluster.copying.work import Work


def translate(copy: PartitionCopy, offset: int) -> Work[int | None]:
    """None if the copy has not reached this offset."""
    pairs = copy.pairs
    if pairs is None or offset > pairs.source:
        return None
    offset = max(offset, pairs.sources[0])
    if offset == pairs.source:
        return pairs.target
    source, target, source_end, target_end = pairs.around(offset)
    if source_end - source == target_end - target:
        return target + offset - source
    if offset == source or target == target_end:
        return target
    # Several records, because the target may have removed the first ones.
    following = yield from copy.read_source(offset, source_end).records()
    wanted = {digest(record) for record in following}
    if not wanted:
        return target_end
    del following
    before = copy.read_source(source, offset)
    while batch := (yield from before.batch()):
        target += batch.header.record_count if batch.is_whole else sum(map(len, batch.parts))
    candidates = copy.read_target(target, target_end if before.absent else target)
    while part := (yield from candidates.records()):
        for record in part:
            if digest(record) in wanted:
                return record.offset
    return target
