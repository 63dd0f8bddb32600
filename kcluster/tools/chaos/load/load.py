"""Writes and reads records while faults happen. `load_checks/load.py` then checks every replica.

    CheckedLoad(plan, cluster)
      .prepare()          creates the topic, and notes the current end of each partition
      .start()            starts the writer and reader threads
      .take_figures()     returns the current figures
      .stop_and_drain()   ends the writing; waits for acknowledgements, full ISRs and the readers
      .check_and_report() reads every replica up to the high watermark, and returns a LoadReport

The cluster may fail in any way between these calls. Each wait has a time limit, and the report says
when it was exceeded.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.clock import wall_ms
from kcluster.basics.wording import join_truncated
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.producer import ProducerSettings
from kcluster.errors import UsageError
from kcluster.guarantee_checks.groups import GroupMemberHistory
from kcluster.tools.chaos.load.client_thread import ClientThread
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.plan import LoadPlan
from kcluster.tools.chaos.load.reader import LoadReader
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import OK, LoadMetrics, SentRecords
from kcluster.tools.chaos.load.status_files import LoadPhase, LoadStatusPublisher, PublishedVerdict
from kcluster.tools.chaos.load.topic import AGAIN_S, LoadTopic
from kcluster.tools.chaos.load.transaction_writer import TransactionWriter
from kcluster.tools.chaos.load.writer import NonTransactionalWriter
from kcluster.tools.chaos.load_checks.load import FinalPartitionState, FinishedLoad, check_load
from kcluster.tools.chaos.load_checks.transactions import TransactionHistory
from kcluster.tools.chaos.reports.report import LoadFigures, LoadReport, LoadSettings
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.verdict import judge

if TYPE_CHECKING:
    from kcluster.tools.chaos.load.share_deliveries import PartitionDeliveries
    from kcluster.tools.chaos.load.share_group import LoadShareGroup

__all__ = ["CheckedLoad", "LoadPlan"]

SENDS_MAX: Final = 5_000_000
"""Maximum number of records of one load. Their outcomes take less than 100 MB of memory."""

READY_S: Final = 15.0
"""How long to wait until the readers have their partitions, before writing begins."""

NAMED_MAX: Final = 3
"""How many partitions a note names."""

READINGS_MAX: Final = 3
"""How often the replicas are read, if retention deletes segments each time."""

BROKEN_SETTLE_S: Final = 1.0
"""The time limit of each wait at the end of a load that does not wait for a recovery. The brokers
that work need far less to acknowledge and deliver the last records."""

BROKEN_REQUEST_MS: Final = 1_000
"""The time limit of a request to one broker in that case. A paused broker does not respond, and a
new leader names no high watermark while its ISR is too small (KIP-207)."""


class CheckedLoad:
    def __init__(
        self,
        plan: LoadPlan,
        cluster: str,
        command: str = "",
        *,
        bootstrap: str | None = None,
        target: ConnectionTarget | None = None,
    ) -> None:
        """The load runs on the local cluster `cluster`, or on any Kafka cluster at `bootstrap`.
        `target` says how to connect, if a client needs more than that name or address. `command`
        is the command line that has started the load. The TUI shows it."""
        self.plan = plan
        self.notes: list[str] = []
        self._cluster = cluster
        self._bootstrap = bootstrap
        self._is_local = bootstrap is None
        """Whether the files of the brokers can be read."""
        self._target = target or ConnectionTarget(bootstrap, cluster if self._is_local else None)
        self._run = os.urandom(4).hex()
        self._topic = LoadTopic(plan.topic)
        self._stops_writing = threading.Event()
        self._stops_reading = threading.Event()
        self._writers: list[NonTransactionalWriter | TransactionWriter] = []
        self._readers: list[LoadReader] = []
        self._share: LoadShareGroup | None = None
        self._groups = GroupMemberHistory()
        self._started = 0.0
        self._seconds = 0.0
        self._stopped_ms = 0
        self._is_drained = False
        self._is_read_again = False
        self._is_incomplete = False
        self._command = command
        self._publication: LoadStatusPublisher | None = None
        self._figures: LoadFigures | None = None
        """The figures that `take_figures` returned last."""
        self._published: LoadFigures | None = None

    # --- before

    def prepare(self) -> None:
        """Create the topic if it does not exist. Raises UsageError if that fails."""
        plan = self.plan
        with connect_admin(self._target) as admin:
            partitions = self._topic.create_if_missing(admin, plan)
            begins = self._topic.end_offsets_when_ready(admin, partitions)
        self.generator = RecordGenerator(
            self._run, plan.topic, partitions, plan.producers, plan.size
        )
        self.streams = [SentRecords() for _ in range(self.generator.stream_count)]
        self.metrics = LoadMetrics(partitions)
        # Twice as many offsets as records, because others may write to the topic as well.
        offsets_max = 2 * SENDS_MAX // partitions
        self._consumed = [ConsumedRecords(begin, offsets_max) for begin in begins]
        self._consumed_again = [ConsumedRecords(begin, offsets_max) for begin in begins]
        """What a new consumer receives after the load; only with transactions."""
        if plan.has_share_group:
            from kcluster.tools.chaos.load.share_group import LoadShareGroup  # noqa: PLC0415 - only for --share

            name = f"load-{self._run}"
            self._share = LoadShareGroup(name, self._target, plan.topic, begins, offsets_max)
            self._share.configure(self._isolation_level)

    def _create_reader(self, number: int) -> LoadReader:
        if self._share is None:
            return LoadReader(
                number=number,
                target=self._target,
                generator=self.generator,
                metrics=self.metrics,
                stops=self._stops_reading,
                consumed=self._consumed,
                group=self.plan.group,
                history=self._groups,
                isolation_level=self._isolation_level,
            )
        from kcluster.tools.chaos.load.share_reader import ShareReader  # noqa: PLC0415 - only for --share

        return ShareReader(
            number=number,
            target=self._target,
            generator=self.generator,
            metrics=self.metrics,
            stops=self._stops_reading,
            consumed=self._consumed,
            group=self._share.name,
            deliveries=self._share.deliveries,
        )

    def start(self) -> None:
        plan = self.plan
        self._readers = [self._create_reader(number) for number in range(plan.readers)]
        for reader in self._readers:
            reader.start()
        for reader in self._readers[: self.generator.partitions]:
            reader.is_ready.wait(READY_S)
        writer_class = TransactionWriter if plan.has_transactions else NonTransactionalWriter
        settings = ProducerSettings(acks=plan.acks, enable_idempotence=plan.is_idempotent)
        rate = None if plan.rate is None else plan.rate / plan.producers
        sends_max = SENDS_MAX // plan.producers
        self._writers = [
            writer_class(
                number=number,
                target=self._target,
                generator=self.generator,
                metrics=self.metrics,
                stops=self._stops_writing,
                all_streams=self.streams,
                settings=settings,
                rate=rate,
                sends_max=sends_max,
                drain_s=plan.settle_s,
            )
            for number in range(plan.producers)
        ]
        self.metrics.mark_start()
        self._started = time.monotonic()
        for writer in self._writers:
            writer.start()
        if self._is_local:
            self._publication = LoadStatusPublisher(
                self._cluster, self._run, self._command, plan.topic, self._phase_and_figures
            )
            self._publication.start()

    # --- while it runs

    @property
    def writing_duration_s(self) -> float:
        """How long the writing has taken so far, or took."""
        return self._seconds or time.monotonic() - self._started

    @property
    def is_writing_over(self) -> bool:
        """Whether the duration has passed, or all writers have ended."""
        duration_s = self.plan.duration_s
        if duration_s is not None and self.writing_duration_s >= duration_s:
            return True
        return not any(writer.is_alive() for writer in self._writers)

    def take_figures(self) -> LoadFigures:
        """Return the current figures of the load: the latencies since the last call, and the total
        record counts."""
        recent = self.metrics.take_recent_latencies()
        metrics = self.metrics
        now_ns = time.monotonic_ns()
        has_acks = self.plan.acks != 0
        self._figures = LoadFigures(
            seconds=self.writing_duration_s,
            recent=recent.count,
            p50_ms=recent.percentile(0.5),
            p99_ms=recent.percentile(0.99),
            sent=metrics.sent,
            acknowledged=metrics.acknowledged if has_acks else 0,
            failed=metrics.failed,
            unknown=metrics.unknown,
            under_way=metrics.sent - metrics.acknowledged - metrics.failed - metrics.unknown,
            polled=metrics.polled,
            longest_gap_ms=metrics.longest_gap_ms(now_ns) if has_acks else 0.0,
            longest_partition_gap_ms=metrics.longest_partition_gap_ms(now_ns) if has_acks else 0.0,
        )
        return self._figures

    def count_sends(self) -> list[int]:
        """Return how many records each stream has sent so far, for `acknowledged_partitions`."""
        return [len(stream) for stream in self.streams]

    def acknowledged_partitions(self, sends: Sequence[int]) -> set[int]:
        """Return the partitions that have acknowledged a record which was sent after `count_sends`
        had returned `sends`."""
        return {
            number % self.generator.partitions
            for number, stream in enumerate(self.streams)
            if stream.outcomes.find(OK, sends[number]) >= 0
        }

    def _phase_and_figures(self) -> tuple[LoadPhase, LoadFigures]:
        """The phase and the figures for the TUI."""
        is_ending = self._stops_writing.is_set()
        figures = self._figures
        if figures is None or (figures is self._published and not is_ending):
            figures = self.take_figures()  # The caller of the load has taken no new figures.
        self._published = figures
        return "ending" if is_ending else "running", figures

    # --- at the end

    def mark_incomplete(self, reason: str) -> None:
        """Keep the verdict from being ok, because the load has not tested what it was meant to."""
        self._is_incomplete = True
        self.notes.append(reason)

    def give_up_on_recovery(self) -> None:
        """Shorten the waits of the load, because the cluster will not recover in time. Call this
        before `stop_writing`."""
        self._topic.broker_ms = BROKEN_REQUEST_MS
        self._topic.ready_ms = BROKEN_REQUEST_MS
        self.limit_waits(BROKEN_SETTLE_S)

    def limit_waits(self, settle_s: float) -> None:
        """Lower the time limit of each wait at the end. Call this before `stop_writing`."""
        self.plan = replace(self.plan, settle_s=min(settle_s, self.plan.settle_s))
        for writer in self._writers:
            writer.drain_s = self.plan.settle_s

    def stop_writing(self) -> None:
        """End the writing."""
        if not self._stops_writing.is_set():
            self._seconds = time.monotonic() - self._started
            self._stopped_ms = wall_ms()
            self._stops_writing.set()

    def stop_and_drain(self, down_brokers: Collection[int] = ()) -> None:
        """End the writing; then wait for acknowledgements, for full ISRs, and for the readers to
        reach the end. The brokers in `down_brokers` stay down, so the ISRs need not have them."""
        self.stop_writing()
        settle_s = self.plan.settle_s
        for writer in self._writers:
            writer.join(settle_s + READY_S)
            if writer.is_alive():
                self.mark_incomplete(
                    f"{writer.name} did not end; the outcome of its sends is unknown"
                )
            self._note_client_errors(writer)
            if writer.is_full:
                self.notes.append(f"{writer.name} stopped after its maximum number of records")
        self.metrics.mark_end_of_writers(time.monotonic_ns())
        self._ends = [FinalPartitionState() for _ in range(self.generator.partitions)]
        with self._open_admin(settle_s) as admin:
            if admin is None:
                self.notes.append(f"no broker could be reached in {settle_s:g} s")
            else:
                self._await_in_sync(admin, settle_s, down_brokers)
                self._refresh_partition_states(admin)
        self._finish_reading(settle_s)
        with self._open_admin(0) as admin:
            if admin is not None:
                # Records in flight may have been appended since, and readers may have read them.
                self._refresh_partition_states(admin)
            self._lower_begin_offsets(admin)
        if self.plan.has_transactions:
            self._read_with_new_consumer(settle_s)
        if self._topic.is_missing:
            # The deletion explains the other notes, and the TUI shows only the first one.
            self.notes.insert(0, f"topic {self.plan.topic} was deleted while the load ran")
        elif unknown := self._partitions_with_unknown_end:
            names = join_truncated(unknown, NAMED_MAX)
            self.notes.append(f"the high watermark of {names} is not known")

    @property
    def _partitions_with_unknown_end(self) -> list[str]:
        """The names of the partitions for which no leader has named a high watermark."""
        return [
            f"{self.plan.topic}-{partition}"
            for partition, end in enumerate(self._ends)
            if end.high_watermark < 0
        ]

    def _note_client_errors(self, thread: ClientThread) -> None:
        if thread.breaks:
            what = f"{thread.name} had to open a new client {thread.breaks} times"
            self.notes.append(f"{what}: {thread.problem}")
        if thread.crash:
            self.mark_incomplete(f"{thread.name} crashed, which is a bug: {thread.crash}")

    def _await_in_sync(self, admin: Admin, settle_s: float, down: Collection[int]) -> None:
        for _ in clock.attempts_within(settle_s, AGAIN_S):
            states = self._topic.partition_states(admin)
            behind = [
                f"{self.plan.topic}-{state.index} has leader {state.leader} and ISR"
                f" {sorted(state.isr)} of {sorted(state.replicas)}"
                for state in states
                if state.leader < 0 or set(state.replicas).difference(state.isr, down)
            ]
            if states and not behind:
                running = {broker for state in states for broker in state.replicas}.difference(down)
                behind = [
                    f"broker {broker} knows other leaders of {self.plan.topic}"
                    for broker in self._topic.disagreeing_brokers(admin, states, running)
                ]
                if not behind:
                    return
        if not self._topic.is_missing:
            self.notes += behind or ["no broker responded to a Metadata request"]

    def _refresh_partition_states(self, admin: Admin) -> None:
        """Update leaders, ISRs, log starts and high watermarks, as far as brokers respond."""
        states = self._topic.partition_states(admin)[: len(self._ends)]
        bounds = self._topic.offset_bounds(admin, states)
        for state in states:
            end = self._ends[state.index]
            end.leader = state.leader
            end.replicas = sorted(state.replicas)
            end.isr = sorted(state.isr)
            end.has_leader_responded = state.index in bounds
            if not end.has_leader_responded:
                continue
            end.log_start_offset, high_watermark = bounds[state.index]
            if high_watermark >= 0:
                end.high_watermark = high_watermark

    def _lower_begin_offsets(self, admin: Admin | None) -> None:
        """Let the check of each partition begin at the lowest offset that the load has written.

        That offset is below the end of the log before the load if the log was truncated. The
        readers and the acknowledgements usually tell it, but a load may have neither.
        """
        leaders = {
            partition: end.leader
            for partition, end in enumerate(self._ends)
            if end.has_leader_responded and end.high_watermark >= 0
        }
        begun_ms = self.metrics.begun_ms
        firsts = {} if admin is None else self._topic.first_offsets_since(admin, leaders, begun_ms)
        for partition, consumed in enumerate(self._consumed):
            trackers: list[ConsumedRecords | PartitionDeliveries]
            trackers = [consumed, self._consumed_again[partition]]
            if self._share is not None:
                trackers.append(self._share.deliveries.partitions[partition])
            streams = self.streams[partition :: self.generator.partitions]
            acknowledged = (at for stream in streams for at in stream.offsets if at >= 0)
            begin = min(tracker.begin_offset for tracker in trackers)
            begin = min(begin, firsts.get(partition, begin), min(acknowledged, default=begin))
            for tracker in trackers:
                tracker.lower_begin_offset(begin)

    @contextlib.contextmanager
    def _open_admin(self, timeout_s: float) -> Iterator[Admin | None]:
        """Yield an open admin client, or None if no broker runs within the time limit."""
        for _ in clock.attempts_within(timeout_s, AGAIN_S):
            with contextlib.suppress(UsageError):
                admin = connect_admin(self._target)
                break
        else:
            yield None
            return
        with admin:
            yield admin

    def _read_with_new_consumer(self, settle_s: float) -> None:
        """Read the topic with a new consumer, which must receive what the others did."""
        stops = threading.Event()
        reader = LoadReader(
            number=self.plan.readers,
            target=self._target,
            generator=self.generator,
            metrics=self.metrics,
            stops=stops,
            consumed=self._consumed_again,
            isolation_level=self._isolation_level,
        )
        reader.start()
        self._is_read_again = self._wait_for_readers(self._consumed_again, settle_s)
        stops.set()
        reader.join(READY_S)
        self._note_client_errors(reader)
        if not self._is_read_again:
            self.notes.append(f"a new consumer did not reach the end in {settle_s:g} s")

    def _wait_for_readers(
        self, consumed_partitions: list[ConsumedRecords], settle_s: float
    ) -> bool:
        """Wait until readers have reached the end of each partition. Return False on a timeout, and
        if an end is not known."""

        def has_read_all() -> bool:
            pairs = zip(consumed_partitions, self._ends, strict=True)
            return all(consumed.next_offset >= end.high_watermark for consumed, end in pairs)

        has_read = clock.wait_until(has_read_all, settle_s, AGAIN_S)
        return has_read and not self._partitions_with_unknown_end

    def _finish_reading(self, settle_s: float) -> None:
        if self._share is not None:
            ends = [end.high_watermark for end in self._ends]
            self._is_drained = self._share.wait_until_consumed(ends, settle_s)
        elif self._readers:
            self._is_drained = self._wait_for_readers(self._consumed, settle_s)
        self._stops_reading.set()
        for reader in self._readers:
            reader.join(READY_S)
            self._note_client_errors(reader)
        if self._share is not None:
            problem = self._share.delete()
            if problem:
                self.notes.append(problem)
        if not self._is_drained:
            self.metrics.reader_waits.close_open_gaps(self.metrics.elapsed_ms(time.monotonic_ns()))
        if any(consumed.is_cut for consumed in self._consumed):
            self.mark_incomplete(
                "the topic has more records than can be checked against the readers"
            )
        if self._readers and not self._is_drained and not self._partitions_with_unknown_end:
            self.notes.append(f"the readers did not reach the end in {settle_s:g} s")

    # --- the result

    def check_and_report(self, over_ms: int | None = None, *, is_final: bool = True) -> LoadReport:
        """Read every replica, and compare it with the sent records.

        The report lists replicas that could not be read. It counts the faults until the wall clock
        time `over_ms`, by default until the end of the writing. A caller with further facts passes
        `is_final=False`, and calls `publish_verdict` itself.
        """
        last_ms = self._stopped_ms if over_ms is None else over_ms
        finished = FinishedLoad(
            plan=self.plan,
            settings=self._settings_for_report(),
            command=self._command,
            local_cluster=self._cluster if self._is_local else None,
            topic=self._topic,
            generator=self.generator,
            streams=self.streams,
            metrics=self.metrics,
            ends=self._ends,
            consumed=self._consumed,
            consumed_again=self._consumed_again,
            share=self._share,
            groups=self._groups,
            histories=self._transaction_histories,
            notes=self.notes,
            is_drained=self._is_drained,
            is_read_again=self._is_read_again,
            is_settled=self._has_fully_recovered,
        )
        for _ in range(READINGS_MAX):
            with contextlib.nullcontext() if self._is_local else self._open_admin(0) as admin:
                report = check_load(finished, admin, last_ms)
            if report.verdict == "ok" or not self._update_log_starts():
                break
        if is_final:
            self.publish_verdict(RunReport.from_load(report))
        return report

    def publish_verdict(self, report: RunReport) -> None:
        """Show the verdict of the load's run in every TUI of the cluster."""
        if self._publication is None:
            return
        verdict = judge(report)
        published = msgspec.convert(report.of_load, PublishedVerdict, from_attributes=True)
        if verdict.name != published.verdict:  # The figures of the load would not explain it.
            reasons = [problem.text for problem in verdict.problems]
            published = msgspec.structs.replace(
                published, verdict=verdict.name, incomplete_reasons=reasons
            )
        self._publication.publish_verdict(published)

    def _update_log_starts(self) -> bool:
        """Ask for the log start offsets again, and return whether any of them has moved.

        In that case, retention has deleted segments while the replicas were read, and the records
        of those segments only seem lost.
        """
        with self._open_admin(0) as admin:
            if admin is None:
                return False
            bounds = self._topic.offset_bounds(admin, self._topic.partition_states(admin))
        has_moved = False
        for partition, end in enumerate(self._ends):
            if partition in bounds and bounds[partition][0] > end.log_start_offset >= 0:
                end.log_start_offset = bounds[partition][0]
                has_moved = True
        return has_moved

    @property
    def _has_fully_recovered(self) -> bool:
        """Whether `stop_and_drain` has seen a leader and a full ISR in each partition, all
        readers at the end, and nothing else has made the load incomplete."""
        return (
            all(end.is_in_sync for end in self._ends)
            and (self._is_drained or not self._readers)
            and (self._is_read_again or not self.plan.has_transactions)
            and not self._is_incomplete
        )

    @property
    def _transaction_histories(self) -> list[TransactionHistory]:
        return [writer.history for writer in self._writers if isinstance(writer, TransactionWriter)]

    @property
    def _isolation_level(self) -> str:
        return "read_committed" if self.plan.has_transactions else "read_uncommitted"

    def _settings_for_report(self) -> LoadSettings:
        plan = self.plan
        return LoadSettings(
            cluster=self._bootstrap or self._cluster,
            topic=plan.topic,
            run=self._run,
            acks=plan.acks,
            is_idempotent=plan.is_idempotent and plan.acks == -1,
            producers=plan.producers,
            readers=plan.readers,
            group=plan.group if self._share is None else self._share.name,
            rate=plan.rate,
            value_bytes=self.generator.size,
            partitions=self.generator.partitions,
            seconds=self.writing_duration_s,
            has_transactions=plan.has_transactions,
            linger_ms=self._writers[0].settings.linger_ms,
            gap_resolution_ms=self._gap_resolution_ms,
        )

    @property
    def _gap_resolution_ms(self) -> int | None:
        writer = self._writers[0]  # All writers have the same schedule.
        if isinstance(writer, TransactionWriter) or writer.schedule is None:
            return None
        return writer.schedule.partition_interval_ms(self.generator.partitions)
