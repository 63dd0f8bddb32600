"""The history of a partition with the cause of each change, as `kcluster why` shows it. No I/O.

    events --> sorted by time --> what each process was doing (ProcessHistories)
                              '-> changes of the partition, each with a chain of causes

Gaps are shown as gaps: a journal that begins later than the partition, missing events, and a change
whose cause no event contains (UNKNOWN).
"""

from __future__ import annotations

import heapq
import itertools
from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import attrgetter, itemgetter

import msgspec

from kcluster.core.traces import Cause
from kcluster.model import NO_LEADER, TopicPartition, counted
from kcluster.observe.leaderships import UNSAFE_SOURCES, Leadership, Leaderships
from kcluster.observe.process_history import UNKNOWN, Clock, ProcessHistories, is_one_decision, ms
from kcluster.wire.events import ClusterEvent, first_after_loss

FENCINGS = (Cause.PROCESS_ENDED, Cause.SESSION_EXPIRED, Cause.BROKER_RESTARTED)
"""Causes of changes that follow from the fencing of a broker."""

SOURCES = {
    "elr": "elected from the ELR",
    "unclean": "elected uncleanly, so records may be missing",
    "lossy": "elected for the longest log that was left, so records may be missing",
    "preferred": "the preferred leader",
}
"""By the `source` of an election: how the new leader was chosen."""

BOOTED_NS = 60 * 10**9
"""When the monotonic time falls by more than this from one event to the next, the machine has
booted. Events of several processes may be out of order by less."""


class Change(msgspec.Struct, frozen=True):
    seq: int
    at_ms: int
    """Wall clock."""
    kind: str
    """created, deleted, leader, isr, leads, committed, truncated, lost, offline or reassign; gap
    where events are missing."""
    text: str
    causes: list[str] = []
    """A chain with the nearest cause first. Empty for a change that needs no explanation."""
    leader: int = NO_LEADER
    """The leader after the change; -1 when there is none or it is not known."""
    leader_epoch: int = -1
    isr: list[int] = []
    high_watermark: int = -1
    """The last one that an event reported."""

    def __str__(self) -> str:
        return ": ".join([self.text, *self.causes])


class History(msgspec.Struct, frozen=True):
    topic: str
    partition: int
    is_whole: bool
    """Whether it begins with the creation of the partition."""
    journal_begins_ms: int
    """From this wall time on, the journal has the events of partitions."""
    changes: list[Change]
    leaderships: list[Leadership]
    earlier_ends: list[Change] = []
    """The last end of each process before `journal_begins_ms`, as changes of the kind `ended`. What
    followed from them for the partition is not known. Empty if the history is whole."""


def empty_history(events: Sequence[ClusterEvent], tp: TopicPartition, clock: Clock) -> History:
    """The history of a partition without any of its changes. `events` are in journal order."""
    first = first_after_loss(events)
    if first is None:
        return History(*tp, False, events[0].at_ms if events else 0, [], [])
    processes, ends = ProcessHistories(clock), {}
    for event in itertools.takewhile(lambda event: event.seq < first.seq, events):
        processes.apply(event)
        if event.event == "Died":
            text, cause = f"{event.subject} ended", processes.end(event.broker)
            ends[event.broker] = Change(event.seq, event.at_ms, "ended", text, [cause])
    return History(*tp, False, first.at_ms, [], [], sorted(ends.values(), key=attrgetter("seq")))


def explain(events: Iterable[ClusterEvent], tp: TopicPartition, clock: Clock) -> History | None:
    """The history of `tp`, or None when no event is about it. `events` are in journal order."""
    return explain_all(events, [tp], clock).get(tp)


