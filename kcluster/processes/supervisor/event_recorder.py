"""Describes what happens in a cluster as events, which `kcluster events` and the TUI show.

    traces of server processes --.
    starts, ends, commands ------+--> EventRecorder --> journal on disk, and following clients

No server depends on these events. The supervisor learns from them which logs have failed, and
which elections were unclean.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Sequence

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.basics.wording import printable
from kcluster.core import traces as t
from kcluster.observe.event_texts import describe_trace
from kcluster.observe.event_traces import SupervisorTrace
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.monitoring import refusal_key

CONTROLLER_DECISIONS = (t.IsrShrunk, t.IsrExpanded, t.IsrRefused)
"""The controller traces these when it decides. Leaders trace them again when they learn of the
decision, and those repetitions are left out."""

REFUSALS_MAX = 200
"""How many refusals are remembered, so that the same refusals of further brokers are left out."""


class EventRecorder:
    def __init__(self, next_seq: int, on_events: Callable[[Sequence[ClusterEvent]], None]) -> None:
        """Create a recorder that numbers events from `next_seq` on, and passes new events to
        `on_events` in order."""
        self.next_seq = next_seq
        self.counts: Counter[str] = Counter()
        """Number of events of each kind since the supervisor started."""
        self._on_events = on_events
        self._refusals: deque[tuple[str, str]] = deque(maxlen=REFUSALS_MAX)

    def add_supervisor_event(
        self,
        trace: SupervisorTrace,
        text: str,
        *,
        broker: int,
        incarnation: int,
        at_ms: int,
        monotonic_ns: int,
        tp: TopicPartition | None = None,
    ) -> None:
        """Record something that the supervisor itself did or saw."""
        action = ClusterEvent(
            seq=self._take_seq(),
            at_ms=at_ms,
            monotonic_ns=monotonic_ns,
            process=SUPERVISOR,
            incarnation=incarnation,
            type=trace.event_type,
            event=trace.__class__.__name__,
            text=text,
            topic=tp.topic if tp else "",
            partition=tp.partition if tp else -1,
            broker=broker,
            fields=msgspec.to_builtins(trace),
        )
        self._publish_events([action])

    def add_traces(
        self,
        process: int,
        incarnation: int,
        wall_ms: int,
        monotonic_ns: int,
        traces: Sequence[t.Trace],
    ) -> None:
        """Convert a batch of traces from a server process to cluster events, and publish them."""
        events = []
        for trace in traces:
            if process != COORDINATOR and isinstance(trace, CONTROLLER_DECISIONS):
                continue
            if isinstance(trace, t.RequestRefused):
                key = refusal_key(trace.client_id, trace.description)
                if key in self._refusals:
                    continue
                self._refusals.append(key)
            described = describe_trace(trace)
            if described is None:
                continue
            type, text = described
            fields = msgspec.structs.asdict(trace)
            topic = str(fields.pop("topic", ""))
            partition = fields.pop("partition", -1)
            if not topic:
                # Traces of group loading name a partition of __consumer_offsets, but no topic.
                partition = -1
            broker = fields.get("broker_id", -1)
            events.append(
                ClusterEvent(
                    seq=self._take_seq(),
                    at_ms=wall_ms,
                    monotonic_ns=monotonic_ns,
                    process=process,
                    incarnation=incarnation,
                    type=type,
                    event=trace.__class__.__name__,
                    text=printable(text),
                    topic=topic,
                    partition=partition,
                    broker=broker,
                    fields=fields,
                )
            )
        if events:
            self._publish_events(events)

    def _publish_events(self, events: Sequence[ClusterEvent]) -> None:
        self.counts.update(event.event for event in events)
        self._on_events(events)

    def _take_seq(self) -> int:
        self.next_seq += 1
        return self.next_seq - 1
