"""DescribeAcls (key 29): the ACLs that match a filter.

Versions 1-3. Version 1 adds pattern types (KIP-290), 3 user resources (KIP-373). In a cluster
without ACLs, the request is refused with SECURITY_DISABLED, as by Kafka without an authorizer.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from kcluster.errors import ErrorCode
from kcluster.wire.acl import filter_from_request
from kcluster.wire.messages.describe_acls import (
    AclDescription,
    DescribeAclsRequest,
    DescribeAclsResource,
    DescribeAclsResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn

NO_ACLS: Final = (
    "This cluster has no ACLs: every client may do everything. `kcluster up --acls` switches them"
    " on."
)


def handle(
    broker: BrokerContext, call: Call, request: DescribeAclsRequest, turn: Turn
) -> DescribeAclsResponse:
    if not broker.state.security.has_acls:
        return _error_response(ErrorCode.SECURITY_DISABLED, NO_ACLS)
    try:
        matching = broker.state.image.acls.matching(filter_from_request(request))
    except ValueError as error:
        return _error_response(ErrorCode.INVALID_REQUEST, f"The filter is invalid: {error}.")
    return DescribeAclsResponse(
        error_message=None,
        resources=[
            DescribeAclsResource(
                resource_type=resource,
                resource_name=name,
                pattern_type=pattern,
                acls=[
                    AclDescription(
                        principal=acl.principal,
                        host=acl.host,
                        operation=acl.operation,
                        permission_type=acl.permission,
                    )
                    for acl in acls
                ],
            )
            for (resource, pattern, name), acls in itertools.groupby(
                matching, lambda acl: (acl.resource, acl.pattern, acl.name)
            )
        ],
    )


def _error_response(error: ErrorCode, why: str) -> DescribeAclsResponse:
    return DescribeAclsResponse(error_code=error, error_message=why, resources=[])
