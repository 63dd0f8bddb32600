"""Decides CreateAcls.

Each ACL has its own result. Creating an ACL that exists changes nothing. The checks follow
Kafka's `AclApis` and `AclControlManager`, and in addition a principal needs a type. Kafka accepts a
principal without a type, and fails later, when it uses that ACL. Unlike Kafka 4.4, kcluster accepts
an empty host.
"""

from __future__ import annotations

from kcluster.basics.limits import LIMITS
from kcluster.basics.subnets import SUBNET_NOTATION, is_malformed_subnet
from kcluster.config.releases import HAS_SUBNET_ACLS, Release, is_before
from kcluster.core.controller.decision import catch_api_error_into, invalid_request
from kcluster.core.controller.topics import DecisionContext
from kcluster.core.metadata import records as r
from kcluster.wire.acl import CLUSTER_NAME, Acl, Resource, acl_from_request
from kcluster.wire.messages.create_acls import (
    AclCreation,
    AclCreationResult,
    CreateAclsRequest,
    CreateAclsResponse,
)


def decide(
    context: DecisionContext, request: CreateAclsRequest, version: int
) -> CreateAclsResponse:
    results = []
    for creation in request.creations:
        result = AclCreationResult(error_message=None)
        with catch_api_error_into(result):
            _create_acl(context, _validate_acl(creation, context.settings.like_kafka))
        results.append(result)
    return CreateAclsResponse(results=results)


def _create_acl(context: DecisionContext, acl: Acl) -> None:
    if acl in context.image.acls:
        return
    if len(context.image.acls) >= LIMITS.acls:
        raise invalid_request(f"The cluster has {LIMITS.acls} ACLs, which is the maximum.")
    context.decision.add(r.AclCreated(acl))


def _validate_acl(creation: AclCreation, release: Release | None) -> Acl:
    try:
        acl = acl_from_request(creation)
    except ValueError as error:
        raise invalid_request(f"The ACL is invalid: {error}.") from None
    if not acl.name:
        raise invalid_request("Invalid empty resource name")
    if acl.resource == Resource.CLUSTER and acl.name != CLUSTER_NAME:
        raise invalid_request(f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
    if not all(acl.principal.partition(":")):
        raise invalid_request(
            f"The principal must have a type and a name, like User:{acl.principal}."
        )
    if max(map(len, (acl.name, acl.principal, acl.host))) > LIMITS.acl_characters:
        raise invalid_request(f"Names in an ACL have at most {LIMITS.acl_characters} characters.")
    if is_malformed_subnet(acl.host) and not is_before(release, HAS_SUBNET_ACLS):
        raise invalid_request(f"Invalid CIDR notation '{acl.host}': {SUBNET_NOTATION}.")
    return acl
