"""Records the history of a run: the steps that kcluster takes, and what the brokers see."""

from __future__ import annotations

import copy
import itertools
import time
from collections import Counter
from typing import Any, Final

from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.cluster import Cluster
from kcluster.errors import ApiError
from kcluster.tools.trials.program_checks.history import (
    Committed,
    Event,
    Exited,
    History,
    InputGiven,
    Reading,
    Started,
    Worked,
    Written,
)
from kcluster.tools.trials.program_checks.libraries import ClientProfile, Place, find_signs
from kcluster.tools.trials.program_checks.waiting import Progress
from kcluster.tools.trials.proxies.dependencies import DependencyRelays
from kcluster.tools.trials.runs.feeders import Feeder
from kcluster.tools.trials.runs.program_instance import ProgramInstance
from kcluster.tools.trials.runs.shared_setup import SharedSetup

CLIENTS_S: Final = 1.0
"""How often the clients are listed; less often when the program is quiet."""

REGISTRY_TOPIC: Final = "_schemas"

_LASTING_FIELDS: Final = (
    "is_job",
    "kept_cluster",
    "written",
    "partition_counts",
    "groups",
    "has_group",
    "is_share_group",
    "clients",
    "signs",
    "client_ids",
    "served_requests",
    "refused_requests",
)
"""The fields of a history that hold for the whole run."""


