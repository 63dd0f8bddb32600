"""Copies all ACLs, and finds the users that the target lacks.

No request returns the password of a SCRAM user (DescribeUserScramCredentials, KIP-554), so the
operator of the target has to create the users.
"""

from __future__ import annotations

import contextlib
from typing import Final

from kcluster.client.admin import Admin
from kcluster.client_core.security_operations import (
    describe_user_scram_credentials,
    try_create_acls,
)
from kcluster.errors import KclusterError
from kcluster.wire.acl import USER_PREFIX, Acl, Resource

AT_ONCE: Final = 1000
"""How many ACLs one request creates."""

USERS_MS: Final = 5_000
"""How long to wait for a cluster's list of SCRAM users."""


def write_acls(target: Admin, acls: list[Acl]) -> list[str]:
    """Create ACLs. Returns a sentence for each one that is refused."""
    # After the first ACL about the cluster, this user may no longer be allowed to create ACLs.
    acls = sorted(acls, key=lambda acl: acl.resource == Resource.CLUSTER)
    return [
        f"the target refuses an ACL of {acl.principal} for {acl.name}: {error}"
        for begin in range(0, len(acls), AT_ONCE)
        for acl, error in target.do(try_create_acls(acls[begin : begin + AT_ONCE])).items()
    ]


def missing_users(source: Admin, target: Admin, acls: list[Acl]) -> list[str]:
    """Return the SCRAM users of the source and the users in its ACLs, except the target's users."""
    user_names = {acl.principal.removeprefix(USER_PREFIX) for acl in acls} - {"*", "ANONYMOUS"}
    return sorted((user_names | _scram_users(source)) - _scram_users(target))


def _scram_users(admin: Admin) -> set[str]:
    with contextlib.suppress(KclusterError):  # cloud services do not have this request
        return set(admin.do(describe_user_scram_credentials(), USERS_MS))
    return set()
