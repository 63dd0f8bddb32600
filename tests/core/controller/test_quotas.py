"""AlterClientQuotas: which requests change quotas, and which are refused."""

from __future__ import annotations

import math
from typing import Any

import pytest

from kcluster.core.metadata.quotas import Entity, entity_of
from kcluster.core.metadata.snapshot import decode_snapshot, encode_snapshot
from kcluster.errors import ErrorCode
from kcluster.wire.messages import alter_client_quotas_request as m
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward

APP = entity_of(client_id="app")


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    return controller


def entry(entity: Any, *ops: tuple[str, float | None]) -> m.EntryData:
    return m.EntryData(
        entity=[m.EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
        ops=[
            m.OpData(key=key, value=0 if value is None else value, remove=value is None)
            for key, value in ops
        ],
    )


def alter(
    controller: ControllerHarness, *entries: m.EntryData, validate_only: bool = False
) -> list[int]:
    request = m.AlterClientQuotasRequest(entries=list(entries), validate_only=validate_only)
    results = forward(controller, request, 1).entries
    for result, request_entry in zip(results, entries, strict=True):
        assert sorted(map(repr, result.entity)) == sorted(map(repr, request_entry.entity))
    return [result.error_code for result in results]


def test_quotas_are_set_changed_and_removed(controller: ControllerHarness) -> None:
    assert alter(
        controller, entry(APP, ("producer_byte_rate", 5), ("request_percentage", 0.5))
    ) == [0]
    assert controller.image.quotas == {APP: {"producer_byte_rate": 5, "request_percentage": 0.5}}
    assert alter(
        controller, entry(APP, ("producer_byte_rate", 6), ("request_percentage", None))
    ) == [0]
    assert controller.image.quotas == {APP: {"producer_byte_rate": 6}}
    assert alter(
        controller, entry(APP, ("producer_byte_rate", None), ("consumer_byte_rate", None))
    ) == [0]
    assert controller.image.quotas == {}


def test_an_unchanged_quota_adds_no_record(controller: ControllerHarness) -> None:
    alter(controller, entry(APP, ("producer_byte_rate", 5)))
    end = controller.core.log.end_offset
    alter(controller, entry(APP, ("producer_byte_rate", 5), ("consumer_byte_rate", None)))
    assert controller.core.log.end_offset == end


def test_validate_only_changes_nothing(controller: ControllerHarness) -> None:
    assert alter(controller, entry(APP, ("producer_byte_rate", 5)), validate_only=True) == [0]
    assert alter(controller, entry(APP, ("nonsense", 5)), validate_only=True) == [42]
    assert controller.image.quotas == {}


@pytest.mark.parametrize(
    "entity",
    [
        (),
        (("client-id", ""),),
        (("planet", "mars"),),
        (("ip", "127.0.0.1"),),
        (("ip", None),),
        (("user", "a"), ("user", "b")),
        (("user", "a"), ("ip", "127.0.0.1")),
    ],
)
def test_an_invalid_entity_is_refused(controller: ControllerHarness, entity: Any) -> None:
    refused, accepted = alter(
        controller, entry(entity, ("producer_byte_rate", 5)), entry(APP, ("producer_byte_rate", 5))
    )
    assert (refused, accepted) == (ErrorCode.INVALID_REQUEST, 0)
    assert set(controller.image.quotas) == {APP}


@pytest.mark.parametrize(
    "op",
    [
        ("nonsense", 5),
        ("controller_mutation_rate", 5),
        ("connection_creation_rate", 5),
        ("producer_byte_rate", 5.5),
        ("producer_byte_rate", 0),
        ("producer_byte_rate", -1),
        ("request_percentage", math.nan),
        ("consumer_byte_rate", math.inf),
    ],
)
def test_an_invalid_value_is_refused_with_all_quotas_of_its_entity(
    controller: ControllerHarness, op: tuple[str, float]
) -> None:
    assert alter(controller, entry(APP, ("request_percentage", 5), op)) == [42]
    assert controller.image.quotas == {}


def test_an_entity_or_quota_named_twice_is_refused(controller: ControllerHarness) -> None:
    assert alter(
        controller, entry(APP, ("producer_byte_rate", 5), ("producer_byte_rate", None))
    ) == [42]
    single_entry = entry((("user", "u"), ("client-id", "c")), ("producer_byte_rate", 5))
    same = entry((("client-id", "c"), ("user", "u")), ("consumer_byte_rate", 5))
    assert alter(controller, single_entry, same) == [42, 42]
    assert controller.image.quotas == {}


@pytest.mark.parametrize(
    "entity",
    [
        entity_of("u", "c"), entity_of("u", None), entity_of("u"), entity_of(None, "c"),
        entity_of(None, None), entity_of(None), entity_of(client_id="c"), entity_of(client_id=None),
    ],
)  # fmt: skip
def test_every_entity_survives_a_restart_and_a_snapshot(
    controller: ControllerHarness, entity: Entity
) -> None:
    quotas = {entity: {"producer_byte_rate": 7.0}, APP: {"request_percentage": 12.5}}
    for quota_entity, values in quotas.items():
        alter(controller, entry(reversed(quota_entity), *values.items()))
    assert ControllerHarness(disk=controller.disk, incarnation=2).image.quotas == quotas
    assert decode_snapshot(encode_snapshot(controller.image)).quotas == quotas


def test_no_more_entities_are_kept_than_the_bound(
    controller: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    from kcluster.basics.limits import LIMITS
    from kcluster.core.controller.apis import alter_client_quotas

    monkeypatch.setattr(alter_client_quotas, "LIMITS", type(LIMITS)(quota_entities=2))
    entities = [entity_of(client_id=name) for name in "abc"]
    codes = alter(controller, *(entry(entity, ("producer_byte_rate", 5)) for entity in entities))
    assert codes == [0, 0, 42]
    assert alter(controller, entry(entities[0], ("producer_byte_rate", 6))) == [0]


@pytest.mark.parametrize(
    ("entity", "key", "value", "text"),
    [
        (APP, "nix", 5, "Invalid configuration key nix"),
        (APP, "producer_byte_rate", -1, "Quota producer_byte_rate must be greater than 0"),
        (APP, "producer_byte_rate", 1.5, "producer_byte_rate cannot be a fractional value."),
        ((), "producer_byte_rate", 5, "Invalid empty client quota entity"),
        ((("x", "y"),), "producer_byte_rate", 5, "Unhandled client quota entity type: x"),
        ((("client-id", ""),), "producer_byte_rate", 5, "Empty client-id not supported"),
    ],
)
def test_an_invalid_quota_is_refused_with_kafkas_message(
    controller: ControllerHarness, entity: Any, key: str, value: float, text: str
) -> None:
    request = m.AlterClientQuotasRequest(entries=[entry(entity, (key, value))])
    [result] = forward(controller, request, 1).entries
    assert (result.error_code, result.error_message) == (ErrorCode.INVALID_REQUEST, text)


def test_the_response_names_the_client_id_before_the_user(controller: ControllerHarness) -> None:
    request_entry = entry((("user", "alice"), ("client-id", "app")), ("producer_byte_rate", 5))
    [result] = forward(controller, m.AlterClientQuotasRequest(entries=[request_entry]), 1).entries
    assert [part.entity_type for part in result.entity] == ["client-id", "user"]
