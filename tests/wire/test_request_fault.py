"""Faults of requests: what users type, and combinations that make no sense."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.errors import ErrorCode, UsageError
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.code_lookup import api_key, error_code


@pytest.mark.parametrize("text", ["Produce", "produce", " PRODUCE ", "0"])
def test_an_api_is_found_by_the_names_that_people_type(text: str) -> None:
    assert api_key(text) == 0


@pytest.mark.parametrize("text", ["create-topics", "create_topics", "CreateTopics", "19"])
def test_an_api_is_found_whatever_divides_its_words(text: str) -> None:
    assert api_key(text) == 19


@pytest.mark.parametrize(
    "text",
    ["NOT_LEADER_OR_FOLLOWER", "not-leader-or-follower", "NotLeaderOrFollowerException", "6"],
)
def test_an_error_is_found_by_the_names_that_people_type(text: str) -> None:
    assert error_code(text) == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_misspelt_name_is_refused_with_similar_ones() -> None:
    with pytest.raises(UsageError) as refused:
        error_code("NOT_LEADER_FOR_PARTITON")
    assert "NOT_LEADER_OR_FOLLOWER" in refused.value.why
    with pytest.raises(UsageError):
        error_code("NONE")


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        ({}, "no effect"),
        ({"error": 6, "close": True}, "either send an error"),
        ({"error": 9999}, "no error with code"),
        ({"api": 999, "error": 6}, "no API"),
        ({"error": 6, "share": 0.0}, "share"),
        ({"delay_ms": -1}, "delay"),
        ({"error": 6, "first": 0}, "counted from 1"),
        ({"api": 12, "topic": "orders", "error": 6}, "Heartbeat requests name no topics"),
    ],
)
def test_a_fault_without_sense_is_refused_with_the_reason(fault: dict[str, Any], why: str) -> None:
    with pytest.raises(UsageError) as refused:
        RequestFault(**fault).validate()
    assert why in refused.value.why


def test_a_fault_says_what_it_does() -> None:
    fault = RequestFault(api=0, topic="orders", error=6, after=True, first=2, times=3, share=0.5)
    assert fault.target_text == "Produce of topic orders"
    assert fault.effect_text == (
        "responds with NOT_LEADER_OR_FOLLOWER, after the request took effect,"
        " for 50% of the requests, from request 2 on, 3 times"
    )