class Recorder:
    def __init__(
        self,
        history: History,
        *,
        setup: SharedSetup,
        cluster: Cluster,
        feeder: Feeder,
        dependencies: DependencyRelays,
        first_instance: ProgramInstance,
    ) -> None:
        self.history = history
        self.progress = Progress()
        self.ends: dict[TopicPartition, int] = {}
        """The high watermarks of all topics but the internal ones, without the input records."""
        self._setup = setup
        self._cluster = cluster
        self._feeder = feeder
        self._dependencies = dependencies
        self._first_instance = first_instance
        self._begun_s = time.monotonic()
        self._listed_s = 0.0
        self._position = feeder.position
        self._sink_result_count = 0
        self._new_request_count = 0
        self._assignors: set[str] = set()

    @property
    def now_s(self) -> float:
        """The time since the run began."""
        return round(time.monotonic() - self._begun_s, 3)

    def begin_history(self, history: History) -> None:
        """Go on in a new history. It begins with all input so far as one portion, and with what is
        known of the program."""
        earlier = self.history
        progress = self.progress
        for name in _LASTING_FIELDS:
            setattr(history, name, copy.copy(getattr(earlier, name)))
        self.history = history
        self.progress = Progress()
        if earlier.events_of(Started):
            self.record(Started, cause="first")
        if progress.is_reading:
            self.record(Reading)
        if lines := earlier.lines_given():
            self.record(InputGiven, lines=lines)
        if progress.has_committed:
            self.record(Committed, extent=progress.extent)
        if progress.exit:
            self.record(Exited, code=progress.exit.code, is_orderly=progress.exit.is_orderly)

    def record(self, kind: type[Event], text: str = "", **fields: Any) -> None:
        """Add an event that happens now. Of the signs of work in a row, only the last of each kind
        is kept."""
        event = kind(at_s=self.now_s, text=text, **fields)
        events = self.history.events
        if isinstance(event, Written | Worked):
            start = len(events)
            while start and isinstance(events[start - 1], Written | Worked):
                start -= 1
            events[start:] = [old for old in events[start:] if not isinstance(old, kind)]
        events.append(event)
        self.progress.apply(event)

    def observe(self) -> None:
        """Record what the program has written and committed since the last call."""
        sink_result_count = sum(len(sink.results) for sink in self._dependencies.sinks.values())
        if sink_result_count != self._sink_result_count:
            self._sink_result_count = sink_result_count
            self.record(Written)
        if self._dependencies.new_request_count != self._new_request_count:
            self._new_request_count = self._dependencies.new_request_count
            self.record(Worked)
        self._observe_failed_request()
        if self.history.trial is None:
            self.history.protocols = self._dependencies.protocols
            self.history.dependency_errors = [
                replace(error, text=self._setup.mask.hide_in_output(error.text, 0))
                for error in self._dependencies.server_errors
            ]
        try:
            self._feeder.refresh_progress()
            self._observe_commits()
            self._observe_topics()
        except ApiError:  # A leader is being elected, so a write may go unseen.
            self.record(Written)
            return
        if self.now_s - self._listed_s >= max(CLIENTS_S, self.progress.quiet_s(self.now_s) / 2):
            self.observe_clients()

    def _observe_failed_request(self) -> None:
        """Note whether the request of the fault point has come again. That decides which values
        are explained, and so whether the run still has to wait for results."""
        trial = self.history.trial
        fault = trial.point_fault if trial else None
        if fault and (relay := self._dependencies.relays.get(fault.point.target.name)):
            self.history.has_abandoned_request = relay.has_abandoned_request

    def _observe_commits(self) -> None:
        feeder = self._feeder
        history = self.history
        history.groups = [group.group for group in feeder.groups] or history.groups
        history.has_group = feeder.has_group
        history.is_share_group |= feeder.is_share_group
        self._assignors |= {group.protocol for group in feeder.groups}
        position = feeder.position
        is_new = position != self._position
        self._position = position
        if feeder.has_commits or self.progress.has_committed:
            has_markers = any(client.is_transactional for client in history.clients)
            extent = feeder.commit_extent(has_markers=has_markers)
            if is_new or extent is not self.progress.extent:
                self.record(Committed, extent=extent, is_new=is_new)

    def _observe_topics(self) -> None:
        admin = self._cluster._own_admin
        topics = [topic for topic in admin.topics() if topic.name != REGISTRY_TOPIC]
        offsets = admin.offsets(
            TopicPartition(topic.name, partition.index)
            for topic in topics
            for partition in topic.partitions
        )
        given_offsets = self._feeder.offsets
        ends = {
            tp: max(end.offset - len(given_offsets.get(tp, ())), 0) for tp, end in offsets.items()
        }
        watched = self._setup.plan.outputs or {topic.name for topic in topics}
        if any(end != self.ends.get(tp, 0) for tp, end in ends.items() if tp.topic in watched):
            self.record(Written)
        self.ends = ends
        written: Counter[str] = Counter()
        for tp, end in ends.items():
            written[tp.topic] += end
        seed_records = self._setup.cluster_spec.seed_records
        written -= Counter({topic: len(records) for topic, records in seed_records.items()})
        written -= Counter({file.topic: len(file.records) for file in self._setup.lookups})
        self.history.written = dict(written)
        self.history.partition_counts = {topic.name: len(topic.partitions) for topic in topics}

    def observe_clients(self) -> None:
        """Add the program's clients and their requests. A broker forgets them when it is killed."""
        self._listed_s = self.now_s
        history = self.history
        producers = self._cluster.producer_connections()  # also those that were closed
        connections = list(itertools.chain(producers.values(), *self._cluster.clients().values()))
        history.client_ids |= {connection.client_id for connection in connections}
        history.clients |= {ClientProfile.from_connection(connection) for connection in connections}
        history.signs |= find_signs(
            {
                Place.CLIENT_ID: history.client_ids,
                Place.GROUP_ID: history.groups,
                Place.ASSIGNOR: self._assignors,
                Place.ARGUMENT: self._setup.plan.program,
                Place.OUTPUT: [self._first_instance.output_head()],
            }
        )
        requests = self._cluster._client_requests()
        history.served_requests.update(requests.served)
        history.refused_requests.update(requests.refused)
        history.unknown_topics.update(requests.unknown_topics)
        history.out_of_range_topics.update(requests.out_of_range_topics)
        for connection in connections:
            history.read_topics.update(connection.reads_from, connection.polls_offsets_of)
        members = [member for group in self._feeder.groups for member in group.members]
        history.read_topics.update(tp.topic for member in members for tp in member.partitions)
