"""Copies all ACLs, and finds the users that the target lacks.

No request returns the password of a SCRAM user (DescribeUserScramCredentials, KIP-554), so the
operator of the target has to create the users.
"""

from __future__ import annotations

import contextlib
from typing import Final

from kcluster.client.admin import Admin
from kcluster.client_core.admin import ANY
from kcluster.client_core.operations import refuse, settled
from kcluster.errors import ApiError, KclusterError
from kcluster.wire.acl import USER_PREFIX, AclFilter, Resource
from kcluster.wire.messages.create_acls import AclCreation, CreateAclsRequest
from kcluster.wire.messages.describe_acls import DescribeAclsRequest
from kcluster.wire.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
)

AT_ONCE: Final = 1000
"""How many ACLs one request creates."""

USERS_MS: Final = 5_000
"""How long a cluster has to name its users."""


def read(admin: Admin) -> list[AclCreation]:
    """All ACLs of a cluster. Raises ApiError if it has no authorizer, or denies this user."""
    response = admin.do(settled(ANY, DescribeAclsRequest(**AclFilter().request_fields())))
    refuse(response.error_code, response.error_message)
    return [
        AclCreation(
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
            resource_pattern_type=resource.pattern_type,
            principal=each.principal,
            host=each.host,
            operation=each.operation,
            permission_type=each.permission_type,
        )
        for resource in response.resources
        for each in resource.acls
    ]


def write(target: Admin, acls: list[AclCreation]) -> list[str]:
    """Create ACLs. Returns a sentence for each one that is refused."""
    # The first ACL of the cluster can take the right to create ACLs from this user.
    acls = sorted(acls, key=lambda each: each.resource_type == Resource.CLUSTER)
    refused = []
    for begin in range(0, len(acls), AT_ONCE):
        some = acls[begin : begin + AT_ONCE]
        results = target.do(settled(ANY, CreateAclsRequest(creations=some))).results
        for acl, result in zip(some, results, strict=True):
            try:
                refuse(result.error_code, result.error_message)
            except ApiError as error:
                about = f"an ACL of {acl.principal} for {acl.resource_name}"
                refused.append(f"the target refuses {about}: {error}")
    return refused


def missing_users(source: Admin, target: Admin, acls: list[AclCreation]) -> list[str]:
    """The SCRAM users of the source and the users in its ACLs, except those of the target."""
    named = {each.principal.removeprefix(USER_PREFIX) for each in acls} - {"*", "ANONYMOUS"}
    return sorted((named | _scram_users(source)) - _scram_users(target))


def _scram_users(admin: Admin) -> set[str]:
    with contextlib.suppress(KclusterError):  # cloud services do not have this request
        # Null also means all users, but Kafka 4.3 sends no answer when it has to refuse that.
        request = DescribeUserScramCredentialsRequest(users=[])
        results = admin.do(settled(ANY, request), USERS_MS).results
        return {each.user for each in results}
    return set()
