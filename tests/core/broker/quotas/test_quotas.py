"""Which quota applies to a client, and how a client that exceeds it is throttled."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kcluster.basics.limits import LIMITS
from kcluster.config import Settings
from kcluster.core.broker.quotas import quotas as module
from kcluster.core.broker.quotas.quotas import ClientQuotas
from kcluster.core.metadata import records as r
from kcluster.core.metadata.quotas import (
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
    Entity,
    entity_of,
)
from kcluster.wire.bus import monitoring
from kcluster.wire.messages import describe_client_quotas as dq
from kcluster.wire.messages.metadata import MetadataRequest
from tests.support.core.broker.harness import (
    BrokerHarness,
    Member,
    fetch,
    fetched,
    produce,
    produced,
)

USER = "ANONYMOUS"
PRECEDENCE = [
    entity_of(USER, "app"),
    entity_of(USER, None),
    entity_of(USER),
    entity_of(None, "app"),
    entity_of(None, None),
    entity_of(None),
    entity_of(client_id="app"),
    entity_of(client_id=None),
]
"""Kafka's order of precedence. The first quota that is set applies."""


def quotas_of(quotas: dict[Entity, dict[str, float]]) -> ClientQuotas:
    client_quotas = ClientQuotas(Settings(), lambda: 0)
    client_quotas.configure(quotas)
    return client_quotas


def produce_limit(quotas: ClientQuotas, client_id: str | None) -> float | None:
    meter = quotas.meter_for(client_id)
    if meter is None or meter.produce is None:
        return None
    return meter.produce.limit


# --- whose ----------------------------------------------------------------------------------


def test_the_most_specific_of_eight_levels_applies() -> None:
    for first in range(len(PRECEDENCE)):
        below = {
            entity: {PRODUCER_BYTE_RATE: float(level)}
            for level, entity in enumerate(PRECEDENCE)
            if level >= first
        }
        assert produce_limit(quotas_of(below), "app") == first


def test_each_key_finds_its_own_level() -> None:
    quotas = quotas_of(
        {
            entity_of(USER, "app"): {PRODUCER_BYTE_RATE: 1.0},
            entity_of(client_id=None): {PRODUCER_BYTE_RATE: 2.0, CONSUMER_BYTE_RATE: 3.0},
        }
    )
    meter = quotas.meter_for("app")
    assert meter is not None
    assert meter.produce is not None
    assert meter.fetch is not None
    assert (meter.produce.limit, meter.fetch.limit, meter.request) == (1.0, 3.0, None)


def test_clients_of_one_user_share_its_quota_and_those_of_a_default_client_id_do_not() -> None:
    shared = quotas_of({entity_of(None): {PRODUCER_BYTE_RATE: 1.0}})
    a = shared.meter_for("a")
    b = shared.meter_for("b")
    assert a is not None
    assert b is not None
    assert a.produce is b.produce
    apart = quotas_of({entity_of(client_id=None): {PRODUCER_BYTE_RATE: 1.0}})
    a = apart.meter_for("a")
    b = apart.meter_for("b")
    assert a is not None
    assert b is not None
    assert a.produce is not b.produce


def test_users_with_the_same_client_id_have_quotas_of_their_own() -> None:
    quotas = quotas_of(
        {
            entity_of("alice"): {PRODUCER_BYTE_RATE: 1.0},
            entity_of("bob", "app"): {PRODUCER_BYTE_RATE: 2.0},
            entity_of(None): {PRODUCER_BYTE_RATE: 3.0},
        }
    )
    limits = {}
    for user in ("alice", "bob", "carol", "dave"):
        meter = quotas.meter_for("app", user)
        assert meter is not None
        assert meter.produce is not None
        limits[user] = meter.produce.limit
    assert limits == {"alice": 1.0, "bob": 2.0, "carol": 3.0, "dave": 3.0}
    assert len(quotas._rates) == len(limits)


@pytest.mark.parametrize("name", [None, ""])
def test_a_client_without_a_name_has_its_users_quotas_only(name: str | None) -> None:
    assert (
        produce_limit(quotas_of({entity_of(client_id=None): {PRODUCER_BYTE_RATE: 1}}), name) is None
    )
    assert produce_limit(quotas_of({entity_of(None): {PRODUCER_BYTE_RATE: 1.0}}), name) == 1


def test_a_changed_limit_keeps_what_was_taken() -> None:
    quotas = quotas_of({entity_of(client_id="app"): {PRODUCER_BYTE_RATE: 1e6}})
    before = quotas.meter_for("app")
    assert before is not None
    assert before.produce is not None
    assert before.produce.record_and_throttle_ms(50_000, 0) == 0
    quotas.configure({entity_of(client_id="app"): {PRODUCER_BYTE_RATE: 1e3}})
    after = quotas.meter_for("app")
    assert after is not None
    assert after.produce is not None
    assert after.produce.record_and_throttle_ms(0, 0) == 40_000


