"""Transactions before and after a power loss, for any client on a real or simulated cluster.

Each transactional id writes to a partition of its own in `orders`, and has the number of that
partition as its name. Each transaction has one record, whose value says what became of it.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import count
from random import Random

from kcluster.wire.records.batches import iter_batches, read_records
from kcluster.wire.records.markers import read_marker


def committed_values(log):
    """Return the values that have a commit marker, also behind a hanging transaction."""
    undecided = defaultdict(list)
    values = []
    for position, header in iter_batches(memoryview(log)):
        batch = log[position : position + header.size]
        if header.is_control:
            ended = undecided.pop(header.producer_id, [])
            if read_marker(batch).is_commit:
                values += ended
        else:
            [record] = read_records(batch)
            undecided[header.producer_id].append(bytes(record.value).decode())
    return values


class Refused(Exception):
    """A producer has got an error, and has aborted its transaction if it could."""


class Sweep:
    def __init__(self, start_producer, *, ids, seed):
        """`start_producer(id)` returns an object with `write(value)`, which begins a transaction,
        and `end(commits=...)`. Both raise Refused."""
        self.start_producer = start_producer
        self.producers = {id: start_producer(id) for id in range(ids)}
        self.random = Random(seed)
        self.numbers = count()
        self.open = set()
        self.committed = {}
        """The values that each id has committed since the last recovery."""

    def write_before_the_fault(self):
        for id in self.producers:
            for _ in range(self.random.randint(1, 4)):
                if self.random.random() < 0.4:
                    self.producers[id] = self.start_producer(id)
                commits = self.random.random() < 0.5
                self._write(id, "earlier" if commits else "aborted")
                self.producers[id].end(commits=commits)
            if self.random.random() < 0.3:
                self._write(id, "aborted")
                self.open.add(id)

    def write_after_the_recovery(self, *, uses_old_producers=True):
        """Let half of the old producers go on, and then start a new one for each id. Return how
        many attempts of the old producers and of the new ones were refused."""
        self.committed = {id: [] for id in self.producers}
        old_refused = 0
        new_refused = 0
        for id in self.producers:
            if uses_old_producers and id % 2:
                old_refused += not self._try_to_commit(id)
            self.open.discard(id)
            self.producers[id] = self.start_producer(id)
            new_refused += not self._try_to_commit(id)
            assert self._try_to_commit(id), f"the new producer of {id} cannot commit"
        return old_refused, new_refused

    def check(self, read, *, already_committed):
        """Check what `read_committed` has `read` in each partition. `already_committed` has the
        values that had a commit marker before the first transaction after the recovery."""
        for id, expected in self.committed.items():
            found = [value for value in read[id] if value not in already_committed]
            assert found == expected, f"{id} has committed {expected}, and {found} was read"

    def _write(self, id, kind):
        value = f"{kind}-{next(self.numbers)}"
        self.producers[id].write(value)
        return value

    def _try_to_commit(self, id):
        try:
            if id in self.open:
                self.producers[id].end(commits=False)
            value = self._write(id, "later")
            self.producers[id].end(commits=True)
        except Refused:
            return False
        self.committed[id].append(value)
        return True