def explain_all(
    events: Iterable[ClusterEvent], tps: Iterable[TopicPartition], clock: Clock
) -> dict[TopicPartition, History]:
    """The histories of several partitions, without those that no event is about."""
    journal = list(events)
    ordered = sort_by_time(journal)
    gaps = [
        (earlier, later)
        for earlier, later in itertools.pairwise(journal)
        if later.seq > earlier.seq + 1
    ]
    wanted = set(tps)
    own: dict[TopicPartition, list[tuple[int, ClusterEvent]]] = {tp: [] for tp in wanted}
    shared: dict[str, list[tuple[int, ClusterEvent]]] = {tp.topic: [] for tp in wanted}
    for place, event in enumerate(ordered):
        tp = TopicPartition(event.topic, event.partition)
        if tp in wanted:
            own[tp].append((place, event))
        elif not event.topic:
            for several in shared.values():
                several.append((place, event))
        elif event.partition < 0 and event.topic in shared:
            shared[event.topic].append((place, event))
    found = {}
    for tp in sorted(wanted):
        merged = heapq.merge(own[tp], shared[tp.topic], key=itemgetter(0))
        partition = _PartitionHistory(tp, clock, own[tp])
        for _, event in merged:
            partition.apply(event)
        if partition.is_known:
            empty = empty_history(journal, tp, clock)
            found[tp] = msgspec.structs.replace(
                empty,
                is_whole=partition.is_whole,
                changes=_with_gaps(partition.changes, gaps),
                leaderships=partition.leaderships.found,
                earlier_ends=[] if partition.is_whole else empty.earlier_ends,
            )
    return found


def sort_by_time(events: Sequence[ClusterEvent]) -> list[ClusterEvent]:
    """In the order in which things happened. The journal has them in the order of their arrival."""
    boots, boot, newest = {}, 0, 0
    for event in events:
        if event.monotonic_ns < newest - BOOTED_NS:
            boot, newest = boot + 1, 0
        newest = max(newest, event.monotonic_ns)
        boots[event.seq] = boot
    return sorted(events, key=lambda event: (boots[event.seq], event.monotonic_ns, event.seq))


def _with_gaps(
    changes: Sequence[Change], gaps: Iterable[tuple[ClusterEvent, ClusterEvent]]
) -> list[Change]:
    """Adds a change of kind `gap` where sequence numbers are missing: between the two events of
    each of `gaps`. Events that are missing before the first change do not matter."""
    found = list(changes)
    for earlier, later in gaps:
        count = later.seq - earlier.seq - 1
        at = next((at for at, change in enumerate(found) if change.seq > earlier.seq), len(found))
        if at > 0:
            text = "one event is missing" if count == 1 else f"{count} events are missing"
            gap = msgspec.structs.replace(
                found[at - 1], seq=earlier.seq + 1, at_ms=earlier.at_ms, kind="gap",
                text=f"{text} in the journal", causes=[],
            )  # fmt: skip
            found.insert(at, gap)
    return found


