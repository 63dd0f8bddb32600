"""Made-up events of a consumer group that rebalances."""

from __future__ import annotations

from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.observe.rebalances import entry_lines, explain_group
from kcluster.wire.bus.events import from_journal_line, to_journal_line
from kcluster.wire.consumer_protocol import encode_assignment
from tests.support.core.coordinators.groups.consumer.harness import ConsumerStory
from tests.support.core.coordinators.groups.harness import Join, Sync
from tests.support.observe.fake_journal import FakeJournal, clock


class Traced(ConsumerStory):
    """Writes the traces to a journal, and ignores the answers."""

    def __init__(self) -> None:
        self.journal = FakeJournal()
        super().__init__()

    def play(self, *events: Any) -> Traced:
        for event in events:
            (self >> event).forget()
        return self

    def _take(self) -> None:
        self.journal.by(self.turn.now_ms, 1, *self.turn.traces)
        super()._take()

    def last(self) -> list[str]:
        return history_lines(self.journal)[-1]


def history_lines(journal: FakeJournal) -> list[list[str]]:
    """The lines of each entry, with the members named by their client ids alone."""
    events = [from_journal_line(to_journal_line(event, 1)) for event in journal.events]
    return [
        [" ".join(w for w in _words(line.text) if w[0] != "…").replace(" ,", ",") for line in lines]
        for lines in map(entry_lines, explain_group(events, "g", clock).entries)
    ]


def _words(text: str) -> list[str]:
    return text.replace(", ", " , ").split()


def orders(*numbers: int) -> list[TopicPartition]:
    return [TopicPartition("orders", number) for number in numbers]


def assign(**partitions_by_member: tuple[int, ...]) -> list[Sync]:
    """The requests of all members, of which a is the leader."""
    parts = {
        name: encode_assignment(orders(*numbers)) for name, numbers in partitions_by_member.items()
    }
    return [Sync(name, parts if name == "a" else {}) for name in partitions_by_member]


def two_members(instance: str | None = None, **timeouts: Any) -> Traced:
    a = Join("a", **timeouts)
    b = Join("b", instance=instance, **timeouts)
    return Traced().play(a, b, a, *assign(a=(0, 1), b=(2, 3)))
