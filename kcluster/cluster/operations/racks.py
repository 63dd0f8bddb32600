"""Keeps the replicas of a partition in different racks (KIP-36).

The rule is the one by which `kcluster/core/controller/placement.py` places a new topic: each rack
gets one replica before any rack gets two, two before any gets three, and so on, as far as it has
brokers. Brokers without a rack count as one rack, so the rule decides nothing in a cluster without
racks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.core.metadata.image import ClusterImage

PARTITIONS_NAMED: Final = 3
"""How many partitions a warning names."""


@dataclass(frozen=True, slots=True)
class Racks:
    by_broker: Mapping[int, str]
    """The rack of each broker that has one."""

    @classmethod
    def from_image(cls, image: ClusterImage) -> Racks:
        return cls({id: broker.rack for id, broker in image.brokers.items() if broker.rack})

    def choose(
        self, count: int, candidates: Iterable[int], beside: Iterable[int] = ()
    ) -> list[int]:
        """Return `count` of the candidates for a partition that also has the replicas `beside`.

        Each is the first candidate in any of the racks that have the fewest replicas so far."""
        rack_of = self.by_broker.get
        in_rack = Counter(map(rack_of, beside))
        left = list(candidates)
        chosen = []
        for _ in range(count):
            best = min(left, key=lambda broker: in_rack[rack_of(broker)])
            left.remove(best)
            chosen.append(best)
            in_rack[rack_of(best)] += 1
        return chosen

    def allows_move(self, replicas: Iterable[int], source: int, target: int) -> bool:
        """Whether the replicas stay as far apart when the one on `source` moves to `target`."""
        rack_of = self.by_broker.get
        others = [rack_of(id) for id in replicas if id != source]
        return others.count(rack_of(target)) <= others.count(rack_of(source))

    def warning_for(self, targets: Mapping[TopicPartition, Sequence[int]]) -> str | None:
        """Return a warning that names the partitions with several replicas in one rack, or None if
        there is no such partition or no broker has a rack."""
        rack_of = self.by_broker.get
        crowded = [tp for tp, ids in targets.items() if len(set(map(rack_of, ids))) < len(ids)]
        if not crowded or not self.by_broker:
            return None
        names = join_truncated(map(str, sorted(crowded)), PARTITIONS_NAMED)
        text = (
            f"several replicas share a rack in {pluralize(len(crowded), 'partition')} ({names}),"
            " because the brokers that can take them are in too few racks"
        )
        if any(id not in self.by_broker for tp in crowded for id in targets[tp]):
            text += "; brokers without a rack count as one rack"
        return text


NO_RACKS: Final = Racks({})