class _PartitionHistory:
    """Builds the changes of one partition, event by event."""

    def __init__(
        self, tp: TopicPartition, clock: Clock, own: Sequence[tuple[int, ClusterEvent]]
    ) -> None:
        """`own` has the events about the partition."""
        self.is_known = False
        self.is_whole = False
        self.changes: list[Change] = []
        self._tp = tp
        self._processes = ProcessHistories(clock)
        self._elections: dict[tuple[int, int, int], ClusterEvent] = {
            _decision(event): event for _, event in own if event.event == "Elected"
        }
        self._unfenced: dict[tuple[int, int, int], list[int]] = defaultdict(list)
        self._fenced: dict[tuple[int, int, int], list[int]] = defaultdict(list)
        self.leaderships = Leaderships()
        self._begin_anew()

    def _begin_anew(self) -> None:
        self.leaderships.begin_anew()
        self._leader: int | None = None
        self._epoch: int | None = None
        self._isr: list[int] | None = None
        self._high_watermark = -1
        self._elected: ClusterEvent | None = None
        self._moving: ClusterEvent | None = None
        """The last event of a reassignment."""
        self._added: dict[int, ClusterEvent] = {}
        self._behind: dict[int, ClusterEvent] = {}
        self._offline: dict[int, ClusterEvent] = {}
        self._left: dict[int, ClusterEvent] = {}
        self._joined: dict[int, ClusterEvent] = {}
        self._follows: dict[int, int] = {}
        self._lost: dict[int, int] = {}
        """{first offset: end} of records that are known to be lost."""

    def apply(self, event: ClusterEvent) -> None:
        if event.topic != self._tp.topic:
            self._processes.apply(event)
            if event.event == "BrokerUnfenced":
                self._unfenced[_decision(event)].append(event.broker)
            elif event.event == "BrokerFenced":
                self._fenced[_decision(event)].append(event.broker)
        elif event.event == "TopicCreated":
            self._created(event)
        elif event.event == "TopicDeleted":
            if self.is_known:
                self._add(event, "deleted", "deleted")
                self._begin_anew()
        elif event.partition == self._tp.partition:
            self.is_known = True
            self._changed(event)

    def _add(self, event: ClusterEvent, kind: str, text: str, causes: Sequence[str] = ()) -> None:
        self.changes.append(
            Change(
                event.seq,
                event.at_ms,
                kind,
                text,
                list(causes),
                NO_LEADER if self._leader is None else self._leader,
                -1 if self._epoch is None else self._epoch,
                self._isr or [],
                self._high_watermark,
            )
        )

    def _created(self, event: ClusterEvent) -> None:
        partitions, replicas = event.fields["partitions"], event.fields["replication_factor"]
        if int(str(partitions)) <= self._tp.partition:
            return
        self.is_known = True
        self._begin_anew()
        if not self.changes:
            self.is_whole = True
        count = counted(int(str(partitions)), "partition")
        self._add(event, "created", f"created: {count}, replication factor {replicas}")

    def _changed(self, event: ClusterEvent) -> None:
        fields = event.fields
        match event.event:
            case "Elected":
                self._new_leader(event)
            case "IsrShrunk" | "IsrExpanded":
                self._new_isr(event)
            case "FellBehind":
                self._behind[event.broker] = event
            case "BecameLeader":
                self._leads(event)
            case "BecameFollower":
                self._follows[event.process] = int(str(fields["leader"]))
            case "FirstCommitted":
                self._high_watermark = int(str(fields["high_watermark"]))
                after = f" {ms(self._elected, event)} after the election" if self._elected else ""
                text = f"first records of epoch {fields['leader_epoch']} committed{after}"
                self._add(event, "committed", f"{text}, high watermark {self._high_watermark}")
            case "Truncated":
                self._truncated(event)
            case "ReassignmentStarted" | "ReassignmentCompleted" | "ReassignmentCancelled":
                self._reassigned(event)
            case "LogOffline":
                self._offline[event.process] = event
                text = f"the log of broker {event.process} went offline"
                self._add(event, "offline", text, [str(fields["cause"])])

    def _truncated(self, event: ClusterEvent) -> None:
        end, begin = (int(str(event.fields[name])) for name in ("from_offset", "to_offset"))
        leader = self._follows.get(event.process, NO_LEADER)
        name = f"leader {leader}" if leader != NO_LEADER else "its leader"
        self._add(
            event,
            "truncated",
            f"broker {event.process} truncated its log from {end} to {begin}",
            [f"from there on it differed from the log of {name}"],
        )
        # Other replicas may have had the same records.
        first = self._lost.get(begin, begin)
        if end > first:
            self._lost[begin] = end
            self._losses(event, first, end)

    def _losses(self, event: ClusterEvent, first: int, end: int) -> None:
        """The records from `first` up to `end`, exclusive, are in no log any more."""
        one = end == first + 1
        records = f"{counted(end - first, 'record')} {'is' if one else 'are'} gone"
        offsets = f"offset {first}" if one else f"offsets {first} to {end - 1}"
        told = f"was told that {'it was' if one else 'they were'} written"
        left = self._left.get(event.process)
        if any(
            begun.source in UNSAFE_SOURCES
            for begun in self.leaderships.found
            if left is None or begun.at_ms >= left.at_ms
        ):
            why = f"even a producer with acks=all may have been {told[4:]}"
        else:
            why = (
                f"a producer with acks=1 {told}, so {'it is' if one else 'they are'} lost;"
                f" one with acks=all was not, and sends {'it' if one else 'them'} again"
            )
        self._add(event, "lost", f"{records}, {offsets}", [why])

    def _reassigned(self, event: ClusterEvent) -> None:
        fields = event.fields
        self._moving = event
        if event.event == "ReassignmentStarted":
            self._added |= dict.fromkeys(_ids(fields["adding"]), event)
            text = f"reassignment started: replicas {_list(fields['before'])}"
            self._add(event, "reassign", f"{text} → {_list(fields['target'])}")
            return
        if fields["leader"] == self._leader and self._epoch is not None:
            # When replicas are removed, the leader stays but gets a new epoch.
            self._epoch = int(str(fields["leader_epoch"]))
        is_done = event.event == "ReassignmentCompleted"
        text = f"reassignment {'complete' if is_done else 'cancelled'}"
        self._add(event, "reassign", f"{text}: replicas {_list(fields['replicas'])}")

    # --- leaders --------------------------------------------------------------------------

    def _leads(self, event: ClusterEvent) -> None:
        epoch = int(str(event.fields["leader_epoch"]))
        if self._epoch is None:
            self._leader, self._epoch = event.process, epoch
            if not self.changes and epoch == 0:
                self.is_whole = True
        elif epoch > self._epoch:
            self._skip_to(event, event.process, epoch)
        self._high_watermark = int(str(event.fields.get("high_watermark", -1)))
        text = f"broker {event.process} became leader in epoch {epoch}"
        if self._elected is not None and self._elected.fields["leader_epoch"] == epoch:
            text += f", {ms(self._elected, event)} after its election"
        text += f"; log end offset {event.fields['log_end_offset']}"
        if self._high_watermark >= 0:
            text += f", high watermark {self._high_watermark}"
        self._add(event, "leads", text)
        self.leaderships.began(event, epoch)

    def _skip_to(self, event: ClusterEvent, leader: int, epoch: int) -> None:
        """Adds a change of the leader whose election is not in the journal."""
        text = f"leader {_id(self._leader)} → {_id(leader)}, epoch {self._epoch} → {epoch}"
        self._leader, self._epoch, self._elected = leader, epoch, None
        self._add(event, "leader", text, [UNKNOWN])
        self.leaderships.elected(epoch, "", [UNKNOWN])

    def _new_leader(self, event: ClusterEvent) -> None:
        fields = event.fields
        before, leader = int(str(fields["before"])), int(str(fields["leader"]))
        epoch = int(str(fields["leader_epoch"]))
        if self._epoch is not None and (self._epoch, self._leader) != (epoch - 1, before):
            self._skip_to(event, before, epoch - 1)
        self._leader, self._epoch, self._elected = leader, epoch, event
        source = str(fields["source"])
        text = f"leader {_id(before)} → {_id(leader)}, epoch {epoch - 1} → {epoch}"
        if how := SOURCES.get(source):
            text += f", {how}"
        causes = self._why_elected(event, before, leader)
        self._add(event, "leader", text, causes)
        self.leaderships.elected(epoch, source, causes)

    def _why_elected(self, event: ClusterEvent, before: int, leader: int) -> list[str]:
        cause = event.fields.get("cause")
        processes = self._processes
        match cause:
            case Cause.REBALANCED:
                joined = self._joined.get(leader)
                after = f" after {ms(joined, event)} in the ISR" if joined else ""
                return [f"moved back automatically{after}"]
            case Cause.REQUESTED:
                return ["requested by elect-leaders"]
            case Cause.REASSIGNED:
                return self._why_moved(before)
            case Cause.CONFIG_CHANGED:
                return ["a config of the topic or the cluster was changed"]
            case Cause.CANDIDATE_RETURNED:
                if leader in self._unfenced[_decision(event)]:
                    first = f"there was no leader until broker {leader} was unfenced"
                    return [first, *self._since_registration(leader)]
                return ["there was no leader until a broker could lead again"]
            case Cause.NOT_BACK_IN_TIME:
                if before == NO_LEADER:
                    return processes.start("waited for its brokers before it elected leaders")
                return processes.absence(before)
        if before == NO_LEADER:
            gone = self._fenced[_decision(event)]
            if cause in FENCINGS and gone:
                chain = processes.fencing(gone[0], event)
                return ["there was no leader, and no other replica to wait for", *chain]
            return [UNKNOWN]
        return self._why_removed(event, before)

    def _since_registration(self, id: int) -> list[str]:
        history = self._processes[id]
        if history.registered is None or history.unfenced is None:
            return []
        return [f"{ms(history.registered, history.unfenced)} after it registered"]

    # --- the ISR --------------------------------------------------------------------------

    def _new_isr(self, event: ClusterEvent) -> None:
        before, isr = _ids(event.fields["before"]), _ids(event.fields["isr"])
        if self._isr is not None and sorted(self._isr) != sorted(before):
            text = f"ISR {_set(self._isr)} → {_set(before)}"
            self._isr = before
            self._add(event, "isr", text, [UNKNOWN])
        self._isr = isr
        gone = [id for id in before if id not in isr]
        come = [id for id in isr if id not in before]
        causes = [self._why_removed(event, id) for id in gone]
        causes += [self._why_added(event, id) for id in come]
        for id in gone:
            self._left[id] = event
        for id in come:
            self._joined[id] = event
        # When several replicas change at once, their chains become one text.
        chain = causes[0] if len(causes) == 1 else ["; ".join(": ".join(one) for one in causes)]
        self._add(event, "isr", f"ISR {_set(before)} → {_set(isr)}", chain)

    def _why_removed(self, event: ClusterEvent, id: int) -> list[str]:
        """Why the broker lost its leadership or its place in the ISR."""
        processes = self._processes
        match event.fields.get("cause"):
            case cause if cause in FENCINGS:
                return processes.fencing(id, event)
            case Cause.SHUTTING_DOWN:
                return processes.shutdown(id, event)
            case Cause.FELL_BEHIND:
                return self._lag(event, id)
            case Cause.RECORDS_LOST:
                return processes.loss(id)
            case Cause.REASSIGNED:
                return self._why_moved(id)
            case Cause.NOT_BACK_IN_TIME:
                return processes.absence(id)
            case Cause.LOG_FAILED:
                first, offline = f"the log of broker {id} failed", self._offline.get(id)
                if offline is None:
                    return [first, UNKNOWN]
                return [first, str(offline.fields["cause"]), *processes.disk_fault(id, offline)]
        return [UNKNOWN]

    def _why_moved(self, id: int) -> list[str]:
        """Why the broker no longer has a replica of the partition."""
        first = f"broker {id} no longer has a replica"
        if self._moving is None:
            return [first, UNKNOWN]
        if self._moving.event == "ReassignmentCancelled":
            return [first, "the reassignment that had added it was cancelled"]
        return [first, f"reassigned to replicas {_list(self._moving.fields['replicas'])}"]

    def _lag(self, event: ClusterEvent, id: int) -> list[str]:
        behind = self._behind.pop(id, None)
        found = [f"broker {id} fell behind"]
        if behind is None:
            return [*found, "the journal does not say how far"]
        fields = behind.fields
        behind_ms = int(str(fields["behind_ms"]))
        held = int(str(fields["log_end_offset"]))
        leader_end = fields["leader_log_end_offset"]
        if held >= 0:
            text = f"it was at offset {held} of {leader_end}"
        else:
            text = f"it had reported no position, with the leader at offset {leader_end}"
        found.append(
            f"{text} and had not caught up for {behind_ms:,} ms" if behind_ms >= 0 else text
        )
        leader = NO_LEADER if self._leader is None else self._leader
        return found + self._processes.silence(id, leader, event, max(behind_ms, 0))

    def _why_added(self, event: ClusterEvent, id: int) -> list[str]:
        """Why the broker was added to the ISR."""
        elected = self._elections.get(_decision(event))
        if elected is not None and is_one_decision(elected, event):
            source = str(elected.fields["source"])
            if elected.fields["leader"] == id and source in ("elr", "unclean", "lossy"):
                return [f"broker {id} was {SOURCES[source]}"]
        added, left = self._added.get(id), self._left.get(id)
        if added is not None and (left is None or left.seq < added.seq):
            return [f"broker {id} caught up, {ms(added, event)} after a reassignment had added it"]
        return self._processes.catching_up(id, left, event)


def _decision(event: ClusterEvent) -> tuple[int, int, int]:
    """A key that all events of one turn of a process share."""
    return event.process, event.incarnation, event.monotonic_ns


def _ids(value: str | int | bool | list[int]) -> list[int]:
    assert isinstance(value, list)
    return value


def _id(broker: int | None) -> str:
    return "none" if broker in (None, NO_LEADER) else str(broker)


def _list(value: str | int | bool | list[int]) -> str:
    """Replicas in the order of the assignment, the preferred leader first."""
    return ",".join(map(str, _ids(value)))


def _set(ids: Sequence[int]) -> str:
    return "{" + ",".join(str(id) for id in sorted(ids)) + "}"
