"""Changes the leaders and ISRs of partitions when brokers come and go, or when a leader asks.

    fenced            The broker leaves the ISRs, and its partitions get new leaders. It stays in
                      the ELR while an ISR is smaller than min.insync.replicas.
    lossy restart     The broker leaves ISR and ELR until it has caught up (INV-11).
    records missing   A replica that lacks committed records leaves ISR and ELR (INV-23).
    unfenced          Partitions without a leader may get one, after a comparison of their logs.
    shutting down     Its leaderships move to other brokers, then it leaves the ISRs (KIP-67).
    log dir failed    Like fenced, for the named partitions only.
    AlterPartition    A leader changes its ISR by compare-and-set (KIP-497, KIP-841, KIP-903).
    rebalance         Preferred leaders that are in sync become leaders again.
    reassign          Replicas are added and removed (KIP-455).

This file selects the partitions that an event affects; `election.py` computes the new state of
each. For each event, all partitions are scanned in the order of topic names. That is fast enough,
because a cluster has at most thousands of partitions.

At the start of the cluster, no leader is elected until the brokers have registered (REP-8). A
broker that returns with complete logs gives up its leaderships, but stays in the ISRs, unless
`log_comparison.py` finds a log behind. Brokers that do not return leave the ISRs at the end of the
start, all in one step. So all of them are eligible, and not only the last one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator

import msgspec

from kcluster.basics.partitions import NO_LEADER, OFFSETS_TOPIC, TopicPartition
from kcluster.config import Settings
from kcluster.config.topics import MIN_ISR
from kcluster.core.controller import unclean_recovery
from kcluster.core.controller.decision import MetadataDecision
from kcluster.core.controller.election import ElectionResult, ElectionRules, next_partition_state
from kcluster.core.controller.log_comparison import LogComparison, PartitionKey
from kcluster.core.controller.partition_traces import partition_traces
from kcluster.core.controller.reassignment import ReplicaAssignment
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage, TopicImage
from kcluster.core.metadata.records import IncompleteEpochs, PartitionChanged, UncleanElection
from kcluster.core.traces import ControllerCause, IsrRefused, LogBehind
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.bus.servers import IsrChange, IsrOutcome, LogEnd, RecordsMissing


class PartitionControl:
    def __init__(self, image: ClusterImage, settings: Settings) -> None:
        self.image = image
        self.settings = settings
        self.is_starting = True
        """During the start, no leaders are elected, and brokers that leave stay in their ISRs."""
        self._offline: dict[int, set[PartitionKey]] = {}
        """For each broker, the partitions whose logs have failed since it registered."""
        self._reports: dict[int, dict[PartitionKey, LogEnd]] = {}
        """For each broker, the ends of its logs, as it reported them when it registered."""
        self.comparison = LogComparison(image, self._reports, self.can_lead)
        self.is_expected: Callable[[int], bool] = lambda _: False
        """Whether a broker is running or starting, so that unclean recovery waits for it."""
        states = [state for _, state in self._partition_states()]
        self._lost = {_partition_key(state) for state in states if _needs_unclean_recovery(state)}
        """Partitions that need unclean recovery. Some of them may have a leader again."""
        self.returned: set[int] = set()
        """The preferred leaders that have rejoined an ISR, and for which no leader rebalance is
        scheduled yet."""

    # --- state of brokers and topics ------------------------------------------------------

    def on_broker_registered(self, broker_id: int, logs: Iterable[LogEnd]) -> None:
        """Record the log ends with which a new incarnation of a broker has registered. Logs that
        were offline before are online again, unless `logs` says otherwise."""
        self._offline.pop(broker_id, None)
        self.record_log_ends(broker_id, logs)

    def record_log_ends(self, broker_id: int, logs: Iterable[LogEnd]) -> None:
        logs = [
            msgspec.structs.replace(log, is_damaged=True)
            if self.image.is_other_history(log.history)
            else log
            for log in logs
            if not self._has_wrong_topic_name(log)
        ]
        reports = self._reports[broker_id] = {(log.topic_id, log.partition): log for log in logs}
        offline = [key for key, log in reports.items() if log.is_offline]
        self._offline.setdefault(broker_id, set()).update(offline)

    def _has_wrong_topic_name(self, log: LogEnd) -> bool:
        topic = self.image.topic_by_id(log.topic_id)
        return topic is not None and log.topic not in ("", topic.name)

    def forget_log_ends(self, broker_id: int) -> None:
        """Discard the log ends that a broker has reported, because they are outdated."""
        self._reports.pop(broker_id, None)

    def min_isr(self, topic: TopicImage) -> int:
        """Return the topic's min.insync.replicas. It may be higher than the number of replicas.

        Like Kafka before 4.1, single brokers can have their own value. The lowest one counts,
        because a leader with that value commits records that an ELR would lack. A broker keeps its
        value when the cluster is started like a later release."""
        overrides = self._topic_overrides(topic)
        value = int(self.settings.topic_value(MIN_ISR, overrides))
        if MIN_ISR not in overrides:
            for broker_id in self.image.brokers:
                configs = self.image.config_overrides(BROKER_RESOURCE, str(broker_id))
                value = min(value, int(configs.get(MIN_ISR, value)))
        return value

    def allows_unclean(self, topic: TopicImage) -> bool:
        overrides = self._topic_overrides(topic)
        text = self.settings.topic_value("unclean.leader.election.enable", overrides)
        return text.lower() == "true"

    def can_lead(self, broker_id: int, key: PartitionKey) -> bool:
        broker = self.image.brokers.get(broker_id)
        return (
            broker is not None
            and not broker.is_fenced
            and not broker.is_shutting_down
            and key not in self._offline.get(broker_id, ())
        )

    def brokers_without_log_ends(self) -> set[int]:
        """Return the brokers that have to report the ends of their logs, because a comparison or
        unclean recovery needs them."""
        unreported = self.comparison.unreported()
        for topic_id, partition in sorted(self._lost):
            topic = self.image.topic_by_id(topic_id)
            state = topic.partitions.get(partition) if topic is not None else None
            if state is None or not _needs_unclean_recovery(state):
                self._lost.discard((topic_id, partition))
            else:
                unreported.update(id for id in state.replicas if id not in self._reports)
        return unreported

    # --- events of brokers ----------------------------------------------------------------

    def on_brokers_fenced(
        self, decision: MetadataDecision, brokers: Collection[int], cause: str
    ) -> None:
        """Take the leaderships away from fenced brokers and, unless the cluster is starting, remove
        them from the ISRs. All of them are handled in one step."""
        for topic, state in self._partition_states():
            if self.is_starting:
                if state.leader in brokers:
                    self._update_partition(
                        decision, topic, state, state.isr, cause, resigned=state.leader
                    )
            elif state.leader == NO_LEADER or any(id in brokers for id in state.isr):
                # Where there is no leader, unclean recovery may have waited for one of `brokers`.
                isr = [id for id in state.isr if id not in brokers]
                self._update_partition(decision, topic, state, isr, cause)

    def on_data_lost(
        self, decision: MetadataDecision, broker_id: int, *, all_partitions: bool, cause: str
    ) -> None:
        """Remove a broker from the ISR and the ELR of partitions whose records it may have lost:
        all of them after a lossy restart or with old files (`all_partitions`, KIP-966), and
        otherwise the partitions whose logs it reports as damaged or does not report."""
        reports = {} if all_partitions else self._reports[broker_id]
        undamaged = {key for key, log in reports.items() if not log.is_damaged}
        for topic, state in self._partition_states():
            if broker_id in (*state.isr, *state.elr) and _partition_key(state) not in undamaged:
                self._update_partition(
                    decision, topic, state, state.isr, cause, untrusted=(broker_id,)
                )

    def on_records_missing(
        self, decision: MetadataDecision, reporter: int, report: RecordsMissing
    ) -> None:
        """Remove a replica that lacks committed records from the ISR and the ELR (INV-23).

        If it is the leader, all other members leave too, except for the `reporter`. They may have
        joined by copying the leader's log."""
        topic = self.image.topic_by_id(report.topic_id)
        state = topic.partitions.get(report.partition) if topic is not None else None
        if topic is None or state is None or state.partition_epoch != report.partition_epoch:
            return
        if report.broker_id == state.leader:
            untrusted = [id for id in (*state.isr, *state.elr) if id != reporter]
            state = _with_incomplete_epochs(state, reporter, report)
        elif reporter == state.leader and report.broker_id in (*state.isr, *state.elr):
            untrusted = [report.broker_id]
        else:
            return
        trace = LogBehind(
            topic=topic.name,
            partition=state.partition,
            broker_id=report.broker_id,
            log_end_offset=report.log_end_offset,
            other_broker_id=reporter,
            other_end_offset=report.committed_end,
            is_committed=True,
        )
        decision.add_trace(trace)
        state = self._distrust_logs(decision, topic, state, untrusted)
        self._update_partition(
            decision, topic, state, state.isr, ControllerCause.CANDIDATE_RETURNED
        )

    def finish_startup(self, decision: MetadataDecision) -> None:
        """Finish the cluster's startup: elect leaders, and remove brokers that have not returned
        from the ISRs. Where the leader has kept running, no logs are compared, so the followers
        that have restarted leave the ISR too, as they do at any other time."""
        self.is_starting = False
        for topic, state in self._partition_states():
            cause = ControllerCause.NOT_BACK_IN_TIME
            if state.leader == NO_LEADER:
                self._update_partition(decision, topic, state, state.isr, cause)
                continue
            running = [id for id in state.isr if self.image.is_alive(id)]
            isr = [id for id in running if id == state.leader or id not in self._reports]
            if running == state.isr:
                cause = ControllerCause.BROKER_RESTARTED
            if isr != state.isr or state.is_reassigning:
                self._update_partition(decision, topic, state, isr, cause)

    def end_overdue_waits(self, decision: MetadataDecision) -> None:
        """Hold the elections that have waited long enough for the logs of their candidates."""
        for topic_id, partition in self.comparison.overdue(decision.now_ms):
            topic = self.image.topics[self.image.topic_names[topic_id]]
            state = topic.partitions[partition]
            cause = ControllerCause.NOT_BACK_IN_TIME
            self._update_partition(decision, topic, state, state.isr, cause)

    def elect_missing_leaders(self, decision: MetadataDecision) -> None:
        """Elect leaders for partitions without one, and complete the reassignments that can be
        completed now."""
        if self.is_starting:
            return
        for topic, state in self._partition_states():
            if state.leader == NO_LEADER or state.is_reassigning:
                self._update_partition(
                    decision, topic, state, state.isr, ControllerCause.CANDIDATE_RETURNED
                )

    def move_leaderships(self, decision: MetadataDecision, broker_id: int) -> None:
        """For a controlled shutdown, remove the broker as leader and from the ISR of each partition
        that another member of the ISR can lead. The broker keeps its other partitions until it is
        fenced."""
        if self.is_starting:
            return
        for topic, state in self._partition_states():
            others = [id for id in state.isr if id != broker_id]
            key = _partition_key(state)
            if broker_id in state.isr and any(self.can_lead(id, key) for id in others):
                self._update_partition(
                    decision, topic, state, others, ControllerCause.SHUTTING_DOWN
                )

    def on_log_dir_failed(
        self, decision: MetadataDecision, broker_id: int, partitions: Iterable[PartitionKey]
    ) -> None:
        failed = set(partitions)
        self._offline.setdefault(broker_id, set()).update(failed)
        for topic, state in self._partition_states():
            if (topic.id, state.partition) in failed:
                isr = [id for id in state.isr if id != broker_id]
                self._update_partition(decision, topic, state, isr, ControllerCause.LOG_FAILED)

    def on_configs_changed(
        self, decision: MetadataDecision, topics: Collection[str] | None
    ) -> None:
        """Update the partitions of `topics` (None means all) after min.insync.replicas or
        unclean.leader.election.enable may have changed. This can clear an ELR, or allow an
        election."""
        for topic, state in self._partition_states(topics):
            self._update_partition(
                decision, topic, state, state.isr, ControllerCause.CONFIG_CHANGED
            )

    def rebalance_leaders(self, decision: MetadataDecision, *, coordinators_too: bool) -> None:
        """Make preferred leaders that are in sync the leaders again. Group coordinators are moved
        only if `coordinators_too`: a librdkafka consumer that requests its offsets at that moment
        stops reading until the next rebalance."""
        if self.is_starting:
            return
        for topic, state in self._partition_states():
            if topic.name == OFFSETS_TOPIC and not coordinators_too:
                continue
            preferred = state.replicas[0]
            if state.leader not in (preferred, NO_LEADER) and preferred in state.isr:
                self._update_partition(
                    decision,
                    topic,
                    state,
                    state.isr,
                    ControllerCause.REBALANCED,
                    preferred=preferred,
                )

    def elect_on_request(
        self, decision: MetadataDecision, topic_name: str, partition: int, *, is_unclean: bool
    ) -> None:
        """Hold the election that a client has requested. Raises ApiError when it is not needed, or
        when no replica can be elected."""
        topic = self.image.topics.get(topic_name)
        unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if topic is None:
            raise ApiError(unknown, f"No such topic as {topic_name}")
        state = topic.partitions.get(partition)
        if state is None:
            raise ApiError(unknown, f"No such partition as {TopicPartition(topic_name, partition)}")
        preferred = NO_LEADER if is_unclean else state.replicas[0]
        if state.leader != NO_LEADER and (is_unclean or state.leader == preferred):
            why = "Leader election not needed for topic partition."
            raise ApiError(ErrorCode.ELECTION_NOT_NEEDED, why)
        if not self.is_starting:
            self._update_partition(
                decision,
                topic,
                state,
                state.isr,
                ControllerCause.REQUESTED,
                preferred=preferred,
                is_unclean=is_unclean,
            )
        leader = topic.partitions[partition].leader
        if is_unclean and leader == NO_LEADER:
            raise ApiError(
                ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, "None of its replicas can lead it."
            )
        if not is_unclean and leader != preferred:
            why = f"Broker {preferred} is not in sync, or cannot lead."
            raise ApiError(ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, why)

    def reassign(
        self,
        decision: MetadataDecision,
        topic: TopicImage,
        state: PartitionChanged,
        assignment: ReplicaAssignment,
    ) -> None:
        """Replace the replicas of a partition. Removed replicas also leave the ISR."""
        self._update_partition(
            decision, topic, state, state.isr, ControllerCause.REASSIGNED, assignment=assignment
        )

    # --- ISR changes that leaders propose -------------------------------------------------

    def alter_isrs(
        self, decision: MetadataDecision, broker_id: int, changes: Iterable[IsrChange]
    ) -> list[IsrOutcome]:
        """Grant or refuse each of the ISR changes that a leader proposes. The caller must have
        checked the broker epoch."""
        return [self._alter_isr(decision, broker_id, change) for change in changes]

    def _alter_isr(
        self, decision: MetadataDecision, broker_id: int, change: IsrChange
    ) -> IsrOutcome:
        topic = self.image.topic_by_id(change.topic_id)
        if topic is None:
            return IsrOutcome(change.topic_id, change.partition, ErrorCode.UNKNOWN_TOPIC_ID)
        state = topic.partitions.get(change.partition)
        if state is None:
            return IsrOutcome(topic.id, change.partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        error = self._isr_change_error(state, broker_id, change)
        if error != ErrorCode.NONE:
            decision.add_trace(IsrRefused(topic.name, change.partition, error.name))
        elif change.isr != state.isr:
            self._update_partition(
                decision,
                topic,
                state,
                change.isr,
                ControllerCause.FELL_BEHIND,
                leader_min_isr=change.min_isr,
            )
            state = topic.partitions[change.partition]
            if state.leader != broker_id:
                error = ErrorCode.NEW_LEADER_ELECTED
            elif state.leader != state.replicas[0] and state.replicas[0] in state.isr:
                self.returned.add(state.replicas[0])
        # A refusal contains the current state, so that the leader need not wait for new metadata.
        return IsrOutcome(
            topic_id=topic.id,
            partition=state.partition,
            error=error,
            leader_epoch=state.leader_epoch,
            partition_epoch=state.partition_epoch,
            isr=state.isr,
        )

    def _isr_change_error(
        self, state: PartitionChanged, broker_id: int, change: IsrChange
    ) -> ErrorCode:
        """Return the error with which a proposed ISR change is refused, or NONE. The order of
        checks is Kafka's."""
        if (
            change.leader_epoch > state.leader_epoch
            or change.partition_epoch > state.partition_epoch
        ):
            # The leader knows newer metadata than this controller, which must have lost some.
            return ErrorCode.NOT_CONTROLLER
        if change.leader_epoch < state.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        if state.leader != broker_id:
            return ErrorCode.INVALID_REQUEST
        if change.partition_epoch < state.partition_epoch:
            return ErrorCode.INVALID_UPDATE_VERSION
        members = change.isr
        if (
            len(set(members)) != len(members)
            or len(change.isr_broker_epochs) != len(members)
            or not set(members) <= set(state.replicas)
            or broker_id not in members
        ):
            return ErrorCode.INVALID_REQUEST
        for id, broker_epoch in zip(members, change.isr_broker_epochs, strict=True):
            if not self._is_isr_eligible(state, id, broker_epoch):
                return ErrorCode.INELIGIBLE_REPLICA
        return ErrorCode.NONE

    def _is_isr_eligible(self, state: PartitionChanged, id: int, broker_epoch: int) -> bool:
        """Whether a replica may be in the ISR. Its broker must not be fenced, and it must not join
        while it shuts down (KIP-841). It must be the incarnation that has caught up according to
        the leader, and not a later one (KIP-903)."""
        broker = self.image.brokers.get(id)
        return (
            broker is not None
            and not broker.is_fenced
            and broker.broker_epoch == broker_epoch
            and (not broker.is_shutting_down or id in state.isr)
            and (state.topic_id, state.partition) not in self._offline.get(id, ())
        )

    # --- changing one partition -----------------------------------------------------------

    def _partition_states(
        self, topics: Collection[str] | None = None
    ) -> Iterator[tuple[TopicImage, PartitionChanged]]:
        """Yield the partitions of these topics, or of all, sorted by topic name and index. The
        caller may change partitions while it iterates."""
        for name in sorted(self.image.topics if topics is None else topics):
            topic = self.image.topics[name]
            for _, state in sorted(topic.partitions.items()):
                yield topic, state

    def _topic_overrides(self, topic: TopicImage) -> dict[str, str]:
        return self.image.config_overrides(TOPIC_RESOURCE, topic.name)

    def _election_rules(
        self,
        topic: TopicImage,
        state: PartitionChanged,
        *,
        is_unclean: bool,
        leader_min_isr: int | None,
        elects: bool,
    ) -> ElectionRules:
        key = (topic.id, state.partition)
        min_isr = self.min_isr(topic)
        if leader_min_isr is not None:
            # The leader may still have a lower min.insync.replicas than this controller. It then
            # moves the high watermark without the replicas that leave the ISR.
            min_isr = min(min_isr, leader_min_isr)
        return ElectionRules(
            min_isr=min_isr,
            allows_unclean=is_unclean or self.allows_unclean(topic),
            can_lead=lambda broker_id: self.can_lead(broker_id, key),
            recover_unclean=lambda replicas, distrusted: self._choose_unclean_leader(
                topic, state, replicas, distrusted
            ),
            elects=elects,
        )

    def _update_partition(
        self,
        decision: MetadataDecision,
        topic: TopicImage,
        state: PartitionChanged,
        isr: Collection[int],
        cause: str,
        *,
        untrusted: Collection[int] = (),
        resigned: int = NO_LEADER,
        preferred: int = NO_LEADER,
        is_unclean: bool = False,
        leader_min_isr: int | None = None,
        assignment: ReplicaAssignment | None = None,
    ) -> None:
        """Give a partition the ISR `isr`, and elect a leader if it needs one. Unless a follower in
        the ISR takes over from the leader, the logs of the candidates are compared first."""
        key = _partition_key(state)
        can_elr_lead = any(self.can_lead(id, key) for id in state.elr)
        passes_to_elr = state.leader != NO_LEADER and not isr and can_elr_lead
        elects = not self.is_starting and not passes_to_elr
        if elects and state.leader == NO_LEADER:
            candidates = [id for id in (*isr, *state.elr) if id not in untrusted]
            elects = is_unclean or not self.comparison.must_wait(state, candidates, decision.now_ms)
            if elects:
                behind = self.comparison.find_logs_behind(
                    topic, state, candidates, self.min_isr(topic)
                )
                decision.traces += behind
                state = self._distrust_logs(decision, topic, state, [t.broker_id for t in behind])
                isr = [id for id in isr if id in state.isr and self.image.is_alive(id)]
        rules = self._election_rules(
            topic, state, is_unclean=is_unclean, leader_min_isr=leader_min_isr, elects=elects
        )
        outcome = next_partition_state(
            state,
            isr,
            rules,
            untrusted=untrusted,
            resigned=resigned,
            preferred=preferred if elects else NO_LEADER,
            assignment=assignment,
        )
        self._record_outcome(decision, topic, state, outcome, cause)
        if passes_to_elr:
            state = topic.partitions[state.partition]
            cause = ControllerCause.CANDIDATE_RETURNED
            self._update_partition(decision, topic, state, state.isr, cause)

    def _distrust_logs(
        self,
        decision: MetadataDecision,
        topic: TopicImage,
        state: PartitionChanged,
        untrusted: list[int],
    ) -> PartitionChanged:
        """Remove replicas whose logs are behind from the ISR and the ELR, without an election.
        Returns the partition's state after that."""
        if not untrusted:
            return state
        rules = self._election_rules(
            topic, state, is_unclean=False, leader_min_isr=None, elects=False
        )
        outcome = next_partition_state(state, state.isr, rules, untrusted=untrusted)
        self._record_outcome(decision, topic, state, outcome, ControllerCause.LOG_BEHIND)
        return topic.partitions[state.partition]

    def _record_outcome(
        self,
        decision: MetadataDecision,
        topic: TopicImage,
        state: PartitionChanged,
        outcome: ElectionResult | None,
        cause: str,
    ) -> None:
        if outcome is None:
            return
        new_state = outcome.state
        if self._may_lose_records(topic, state, outcome):
            election = UncleanElection(
                leader_epoch=new_state.leader_epoch, next_producer_id=self.image.next_producer_id
            )
            new_state = msgspec.structs.replace(new_state, last_unclean_election=election)
        decision.add(new_state)
        for id in set(state.replicas).difference(outcome.state.replicas):
            self._forget_replica_log(id, _partition_key(state))
        if outcome.elected_from == "none" and not self.is_starting:
            # Running replicas have followed the leader since they reported their log ends, so the
            # next election has to ask them again (INV-12). During a start, they have only just
            # reported.
            for id in filter(self.image.is_alive, state.replicas):
                self.forget_log_ends(id)
        if _needs_unclean_recovery(outcome.state):
            self._lost.add(_partition_key(outcome.state))
        tp = TopicPartition(topic.name, state.partition)
        decision.traces += partition_traces(tp, state, outcome, cause)

    def _may_lose_records(
        self, topic: TopicImage, state: PartitionChanged, outcome: ElectionResult
    ) -> bool:
        """Whether a change of `state` elects a leader that may lack committed records.

        Unclean recovery loses none if each record was synced before it was committed, and a replica
        that was in sync is undamaged (C2)."""
        if outcome.elected_from != "lossy":
            return outcome.elected_from == "unclean"
        if not self._syncs_each_record(topic) or state.incomplete_epochs is not None:
            return True
        were_in_sync = (*state.isr, *state.elr, *state.last_known_elr)
        logs = [self._reports.get(id, {}).get(_partition_key(state)) for id in were_in_sync]
        return all(log is None or log.is_damaged for log in logs)

    def _syncs_each_record(self, topic: TopicImage) -> bool:
        return int(self.settings.topic_value("flush.messages", self._topic_overrides(topic))) == 1

    def _forget_replica_log(self, broker_id: int, key: PartitionKey) -> None:
        """Forget the log of a removed replica. If the broker gets a replica again, the log is
        new."""
        self._offline.get(broker_id, set()).discard(key)
        self._reports.get(broker_id, {}).pop(key, None)

    def _choose_unclean_leader(
        self,
        topic: TopicImage,
        state: PartitionChanged,
        replicas: list[int],
        distrusted: Collection[int],
    ) -> int:
        """Choose a leader among replicas that have all lost data (see `unclean_recovery.py`).
        `replicas` lacks those of `state` that the same change removes.

        Returns NO_LEADER as long as another choice may become possible. The choice waits for the
        log ends of all replicas that were in sync, and of all other replicas whose brokers are
        running or starting. It also waits until the chosen replica can lead."""
        key = _partition_key(state)
        for id in replicas:
            if id in distrusted and not self.can_lead(id, key):
                return NO_LEADER
            if id not in self._reports and (self.image.is_alive(id) or self.is_expected(id)):
                return NO_LEADER
        # A broker without the log may have lost it, so it does not show that nothing was committed.
        missing_log = LogEnd(*key, -1, 0, is_damaged=True)
        logs = {
            id: self._reports[id].get(key, missing_log)
            for id in replicas
            if id in self._reports and self._can_lead_soon(id, key)
        }
        was_isr_complete = not state.recovering and state.incomplete_epochs is None
        prefers_in_sync = self._syncs_each_record(topic) and was_isr_complete
        # The last leader has left the ISR early if its broker was among the first to register.
        last_leader = state.last_known_leader if state.leader == NO_LEADER else state.leader
        chosen = unclean_recovery.choose_leader(
            logs,
            can_lead={id for id in logs if self.can_lead(id, key)},
            was_in_sync={*distrusted, last_leader} if prefers_in_sync else (),
            leader_epoch=state.leader_epoch,
            min_isr=self.min_isr(topic),
            last_known_leader=last_leader,
            incomplete_epochs=state.incomplete_epochs,
        )
        return chosen if self.can_lead(chosen, key) else NO_LEADER

    def _can_lead_soon(self, broker_id: int, key: PartitionKey) -> bool:
        """Whether the replica can lead now, or will be able to when its broker is unfenced."""
        return self.can_lead(broker_id, key) or (
            self.is_expected(broker_id) and key not in self._offline.get(broker_id, ())
        )


def _with_incomplete_epochs(
    state: PartitionChanged, reporter: int, report: RecordsMissing
) -> PartitionChanged:
    """Add to a partition's state what later elections have to know of a follower's report about the
    leader: in which epochs the records were missing, and that they have to wait for this follower.
    The state is stored when the leader is deposed, so it outlasts a restart of the controller."""
    incomplete_epochs = IncompleteEpochs(
        first_epoch=report.first_epoch,
        last_epoch=state.leader_epoch,
        missing_offset=report.log_end_offset,
        kept_by=reporter,
    )
    return msgspec.structs.replace(
        state, incomplete_epochs=incomplete_epochs, last_known_elr=[*state.last_known_elr, reporter]
    )


def _partition_key(state: PartitionChanged) -> PartitionKey:
    return state.topic_id, state.partition


def _needs_unclean_recovery(state: PartitionChanged) -> bool:
    return not state.isr and not state.elr
