"""CreateAcls and DeleteAcls: which rules are kept, and which are refused."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.core.metadata.snapshot import decode_snapshot, encode_snapshot
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Operation, Pattern, Permission, Resource
from kcluster.wire.messages.create_acls import AclCreation, CreateAclsRequest
from kcluster.wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    return controller


def creation(name: str = "orders", **fields: Any) -> AclCreation:
    values = {
        "resource_type": Resource.TOPIC,
        "resource_name": name,
        "resource_pattern_type": Pattern.LITERAL,
        "principal": "User:alice",
        "host": "*",
        "operation": Operation.READ,
        "permission_type": Permission.ALLOW,
    }
    return AclCreation(**{**values, **fields})


def create(controller: ControllerHarness, *creations: AclCreation) -> list[int]:
    results = forward(controller, CreateAclsRequest(creations=list(creations)), 3).results
    return [result.error_code for result in results]


def delete(controller: ControllerHarness, **fields: Any) -> list[str]:
    values = {
        "resource_type_filter": Resource.ANY,
        "resource_name_filter": None,
        "pattern_type_filter": Pattern.ANY,
        "principal_filter": None,
        "host_filter": None,
        "operation": Operation.ANY,
        "permission_type": Permission.ANY,
    }
    acl_filter = DeleteAclsFilter(**{**values, **fields})
    [result] = forward(controller, DeleteAclsRequest(filters=[acl_filter]), 3).filter_results
    assert result.error_code == 0
    return [acl.resource_name for acl in result.matching_acls]


def test_acls_are_created_once_and_deleted_by_a_filter(controller: ControllerHarness) -> None:
    assert create(controller, creation(), creation(), creation("returns")) == [0, 0, 0]
    assert [acl.name for acl in controller.image.acls] == ["orders", "returns"]
    assert delete(controller, resource_name_filter="orders") == ["orders"]
    assert delete(controller) == ["returns"]
    assert not len(controller.image.acls)


def test_acls_survive_a_restart_and_a_snapshot(controller: ControllerHarness) -> None:
    create(controller, creation(), creation("billing", resource_type=Resource.GROUP))
    acls = set(controller.image.acls)
    assert len(acls) == 2
    assert set(ControllerHarness(disk=controller.disk, incarnation=2).image.acls) == acls
    assert set(decode_snapshot(encode_snapshot(controller.image)).acls) == acls


@pytest.mark.parametrize(
    "fields",
    [
        {"resource_type": Resource.ANY},
        {"resource_type": 99},
        {"resource_pattern_type": Pattern.MATCH},
        {"resource_pattern_type": Pattern.ANY},
        {"operation": Operation.ANY},
        {"permission_type": Permission.ANY},
        {"resource_name": ""},
        {"resource_type": Resource.CLUSTER},
        {"principal": "alice"},
        {"principal": "User:"},
        {"principal": "User:" + "a" * 1000},
    ],
)
def test_an_invalid_acl_is_refused_alone(
    controller: ControllerHarness, fields: dict[str, Any]
) -> None:
    assert create(controller, creation(**fields), creation("returns")) == [
        ErrorCode.INVALID_REQUEST,
        0,
    ]
    assert [acl.name for acl in controller.image.acls] == ["returns"]


def test_no_more_acls_are_kept_than_the_bound(
    controller: ControllerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    from kcluster.basics.limits import LIMITS
    from kcluster.core.controller.apis import create_acls

    monkeypatch.setattr(create_acls, "LIMITS", type(LIMITS)(acls=2))
    assert create(controller, *map(creation, "abcb")) == [0, 0, ErrorCode.INVALID_REQUEST, 0]


MALFORMED_SUBNETS = [
    *("10.0.0.0/33", "10.0.0.256/24", "10.0.0.0/", "10.0.0.0/-1", "10.0.0.0/255.0.0.0", "10.0/8"),
    *("/8", "10.0.0.0/8/8", "example.com/test", "2001:db8::/129", "::ffff:10.0.0.0/24", ":::/8"),
]


@pytest.mark.parametrize(("release", "is_refused"), [("", True), ("4.4", True), ("4.3", False)])
def test_malformed_subnets_are_refused_from_kafka_4_4(release: str, is_refused: bool) -> None:
    controller = ControllerHarness(like_kafka=release)
    controller.join(1, 2, 3)
    for host in MALFORMED_SUBNETS:
        expected = ErrorCode.INVALID_REQUEST if is_refused else 0
        assert create(controller, creation(host=host)) == [expected], host
    for host in ("10.1.2.3/8", "2001:db8::/32", "localhost", ""):
        assert create(controller, creation(host=host)) == [0], host
    acls = set(controller.image.acls)
    assert set(ControllerHarness(disk=controller.disk, incarnation=2).image.acls) == acls
    assert len(delete(controller)) == len(acls)