def test_no_more_clients_are_kept_than_the_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    bound = 5
    monkeypatch.setattr(module, "LIMITS", type(LIMITS)(quota_clients=bound))
    quotas = quotas_of({entity_of(client_id=None): {PRODUCER_BYTE_RATE: 1.0}})
    for number in range(4 * bound):
        assert quotas.meter_for(f"c{number}") is not None
    assert len(quotas._clients) == len(quotas._rates) == bound


# --- what becomes of it -----------------------------------------------------------------------


@pytest.fixture
def harness() -> Iterator[BrokerHarness]:
    harness = BrokerHarness(1)
    harness.create([1])
    return harness


def limit(
    harness: BrokerHarness, key: str, value: float | None, entity: Entity | None = None
) -> None:
    harness.commit_metadata(r.QuotaChanged(entity or entity_of(client_id="test"), key, value))


def mutes(member: Member) -> list[int]:
    return [reply.mute_ms for reply in member.replies]


def test_a_producer_over_its_quota_is_throttled_and_its_records_are_kept(
    harness: BrokerHarness,
) -> None:
    limit(harness, PRODUCER_BYTE_RATE, 100)
    member = harness[1]
    member.send_request(produce(b"x" * 500, acks=1), 9)
    assert mutes(member) == [0]
    assert member.answer().throttle_time_ms == 0
    member.send_request(produce(b"x" * 500, acks=1), 9)
    (muted_ms,) = mutes(member)
    response = member.answer()
    assert produced(response).error_code == 0
    assert response.throttle_time_ms == muted_ms > 1000
    assert member.log.log_end_offset == 2
    harness.wait(muted_ms + 1)
    member.send_request(MetadataRequest(topics=[]), 12)
    assert member.answer().throttle_time_ms == 0
    member.receive(-3, monitoring.DescribeReplicas(1))
    (report,) = member.take_messages(monitoring.Replicas)
    assert report.counters.throttled == monitoring.ThrottleCounters(1, muted_ms)


def test_a_throttled_producer_with_acks_0_gets_no_response(harness: BrokerHarness) -> None:
    limit(harness, PRODUCER_BYTE_RATE, 10)
    member = harness[1]
    member.send_request(produce(b"x" * 500, acks=0), 9)
    (reply,) = member.replies
    assert reply.parts == []
    assert reply.mute_ms > 0


def test_a_consumer_over_its_quota_gets_no_records_until_it_has_waited(
    harness: BrokerHarness,
) -> None:
    member = harness[1]
    for _ in range(4):
        member.send_request(produce(b"x" * 500, acks=1), 9)
    member.answers()
    limit(harness, CONSUMER_BYTE_RATE, 100)
    # With 11 windows, 1000 bytes may be read at once. More could never be read.
    member.send_request(fetch(0), 12)
    response = member.answer()
    assert response.throttle_time_ms == 0
    assert 500 < len(bytes(fetched(response).records)) < 1000
    member.send_request(fetch(1), 12)
    (muted_ms,) = mutes(member)
    response = member.answer()
    assert (response.error_code, response.responses) == (0, [])
    assert response.throttle_time_ms == muted_ms > 0
    read = member.core.context.traffic.total().bytes_out
    waited_ms = 0
    while response.throttle_time_ms:
        waited_ms += response.throttle_time_ms
        harness.wait(response.throttle_time_ms)
        member.send_request(fetch(1), 12)
        response = member.answer()
    # Records that were left out do not count. So it waits only because of the first answer.
    assert waited_ms < 14_000
    fetched_bytes = len(bytes(fetched(response).records))
    assert member.core.context.traffic.total().bytes_out == read + fetched_bytes


def test_a_batch_larger_than_the_whole_quota_is_returned_and_counts(harness: BrokerHarness) -> None:
    limit(harness, CONSUMER_BYTE_RATE, 10)
    member = harness[1]
    for _ in range(2):
        member.send_request(produce(b"x" * 5000, acks=1), 9)
    member.answers()
    member.send_request(fetch(0), 12)
    response = member.answer()
    assert len(bytes(fetched(response).records)) > 5000
    assert response.throttle_time_ms > 400_000
    member.send_request(fetch(1), 12)
    assert member.answer().responses == []
    harness.wait(11_000)
    member.send_request(fetch(1), 12)
    assert len(bytes(fetched(member.answer()).records)) > 5000


