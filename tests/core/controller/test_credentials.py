"""AlterUserScramCredentials: which requests change users, and which are refused."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.core.metadata.credentials import ScramMechanism
from kcluster.core.metadata.snapshot import decode_snapshot, encode_snapshot
from kcluster.core.sasl.scram import derive_credential
from kcluster.errors import ErrorCode
from kcluster.wire.messages import alter_user_scram_credentials as m
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward

SHA_256, SHA_512 = ScramMechanism


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    return controller


def upsertion_of(name: str, **fields: Any) -> m.ScramCredentialUpsertion:
    usual = {"mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": b"salted"}
    return m.ScramCredentialUpsertion(name=name, **{**usual, **fields})


def taken(name: str, mechanism: int = 1) -> m.ScramCredentialDeletion:
    return m.ScramCredentialDeletion(name=name, mechanism=mechanism)


def alter(controller: ControllerHarness, *changes: Any) -> dict[str, int]:
    request = m.AlterUserScramCredentialsRequest(
        deletions=[change for change in changes if isinstance(change, m.ScramCredentialDeletion)],
        upsertions=[change for change in changes if isinstance(change, m.ScramCredentialUpsertion)],
    )
    return {result.user: result.error_code for result in forward(controller, request, 0).results}


def test_credentials_are_given_kept_in_snapshots_and_taken(controller: ControllerHarness) -> None:
    assert alter(controller, upsertion_of("alice"), upsertion_of("bob", mechanism=2)) == {
        "alice": 0,
        "bob": 0,
    }
    expected = {
        "alice": {SHA_256: derive_credential(b"salted", b"salt", 4096, SHA_256)},
        "bob": {SHA_512: derive_credential(b"salted", b"salt", 4096, SHA_512)},
    }
    assert controller.image.credentials == expected
    assert decode_snapshot(encode_snapshot(controller.image)).credentials == expected
    assert alter(controller, taken("alice"), taken("bob")) == {"alice": 0, "bob": 91}
    assert list(controller.image.credentials) == ["bob"]


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (upsertion_of("alice", iterations=4095), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion_of("alice", iterations=16385), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion_of(""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion_of("a" * 256), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion_of("alice", salt=bytes(1025)), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion_of("alice", mechanism=0), ErrorCode.UNSUPPORTED_SASL_MECHANISM),
        (taken("alice", 3), ErrorCode.UNSUPPORTED_SASL_MECHANISM),
        (taken("alice"), ErrorCode.RESOURCE_NOT_FOUND),
    ],
)
def test_a_refused_change_leaves_the_others(
    controller: ControllerHarness, change: Any, error: ErrorCode
) -> None:
    assert alter(controller, change, upsertion_of("bob")) == {change.name: error, "bob": 0}
    assert list(controller.image.credentials) == ["bob"]


def test_a_user_can_be_changed_once_in_a_request(controller: ControllerHarness) -> None:
    twice = upsertion_of("alice"), upsertion_of("alice", mechanism=2)
    assert alter(controller, *twice) == {"alice": ErrorCode.DUPLICATE_RESOURCE}
    assert controller.image.credentials == {}


def test_the_number_of_users_has_a_limit(
    controller: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = "kcluster.core.controller.apis.alter_user_scram_credentials.LIMITS"
    monkeypatch.setattr(limits, type("Limits", (), {"users": 1}))
    assert alter(controller, upsertion_of("alice")) == {"alice": 0}
    assert alter(controller, upsertion_of("bob")) == {"bob": ErrorCode.UNACCEPTABLE_CREDENTIAL}
    assert alter(controller, upsertion_of("alice", mechanism=2)) == {"alice": 0}
