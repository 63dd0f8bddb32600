"""The controller sends no metadata that a power failure could still undo (INV-17)."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.controller.outbox import RESEND_AFTER_MS
from kcluster.core.metadata import records as r
from kcluster.core.turn import OutgoingMessage
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.harness import ControllerHarness


def sent_between_two_syncs(kind: type) -> OutgoingMessage:
    """Return the message of this kind that the controller sends when the registration of broker 2
    is synced, and that of broker 3 is only written."""
    controller = ControllerHarness()
    controller.register(1)
    controller.sent.clear()
    controller.holds_syncs = True
    controller.register(2)
    controller.receive(SUPERVISOR, monitoring.DescribeImage(request=1))
    controller.register(3)
    assert controller.sent == []
    controller.sync()
    [send] = [send for send in controller.sent if isinstance(send.message, kind)]
    return send


def registered_brokers(send: OutgoingMessage) -> list[int]:
    records = r.decode_all(send.payload[0])
    return [record.broker_id for record in records if isinstance(record, r.BrokerRegistered)]


def test_a_registration_gets_only_synced_metadata() -> None:
    send = sent_between_two_syncs(bus.Registered)
    assert registered_brokers(send) == [1, 2]
    assert send.message.metadata_offset == send.message.broker_epoch + 1


def test_a_registered_broker_gets_only_synced_changes() -> None:
    send = sent_between_two_syncs(bus.MetadataDelta)
    assert registered_brokers(send) == [2]
    assert send.message.end_offset == send.message.first_offset + 1


def test_a_command_gets_only_synced_metadata() -> None:
    assert registered_brokers(sent_between_two_syncs(monitoring.Image)) == [1, 2]


def test_a_broker_gets_changes_again_only_if_it_has_not_received_them() -> None:
    controller = ControllerHarness()
    controller.join(1)
    applied = controller.core.log.committed_offset
    controller.make_topic("t", [1])
    committed = controller.core.log.committed_offset

    def changes_after_heartbeat(received: int) -> list[bus.Message]:
        controller.now_ms += RESEND_AFTER_MS
        heartbeat = bus.Heartbeat(controller.epochs[1], applied, received_offset=received)
        messages = [send.message for send in controller.receive(1, heartbeat)]
        return [message for message in messages if isinstance(message, bus.MetadataDelta)]

    assert changes_after_heartbeat(committed) == []
    assert changes_after_heartbeat(applied) == [bus.MetadataDelta(applied, committed)]