def test_a_fetch_that_waited_is_throttled_as_well(harness: BrokerHarness) -> None:
    limit(harness, CONSUMER_BYTE_RATE, 10)
    member = harness[1]
    member.send_request(fetch(0), 12, connection=2)
    assert member.answers() == []
    member.send_request(produce(b"x" * 500, acks=1), 9, connection=1)
    replies = {reply.connection: reply.mute_ms for reply in member.replies}
    assert replies[1] == 0
    assert replies[2] > 0
    member.send_request(fetch(0), 12, connection=2, correlation=8)
    assert member.replies[-1].mute_ms > 0


def test_request_time_throttles_every_api_and_for_one_window_at_most(
    harness: BrokerHarness,
) -> None:
    limit(harness, REQUEST_PERCENTAGE, 0.5)
    member = harness[1]
    ticks = iter(range(1, 10**15, 40_000_000))
    member.core.context.quotas._stopwatch = ticks.__next__
    responses: list[Any] = []
    for _ in range(5):
        member.send_request(MetadataRequest(topics=[]), 12)
        responses.append((mutes(member)[0], member.answer().throttle_time_ms))
    assert responses[0] == (0, 0)
    assert responses[-1] == (1000, 1000)


def test_each_response_of_a_pipeline_has_its_throttle_time(harness: BrokerHarness) -> None:
    limit(harness, PRODUCER_BYTE_RATE, 100)
    member = harness[1]
    for number in range(4):
        member.send_request(produce(b"x" * 1000, acks=1), 9, correlation=number)
    muted = mutes(member)
    assert muted == sorted(muted)
    assert [response.throttle_time_ms for response in member.answers()] == muted
    assert muted[-1] > 20_000


def test_clients_without_a_quota_are_not_measured(harness: BrokerHarness) -> None:
    limit(harness, PRODUCER_BYTE_RATE, 1, entity_of(client_id="somebody else"))
    member = harness[1]
    member.send_request(produce(b"x" * 5000, acks=1), 9)
    assert mutes(member) == [0]
    limit(harness, PRODUCER_BYTE_RATE, None, entity_of(client_id="somebody else"))
    assert not member.core.context.quotas.is_active


# --- DescribeClientQuotas ---------------------------------------------------------------------


def described(
    harness: BrokerHarness, *components: tuple[str, int, str | None], strict: bool = False
) -> Any:
    request = dq.DescribeClientQuotasRequest(
        components=[
            dq.ComponentData(entity_type=kind, match_type=match_type, match=match)
            for kind, match_type, match in components
        ],
        strict=strict,
    )
    harness[1].send_request(request, 1)
    response = harness[1].answer()
    if response.error_code:
        return response.error_code, response.error_message
    return {
        tuple(sorted((part.entity_type, part.entity_name) for part in entry.entity))
        for entry in response.entries
    }


def test_a_filter_matches_the_same_entities_as_in_kafka(harness: BrokerHarness) -> None:
    for entity in PRECEDENCE:
        limit(harness, PRODUCER_BYTE_RATE, 5, entity)
    all_entities = set(PRECEDENCE)
    assert described(harness) == all_entities
    assert described(harness, strict=True) == set()
    exact = 0
    default = 1
    any_name = 2
    assert described(harness, ("client-id", exact, "app")) == {
        entity_of(USER, "app"),
        entity_of(None, "app"),
        entity_of(client_id="app"),
    }
    assert described(harness, ("client-id", exact, "app"), strict=True) == {
        entity_of(client_id="app")
    }
    assert described(harness, ("user", default, None), strict=True) == {entity_of(None)}
    assert described(harness, ("user", any_name, None), strict=True) == {
        entity_of(USER),
        entity_of(None),
    }
    assert described(harness, ("user", exact, USER), ("client-id", any_name, None)) == {
        entity_of(USER, "app"),
        entity_of(USER, None),
    }
    assert described(harness, ("ip", any_name, None)) == set()


@pytest.mark.parametrize(
    ("components", "code", "text"),
    [
        ([("", 0, "x")], 42, "Invalid empty entity type."),
        (
            [("user", 0, "x"), ("user", 1, None)],
            42,
            "Entity type user cannot appear more than once in the filter.",
        ),
        ([("planet", 2, None)], 35, "Unsupported entity type planet"),
        (
            [("user", 0, None)],
            42,
            "Request specified MATCH_TYPE_EXACT, but set match string to null.",
        ),
        (
            [("user", 1, "x")],
            42,
            "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.",
        ),
        ([("user", 3, None)], 42, "Unknown match type 3"),
        (
            [("ip", 2, None), ("user", 2, None)],
            42,
            "Invalid entity filter component combination. IP filter component should not be used "
            "with user or clientId filter component.",
        ),
    ],
)
def test_an_invalid_filter_is_refused_with_kafkas_message(
    harness: BrokerHarness, components: list[tuple[str, int, str | None]], code: int, text: str
) -> None:
    assert described(harness, *components) == (code, text)
