"""Takes over metadata from the controller, and tells all parts of the broker what has changed.

Registered    --> the whole metadata, which replaces what the broker had
MetadataDelta --> the next records of it
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

import msgspec

from kcluster.core.broker import replication_quotas
from kcluster.core.ledger.rows import DeletedTopic
from kcluster.core.metadata import records
from kcluster.core.metadata.image import (
    BROKER_RESOURCE,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    ClusterImage,
    ImageDelta,
)
from kcluster.core.metadata.offset_files import save_applied_offset

if TYPE_CHECKING:
    from kcluster.config import LogConfig
    from kcluster.core.broker.compactions import Compactions
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.controller_channel import ControllerChannel
    from kcluster.core.broker.replicas import LocalReplicas
    from kcluster.core.broker.roles import ReplicaRoles
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.push_sessions import OutgoingStreams
    from kcluster.core.turn import MessageReceived, Turn
    from kcluster.wire.bus import servers as bus


class MetadataUpdates(msgspec.Struct, eq=False):
    _state: BrokerState
    _context: BrokerContext
    _replica_set: LocalReplicas
    _roles: ReplicaRoles
    _outgoing: OutgoingStreams
    _channel: ControllerChannel
    _compactions: Compactions

    def on_registered(self, message: bus.Registered, received: MessageReceived, turn: Turn) -> bool:
        """Replace the broker's metadata with the full copy that the controller sends on
        registration. Return False when the message is outdated."""
        state = self._state
        if message.incarnation != state.incarnation or state.is_closing or not received.payload:
            return False
        next_offset = state.image.next_offset
        if message.broker_epoch == state.broker_epoch and message.metadata_offset <= next_offset:
            return False
        state.broker_epoch = message.broker_epoch
        self._replica_set.clear_damage_markers(turn)
        if message.metadata_offset >= next_offset:
            image = ClusterImage()
            delta = ImageDelta()
            delta.replay(image, records.decode_all(received.payload[0]))
            image.next_offset = message.metadata_offset
            is_first_image = not state.has_image
            state.image = image
            state.has_image = True
            turn.set_clock(image.clock)
            self._apply_settings(delta, is_full_image=True)
            for replica in self._replica_set.remove_stray_replicas(turn, image):
                self._roles.end_role(replica, turn)
                if replica.topic_id in image.deleted_topic_ids:
                    state.ledger.add_notes([DeletedTopic(replica.topic_id)])
            if is_first_image:
                self._replica_set.distrust_old_logs(turn, has_old_files=message.has_old_files)
            self._apply_changes(delta, turn)
        self._channel.send_heartbeat(turn)
        return True

    def on_delta(self, message: bus.MetadataDelta, received: MessageReceived, turn: Turn) -> bool:
        """Apply the next metadata records from the controller. Return False when the message is
        outdated."""
        state = self._state
        next_offset = state.image.next_offset
        if not state.has_image or message.end_offset <= next_offset or not received.payload:
            return False
        if state.is_closing:
            # The logs are being closed, so the broker takes no new roles.
            return False
        if message.first_offset <= next_offset:
            new_records = records.decode_all(received.payload[0])
            changes = ImageDelta()
            changes.replay(state.image, new_records[next_offset - message.first_offset :])
            state.image.next_offset = message.end_offset
            turn.set_clock(state.image.clock)
            self._apply_settings(changes)
            self._apply_changes(changes, turn)
        # The heartbeat says which metadata this broker has applied. The controller may wait for
        # this report, and sends what is missing.
        self._channel.send_heartbeat(turn)
        return True

    def _apply_settings(self, delta: ImageDelta, *, is_full_image: bool = False) -> None:
        """Apply changed settings. `is_full_image` says that `delta` is the complete metadata, not a
        change.

        Settings of brokers come first, because they are the defaults of topic settings."""
        state = self._state
        context = self._context
        resources = {resource for resource, _ in delta.configs}
        affects_all = is_full_image or BROKER_RESOURCE in resources
        if affects_all:
            state.settings.dynamic = {
                **state.image.config_overrides(BROKER_RESOURCE, ""),
                **state.image.config_overrides(BROKER_RESOURCE, str(state.broker_id)),
            }
        if affects_all or GROUP_RESOURCE in resources:
            context.groups.on_settings_change()
            if context.used_shares is not None:
                context.used_shares.on_settings_change()
        if delta.quotas or is_full_image:
            context.quotas.configure(state.image.quotas)
        if state.security.has_acls and (delta.acls or is_full_image):
            context.connections.clear_fast_path_templates()
            for session in context.fetch_sessions.by_id.values():
                session.mark_all_changed()
            context.groups.on_acls_change()
        topics = {name for resource, name in delta.configs if resource == TOPIC_RESOURCE}
        if not (affects_all or topics):
            # There may be thousands of replicas, and changes without settings are frequent.
            return
        configs: dict[str, LogConfig] = {}
        for replica in state.replicas.values():
            topic = replica.tp.topic
            if affects_all or topic in topics:
                if topic not in configs:
                    configs[topic] = self._replica_set.log_config(topic)
                replica.log.config = configs[topic]
                if replica.leader is not None:
                    # With a lower minimum, the high watermark may rise (KAFKA-13091).
                    context.pending_work.mark_dirty(replica)

    def _apply_changes(self, delta: ImageDelta, turn: Turn) -> None:
        """Apply the metadata changes other than settings: changes of partitions, topics and
        brokers."""
        state = self._state
        context = self._context
        save_applied_offset(turn, state.image.next_offset)
        self._roles.queue_changes(delta, turn)
        names = state.image.topic_names
        changed = {names[id] for id, _ in delta.partitions if id in names}
        changed.update(name for name, _ in delta.topics_deleted)
        if changed:
            context.groups.on_topics_change(changed)
        if delta.topics_deleted:
            context.groups.on_topics_deleted({name for name, _ in delta.topics_deleted}, turn)
            context.refused_first_batches.on_topics_deleted(delta.topics_deleted)
            if context.used_shares is not None:
                context.used_shares.states.forget_deleted_topics(turn)
        if delta.brokers:
            context.other_brokers.update_fenced(state.image, delta.brokers, turn.now_ms)
            self._update_incarnations(delta.brokers)
            for replica in state.replicas.values():
                # Other replicas may be allowed to join the ISR now, and the high watermark may no
                # longer wait for some replicas.
                if replica.leader is not None:
                    context.pending_work.mark_dirty(replica)
        throttles = self._outgoing.throttles
        if delta.configs or throttles.is_on:
            replication_quotas.configure_throttles(throttles, state.image, state.settings)
        if delta.configs:
            self._compactions.on_settings_change(turn)
        self._roles.apply_queued_changes(turn)
        context.delayed_responses.send_ready(turn)
        self._channel.report_offline_logs(turn, self._roles.is_leader_or_in_isr)

    def _update_incarnations(self, brokers: Iterable[int]) -> None:
        """Record the current process of each broker in `brokers`.

        Also close the replication streams to the processes that these brokers had before a
        restart."""
        for id in sorted(brokers):
            broker = self._state.image.brokers.get(id)
            if broker is None:
                continue
            self._context.peers.record_start(id, broker.incarnation)
            peer = self._outgoing.peers.get(id)
            if peer is not None and peer.incarnation < broker.incarnation:
                self._outgoing.drop_peer(id)
