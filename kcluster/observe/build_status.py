"""Builds the snapshot of a local cluster from what its processes report.

There are three sources: the supervisor (processes), the coordinator or, while it is down, any
broker (the metadata image with leaders and ISRs), and every broker (the state of its replicas).
They are queried once (`request_snapshot`), or push their changes (`watch.py`).
"""

from __future__ import annotations

import os
import time
from collections import defaultdict
from collections.abc import Container, Sequence

import msgspec

from kcluster.basics import clock
from kcluster.basics.addresses import format_address
from kcluster.basics.partitions import topic_id_text
from kcluster.basics.process_ids import COORDINATOR
from kcluster.config.releases import (
    CAPS_MIN_ISR,
    LIKE_KAFKA,
    effective_min_isr,
    is_before,
    parse_release,
)
from kcluster.core.metadata import records
from kcluster.core.metadata.image import (
    BROKER_RESOURCE,
    TOPIC_RESOURCE,
    BrokerImage,
    ClusterImage,
)
from kcluster.core.metadata.records import PartitionChanged
from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.hanging import HangingTransactions
from kcluster.observe.held_back import (
    TransactionsByProducer,
    find_blocking_transaction,
    last_stable_offset,
)
from kcluster.observe.loss_lists import count_by_partition, last_loss_times
from kcluster.observe.snapshot import (
    MIN_ISR,
    SCHEMA,
    UNCLEAN,
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    Key,
    PartitionStatus,
    ReplicaRole,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.supervisor_client.control import BusClient, ControlClient, running_brokers
from kcluster.wire.bus import control as c
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.world import process_table

SECOND_REQUEST_MS = 3_000
"""The timeout of a second request to brokers that run but did not respond within REQUEST_MS."""

REQUEST_MS = 1_000
"""The timeout of a request. It is short because a paused process never responds."""

READINGS_MAX = 3
"""How often brokers are asked while a transaction seems to hang (`hanging.py` has three steps), or
while processes change their states."""
READING_PAUSE_S = 0.01
"""The pause between these readings, which gives them different times."""
UNDECIDED_TRIES = 5
UNDECIDED_PAUSE_S = 0.2
"""A snapshot is taken this often, with this pause, while a transaction coordinator is moving."""


class BrokerReport(msgspec.Struct, eq=False):
    """What one broker has reported: its replicas, problems on its disk, and counters."""

    replicas: dict[Key, monitoring.ReplicaState]
    notices: list[str] = []
    counters: monitoring.BrokerCounters | None = None
    transactions: list[monitoring.CoordinatedTransaction] = []
    is_current: bool = True
    """False when the broker no longer runs or responds, so that the report has its last known
    state."""
    changed: set[Key] = msgspec.field(default_factory=set)
    """Partitions whose replica has changed since the last snapshot."""
    losses: list[str] = []
    transaction_report: monitoring.TransactionReport | None = None
    awaits_confirmation: bool = False

    def update(self, message: monitoring.Replicas) -> None:
        """Apply the broker's response, or the changes that it has pushed to a watcher."""
        for replica in message.replicas:
            key = (replica.topic, replica.partition)
            self.replicas[key] = replica
            self.changed.add(key)
        for key in message.gone:
            self.replicas.pop(key, None)
            self.changed.add(key)
        self.notices = message.notices
        self.losses = message.losses
        self.counters = message.counters
        self.transactions = message.transactions
        self.transaction_report = message.transaction_report
        self.awaits_confirmation = message.awaits_confirmation
        self.is_current = True


def list_notices(reports: dict[int, BrokerReport]) -> list[str]:
    """Return what all brokers have found on their disks. Lost records come first, because `status`
    shows only the first few notices."""
    by_id = sorted(reports.items())
    losses = [(id, text) for id, report in by_id for text in report.losses]
    others = [(id, text) for id, report in by_id for text in report.notices]
    return [f"broker {id}: {text}" for id, text in (*losses, *others)]


def request_snapshot(control: ControlClient, bus: BusClient) -> ClusterSnapshot:
    """Query all processes. Raises UsageError when the supervisor does not respond."""
    for _ in range(UNDECIDED_TRIES):
        partitions = PartitionStatusCache()
        snapshot = _take_readings(control, bus, partitions)
        # While a transaction coordinator moves, a cluster with a hanging transaction looks healthy.
        if not (snapshot.is_healthy and partitions.hanging.is_undecided):
            break
        time.sleep(UNDECIDED_PAUSE_S)
    return snapshot


def _take_readings(
    control: ControlClient, bus: BusClient, partitions: PartitionStatusCache
) -> ClusterSnapshot:
    description, image = _request_processes_and_image(control, bus)
    for _ in range(READINGS_MAX):
        asked = _process_states(description)
        reports = request_broker_reports(bus, asked)
        if len(reports) < len(running_brokers(asked)):
            # The wait has taken seconds, in which the broker may have been stopped or fenced.
            description, image = _request_processes_and_image(control, bus)
        snapshot = build_snapshot(description, image, reports, partitions)
        if _process_states(description) == asked and not partitions.hanging.needs_reading:
            break
        time.sleep(READING_PAUSE_S)
    return snapshot


def _request_processes_and_image(
    control: ControlClient, bus: BusClient
) -> tuple[c.Description, ClusterImage | None]:
    description = control.describe(waits_for_packages=True)
    return description, request_metadata_image(bus, _process_states(description))


def _process_states(description: c.Description) -> list[bus.ProcessState]:
    return [info.state for info in description.processes]


def build_snapshot(
    description: c.Description,
    image: ClusterImage | None,
    reports: dict[int, BrokerReport],
    partitions: PartitionStatusCache | None = None,
    silent_ids: Container[int] = (),
) -> ClusterSnapshot:
    """Combine the reports of all processes into one snapshot of the cluster.

    `reports` has an entry for each broker that has ever responded, and `silent_ids` are those of
    them that run but no longer respond. `partitions` is the cache of the last snapshot, which saves
    work.
    """
    brokers = {info.state.id: info for info in description.processes}
    coordinator = brokers.pop(COORDINATOR)
    now_ms = clock.time_ns() // 1_000_000
    partitions = partitions or PartitionStatusCache()
    if image is not None:
        partitions.update(image, reports, now_ms, description.options)
    registered = image.brokers if image is not None else {}
    configs = image.configs if image is not None else {}
    knows_losses = bool(description.losses) or not description.unknown_losses
    snapshot = ClusterSnapshot(
        schema=SCHEMA,
        name=description.name,
        health="unavailable",  # until `with_health` has looked for problems
        problems=[],
        cluster_id=image.cluster_id if image is not None else "",
        bootstrap=",".join(format_address(info.host, info.port) for info in brokers.values()),
        directory=description.directory,
        supervisor=SupervisorStatus(
            description.supervisor_pid, description.rss_bytes, description.cpu_ms
        ),
        coordinator=CoordinatorStatus(
            pid=coordinator.state.pid or None,
            state=coordinator.state.state,
            data_dir=coordinator.data_dir,
            metadata_offset=image.next_offset if image is not None else None,
            incarnation=coordinator.state.incarnation,
            rss=coordinator.rss_bytes,
            cpu_ms=coordinator.cpu_ms,
            starts=coordinator.starts,
            since_ms=coordinator.since_ms,
            last_end=coordinator.last_end,
            start_failure=coordinator.start_failure,
            disabling_faults=coordinator.disabling_faults,
        ),
        brokers=[
            _broker_status(
                info=info,
                registration=registered.get(id),
                report=reports.get(id),
                partitions=partitions,
                is_responding=id in reports and id not in silent_ids,
            )
            for id, info in brokers.items()
        ],
        partitions=partitions.statuses,
        up_ms=now_ms - description.started_ms,
        notices=list_notices(reports),
        at_ms=now_ms,
        events=description.events,
        faults=description.faults,
        fault_ended_ms=description.fault_ended_ms,
        clock_ahead_ms=image.clock.ahead_ms if image is not None else 0,
        topic_settings={
            name: settings for (kind, name), settings in configs.items() if kind == TOPIC_RESOURCE
        },
        security=description.security,
        schema_registry=description.registry,
        like_kafka=description.like_kafka or None,
        changed_packages=description.packages.changed,
        missing_packages=description.packages.missing,
        broker_session_ms=description.broker_session_ms,
        losses=description.losses,
        unknown_losses=description.unknown_losses,
        possible_losses=last_loss_times(description.losses) if knows_losses else None,
        lost_records=count_by_partition(description.losses),
    )
    return with_health(snapshot)


def request_metadata_image(bus: BusClient, states: list[bus.ProcessState]) -> ClusterImage | None:
    """Request the metadata image from the coordinator.

    If the coordinator does not respond, return the newest image of the brokers, or None if no
    process responds."""
    coordinator = [s for s in states if s.id == COORDINATOR and s.state == "running"]
    for group in (coordinator, running_brokers(states)):
        responses = bus.request_all(group, monitoring.DescribeImage, REQUEST_MS)
        images = [
            (message.metadata_offset, payload)
            for message, payload in responses.values()
            if isinstance(message, monitoring.Image) and payload
        ]
        if images:
            return decode_image(*max(images, key=lambda image: image[0]))
    return None


def decode_image(metadata_offset: int, payload: Sequence[bytes]) -> ClusterImage:
    """Decode the metadata image in the payload of a `monitoring.Image` message."""
    image = ClusterImage()
    for record in records.decode_all(payload[0]):
        image.replay(record)
    image.next_offset = metadata_offset
    return image


def request_broker_reports(
    bus: BusClient, states: list[bus.ProcessState]
) -> dict[int, BrokerReport]:
    """Request the report of each running broker, by its id. Brokers that did not respond are left
    out."""
    running = running_brokers(states)
    responses = bus.request_all(running, monitoring.DescribeReplicas, REQUEST_MS)
    if late := [state for state in running if state.id not in responses]:
        # On a busy machine a response may take longer. A missing response is reported as a problem.
        responses |= bus.request_all(late, monitoring.DescribeReplicas, SECOND_REQUEST_MS)
    reports = {}
    for id, (message, _) in sorted(responses.items()):
        if isinstance(message, monitoring.Replicas):
            reports[id] = BrokerReport({})
            reports[id].update(message)
    return reports


PARTITIONS_PER_MS = 1
"""The pause after an update lasts one millisecond for this many rebuilt partitions."""
PAUSE_MS_MAX = 2_000
"""The longest pause between two updates of `PartitionStatusCache`. The pause grows with the number
of partitions that were rebuilt, so watching a large cluster takes little work."""


class PartitionStatusCache:
    """The status of all partitions, with totals for each broker.

    A caller that builds many snapshots keeps this object, so that only partitions whose replicas
    have changed are built again.
    """

    def __init__(self) -> None:
        self.statuses: list[PartitionStatus] = []
        """Ordered by topic and number. It is replaced when a partition has changed."""
        self.leads: dict[int, int] = {}
        """For each broker, how many partitions it leads."""
        self.assigned: dict[int, int] = {}
        """For each broker, how many replicas it has."""
        self.lags: dict[int, int] = {}
        """For each broker, the largest lag of a replica."""
        self.total_lags: dict[int, int] = {}
        """For each broker, the sum of the lags of its replicas."""
        self.outside_isr: dict[int, int] = {}
        """For each broker, how many of its replicas are not in the ISR."""
        self.hanging = HangingTransactions()
        self._image: ClusterImage | None = None
        self._sources: list[tuple[BrokerReport, bool]] = []
        self._states: dict[Key, PartitionChanged] = {}
        """The metadata of each partition, in the order of `statuses`."""
        self._settings: dict[str, tuple[int, bool]] = {}
        """The min.insync.replicas of each topic, and whether it allows unclean elections."""
        self._caps_min_isr = True
        self._statuses: dict[Key, PartitionStatus] = {}
        self._open: set[Key] = set()
        """Partitions with an open transaction: their status also depends on its age."""
        self._due_ms = 0

    def update(
        self,
        image: ClusterImage,
        reports: dict[int, BrokerReport],
        now_ms: int,
        options: dict[str, str],
    ) -> None:
        """Rebuild the status of the partitions that have changed. `options` are the settings with
        which the cluster was started."""
        sources = [(report, report.is_current) for report in reports.values()]
        changed: set[Key] = set()
        if image is not self._image:
            before = self._states
            changed = self._apply_image(image, options)
            self._forget_deleted_logs(before, reports)
        if sources != self._sources:
            self._sources = sources
            changed = set(self._states)
        if not now_ms < self._due_ms <= now_ms + PAUSE_MS_MAX:  # the clock may have been set back
            changed = changed.union(self._open, *(report.changed for report in reports.values()))
            self._due_ms = now_ms + min(len(changed) // PARTITIONS_PER_MS, PAUSE_MS_MAX)
        changed |= self._update_hanging(image, reports)
        changed &= self._states.keys()
        if not changed and len(self.statuses) == len(self._states):
            return
        transactions = {
            transaction.producer_id: transaction
            for report in reports.values()
            if report.is_current
            for transaction in report.transactions
        }
        self._open -= changed
        for key in changed:
            self._statuses[key] = self._build_status(key, reports, transactions, now_ms)
        for report in reports.values():
            report.changed -= changed
        self.statuses = [self._statuses[key] for key in self._states]
        self._update_totals()

    def _update_hanging(self, image: ClusterImage, reports: dict[int, BrokerReport]) -> set[Key]:
        """Look for hanging transactions, and return the partitions in which they have changed."""
        current = {
            id: report.transaction_report
            for id, report in reports.items()
            if report.is_current and report.transaction_report is not None
        }
        before = self.hanging.offsets
        self.hanging.update(image, current)
        after = self.hanging.offsets
        return {key for key in before | after if before.get(key) != after.get(key)}

    def _apply_image(self, image: ClusterImage, options: dict[str, str]) -> set[Key]:
        """Store a new metadata image, and return the partitions whose metadata has changed."""
        before = self._states
        self._image = image
        self._states = {
            (name, index): state
            for name, topic in sorted(image.topics.items())
            for index, state in sorted(topic.partitions.items())
        }
        of_cluster = options | image.config_overrides(BROKER_RESOURCE, "")
        settings = {}
        for name in image.topics:
            configs = of_cluster | image.config_overrides(TOPIC_RESOURCE, name)
            settings[name] = (
                int(configs.get(MIN_ISR, 1)),
                configs.get(UNCLEAN, "").lower() == "true",
            )
        moved = {name for name, value in settings.items() if self._settings.get(name) != value}
        self._settings = settings
        self._caps_min_isr = not is_before(parse_release(options.get(LIKE_KAFKA, "")), CAPS_MIN_ISR)
        for key in before.keys() - self._states.keys():
            self._statuses.pop(key, None)
        states = self._states.items()
        return {key for key, state in states if key[0] in moved or before.get(key) != state}

    def _forget_deleted_logs(
        self, before: dict[Key, PartitionChanged], reports: dict[int, BrokerReport]
    ) -> None:
        """Remove the partitions of deleted topics from the last reports of brokers that are down.

        These partitions would be taken for the logs of a new topic with the same name."""
        for report in reports.values():
            if report.is_current:
                continue
            for key in before.keys() & report.replicas.keys():
                state = self._states.get(key)
                if state is None or state.topic_id != before[key].topic_id:
                    del report.replicas[key]

    def _build_status(
        self,
        key: Key,
        reports: dict[int, BrokerReport],
        transactions: TransactionsByProducer,
        now_ms: int,
    ) -> PartitionStatus:
        state = self._states[key]
        leading = reports.get(state.leader)
        leader = leading.replicas.get(key) if leading is not None else None
        if leader is not None and leader.transaction is not None:
            self._open.add(key)
        live_leader = leader if leading is not None and leading.is_current else None
        hanging_offsets = sorted(self.hanging.offsets.get(key, ()))
        topic, partition = key
        min_isr, allows_unclean_election = self._settings[topic]
        return PartitionStatus(
            topic=topic,
            partition=partition,
            leader=state.leader,
            leader_epoch=state.leader_epoch,
            isr=sorted(state.isr),
            elr=sorted(state.elr),
            replicas=[
                _replica_status(id, key, state, reports.get(id), leader) for id in state.replicas
            ],
            topic_id=topic_id_text(state.topic_id),
            may_lack_records=state.recovering,
            adding=state.adding,
            removing=state.removing,
            last_stable_offset=last_stable_offset(leader),
            held_back=find_blocking_transaction(leader, transactions, hanging_offsets, now_ms),
            min_isr=effective_min_isr(min_isr, len(state.replicas), is_capped=self._caps_min_isr),
            last_known_elr=sorted(state.last_known_elr),
            stalled_by=live_leader.stalled_by if live_leader else [],
            throttled=live_leader.throttled if live_leader else [],
            hanging_offsets=hanging_offsets,
            allows_unclean_election=allows_unclean_election,
        )

    def _update_totals(self) -> None:
        leads: defaultdict[int, int] = defaultdict(int)
        assigned: defaultdict[int, int] = defaultdict(int)
        lags: dict[int, int] = {}
        total_lags: defaultdict[int, int] = defaultdict(int)
        outside_isr: defaultdict[int, int] = defaultdict(int)
        for partition in self.statuses:
            leads[partition.leader] += 1
            for replica in partition.replicas:
                id = replica.broker
                assigned[id] += 1
                if id not in partition.isr:
                    outside_isr[id] += 1
                if replica.lag is not None:
                    lags[id] = max(replica.lag, lags.get(id, 0))
                    total_lags[id] += replica.lag
        self.leads = leads
        self.assigned = assigned
        self.lags = lags
        self.total_lags = total_lags
        self.outside_isr = outside_isr


def _replica_status(
    broker: int,
    key: Key,
    partition: PartitionChanged,
    report: BrokerReport | None,
    leader: monitoring.ReplicaState | None,
) -> ReplicaStatus:
    """Build the status of one broker's replica. `leader` is the state of the leader's replica."""
    is_current = report is not None and report.is_current
    state = report.replicas.get(key) if report is not None else None
    is_leader = broker == partition.leader
    role: ReplicaRole
    if is_leader:
        role = "leader"
    elif broker in partition.isr:
        role = "in-sync"
    else:
        role = "behind"
    if state is None:
        # A running broker has not created this replica yet: thousands take seconds.
        return ReplicaStatus(broker, role if is_current else "down")
    if not is_current:
        role = "down"
    elif state.role == "offline":
        role = "offline"
    lag = None if leader is None else max(0, leader.log_end_offset - state.log_end_offset)
    if lag and leader is not None and role == "in-sync":
        # The two brokers report at different moments. A replica in the ISR has at least the records
        # below the leader's high watermark, even if its own report is older.
        lag = min(lag, leader.log_end_offset - leader.high_watermark)
    return ReplicaStatus(
        broker=broker,
        role=role,
        log_start=state.log_start_offset,
        log_end=state.log_end_offset,
        high_watermark=state.high_watermark,
        lag=lag,
        size=state.size_bytes,
        segments=state.segments,
        problem=state.problem,
    )


def _broker_status(
    info: c.ProcessInfo,
    registration: BrokerImage | None,
    report: BrokerReport | None,
    partitions: PartitionStatusCache,
    *,
    is_responding: bool,
) -> BrokerStatus:
    id = info.state.id
    replicas = report.replicas.values() if report is not None else None
    disk_used, disk_free = _disk_usage(info.data_dir)
    counters = None
    awaits_confirmation = False
    if report is not None and report.is_current:
        counters = report.counters
        awaits_confirmation = report.awaits_confirmation
    unrecovered_bytes = None
    recovered_percent = None
    if info.recovered is not None:
        done_bytes, total_bytes = info.recovered
        unrecovered_bytes = total_bytes - done_bytes
        recovered_percent = 100 * done_bytes // max(total_bytes, 1)
    is_unfenced = registration is not None and not registration.is_fenced
    is_silent = info.state.state == "running" and not is_responding
    return BrokerStatus(
        id=id,
        pid=info.state.pid or None,
        state=info.state.state,
        host=info.host,
        port=info.port,
        data_dir=info.data_dir,
        is_fenced=None if registration is None else registration.is_fenced,
        incarnation=info.state.incarnation,
        broker_epoch=None if registration is None else registration.broker_epoch,
        rss=info.rss_bytes,
        cpu_ms=info.cpu_ms,
        starts=info.starts,
        since_ms=info.since_ms,
        last_end=info.last_end,
        leads=partitions.leads.get(id, 0),
        replicas=partitions.assigned.get(id, 0),
        size=None if replicas is None else sum([replica.size_bytes for replica in replicas]),
        segments=None if replicas is None else sum([len(replica.segments) for replica in replicas]),
        max_lag=partitions.lags.get(id),
        counters=counters,
        rack=None if registration is None else registration.rack,
        disk_used=disk_used,
        disk_free=disk_free,
        unrecovered_bytes=unrecovered_bytes,
        session_left_ms=info.session_left_ms if is_unfenced else 0,
        replicas_outside_isr=partitions.outside_isr.get(id, 0),
        total_lag=partitions.total_lags.get(id),
        recovered_percent=recovered_percent,
        start_failure=info.start_failure,
        disabling_faults=info.disabling_faults,
        drops_clients=info.drops_clients,
        is_silent=is_silent,
        is_suspended=is_silent and process_table.is_suspended(info.state.pid),
        awaits_confirmation=awaits_confirmation,
        delayed_until_ms=info.delayed_until_ms,
    )


def _disk_usage(directory: str) -> tuple[int, int] | tuple[None, None]:
    """Return (bytes used, bytes free) for the file system of `directory`."""
    try:
        disk_stats = os.statvfs(directory)
    except OSError:
        return None, None
    return (
        disk_stats.f_blocks - disk_stats.f_bfree
    ) * disk_stats.f_frsize, disk_stats.f_bavail * disk_stats.f_frsize
