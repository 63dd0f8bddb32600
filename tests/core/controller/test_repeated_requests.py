"""A broker forwards a request again: each is carried out once, also by a restarted controller."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kcluster.core.metadata.response_cache import RESPONSES_KEPT
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message, decode, encode
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_topics as dt
from tests.support.core.controller.changes import CHANGES, CREATION, DELETION
from tests.support.core.controller.harness import ControllerHarness, only


@pytest.fixture
def controller() -> ControllerHarness:
    """Partition `late-0` is led by broker 2, although broker 1 is the preferred leader."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2])
    controller.make_topic("late", [1, 2])
    controller.die(1)
    controller.join(1)
    controller.alter(2, [1, 2], "late")
    return controller


def restarted(controller: ControllerHarness) -> ControllerHarness:
    """The next incarnation of the controller, on the same disk. All brokers are registered."""
    after = ControllerHarness(disk=controller.disk, incarnation=2)
    after.incarnations = dict(controller.incarnations)
    after.epochs = dict(controller.epochs)
    after.heartbeats()
    return after


def asks(
    controller: ControllerHarness,
    number: int,
    request: Message,
    version: int,
    first_open: int = 0,
    **options: Any,
) -> Any:
    """The response to a forwarded request, which all brokers have applied; None without one."""
    start = len(controller.sent)
    message = bus.Forward(
        correlation=number,
        api_key=request.KEY,
        api_version=version,
        client_id="test",
        timeout_ms=1000,
        first_open=first_open,
    )
    controller.receive(1, message, payload=[encode(request, version)], **options)
    controller.heartbeats()
    responses = [
        send for send in controller.sent[start:] if isinstance(send.message, bus.Forwarded)
    ]
    if not responses:
        return None
    assert only(controller.sent[start:], bus.Forwarded) == bus.Forwarded(number)
    return decode(APIS[request.KEY].response_class, responses[0].payload[0], version)


def metadata(controller: ControllerHarness) -> list[Any]:
    return controller.image.records()


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: type(change[0]).__name__)
@pytest.mark.parametrize("next_one", [lambda p: p, restarted], ids=["running", "restarted"])
def test_a_repeated_change_gets_the_response_of_the_first_one(
    controller: ControllerHarness,
    change: tuple[Message, int],
    next_one: Callable[[ControllerHarness], ControllerHarness],
) -> None:
    before = metadata(controller)
    first = asks(controller, 7, *change)
    changed = metadata(controller)
    assert changed != before
    controller = next_one(controller)
    assert asks(controller, 7, *change) == first
    assert metadata(controller) == changed


def test_a_change_that_was_not_written_is_made_by_the_next_controller(
    controller: ControllerHarness,
) -> None:
    controller.holds_syncs = True
    assert asks(controller, 7, CREATION, 7) is None
    controller.disk.lose_power()
    controller = restarted(controller)
    assert "new" not in controller.image.topics
    assert asks(controller, 7, CREATION, 7).topics[0].error_code == ErrorCode.NONE
    assert "new" in controller.image.topics


def test_a_snapshot_has_the_responses(controller: ControllerHarness) -> None:
    first = asks(controller, 7, CREATION, 7)
    controller.core.log.snapshot_records = 1
    asks(controller, 8, DELETION, 6)
    assert controller.core.log.snapshot_offset == controller.core.log.end_offset
    assert asks(restarted(controller), 7, CREATION, 7) == first


def test_the_responses_for_which_no_broker_waits_are_forgotten(
    controller: ControllerHarness,
) -> None:
    asks(controller, 7, CREATION, 7)
    asks(controller, 8, DELETION, 6, first_open=8)
    assert list(controller.image.responses[1].responses) == [8]
    # A message that arrives so late must not create the topic again, either.
    asks(
        controller,
        9,
        dt.DeleteTopicsRequest(topics=[dt.DeleteTopicState(name="new")]),
        6,
        first_open=9,
    )
    assert asks(controller, 7, CREATION, 7) is None
    assert "new" not in controller.image.topics


def test_a_request_of_an_ended_incarnation_is_ignored(controller: ControllerHarness) -> None:
    asks(controller, 1, DELETION, 6)
    assert asks(controller, 8, CREATION, 7, epoch=1) is None
    assert "new" not in controller.image.topics


def test_the_number_of_kept_answers_has_a_limit(controller: ControllerHarness) -> None:
    asks(controller, 0, CREATION, 7)
    valid = ct.CreateTopicsRequest(
        topics=[ct.CreatableTopic(name="valid", num_partitions=1)], validate_only=True
    )
    for number in range(1, RESPONSES_KEPT + 2):
        asks(controller, number, valid, 7)
    assert len(controller.core.image.responses[1].responses) == RESPONSES_KEPT
    assert asks(controller, 0, DELETION, 6) is None
