"""The operations of Admin on ACLs, SCRAM users and client quotas. Each is a generator.

Sources: KIP-140 and KIP-290 for ACLs, KIP-554 for users, KIP-546 for quotas.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import astuple

from kcluster.client_core import results as r
from kcluster.client_core.admin import ANY, Operation
from kcluster.client_core.operations import collect_errors, raise_for_result, send_with_retries
from kcluster.client_core.sasl_mechanisms import ITERATIONS_MIN, SCRAM
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire import acl as codes
from kcluster.wire.acl import Acl, AclFilter, acl_in_response
from kcluster.wire.messages import alter_client_quotas_request as aq
from kcluster.wire.messages import alter_user_scram_credentials as au
from kcluster.wire.messages import describe_client_quotas as dq
from kcluster.wire.messages import describe_user_scram_credentials as du
from kcluster.wire.messages.create_acls import AclCreation, CreateAclsRequest
from kcluster.wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from kcluster.wire.messages.describe_acls import DescribeAclsRequest

AclOperation = codes.Operation
"""The operation of an ACL. `kcluster.client` exports the parts of an ACL by their Java names."""
AclPermissionType = codes.Permission
"""Whether an ACL allows or denies."""
PatternType = codes.Pattern
"""How the name of an ACL is matched."""
ResourceType = codes.Resource
"""The type of resource that an ACL is about."""

MECHANISMS: Final = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
"""The SCRAM mechanisms by their numbers in requests."""

SALT_BYTES: Final = 16

MATCH_NAME = 0
"""The match type of DescribeClientQuotas for an entity with a given name."""
MATCH_DEFAULT = 1
"""The match type of DescribeClientQuotas for the default entity."""


# --- ACLs ---------------------------------------------------------------------------------


def describe_acls(matching: AclFilter | None = None) -> Operation[list[Acl]]:
    """All ACLs, or those that match a filter, sorted.

    Raises ApiError with SECURITY_DISABLED when the cluster has no authorizer."""
    return describe_acls_at(ANY, matching or AclFilter())


def describe_acls_at(broker: int, acl_filter: AclFilter) -> Operation[list[Acl]]:
    """Return the ACLs that match a filter, as this broker knows them."""
    request = DescribeAclsRequest(**acl_filter.request_fields())
    response = yield from send_with_retries(broker, request)
    raise_for_result(response)
    return sorted(
        acl_in_response(resource, entry)
        for resource in response.resources
        for entry in resource.acls
    )


def create_acls(acls: Sequence[Acl]) -> Operation[None]:
    """Create ACLs. An ACL that exists already is no error.

    Raises ApiError for the first ACL that is refused; others may have been created."""
    for error in (yield from try_create_acls(acls)).values():
        raise error


def try_create_acls(acls: Sequence[Acl]) -> Operation[dict[Acl, ApiError]]:
    """Create ACLs with one request. Returns the errors of the ACLs that were refused."""
    creations = [
        AclCreation(
            resource_type=acl.resource,
            resource_name=acl.name,
            resource_pattern_type=acl.pattern,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission_type=acl.permission,
        )
        for acl in acls
    ]
    response = yield from send_with_retries(ANY, CreateAclsRequest(creations=creations))
    return collect_errors(zip(acls, response.results, strict=True))


def delete_acls(filters: Sequence[AclFilter | Acl]) -> Operation[list[Acl]]:
    """Delete these ACLs, or those that match these filters, and return them. `AclFilter()`
    matches all.

    Raises ApiError for the first filter or ACL that is refused; others may have been deleted."""
    matching = [AclFilter(*astuple(item)) if isinstance(item, Acl) else item for item in filters]
    entries = [DeleteAclsFilter(**item.request_fields()) for item in matching]
    request = DeleteAclsRequest(filters=entries)
    deleted = []
    for result in (yield from send_with_retries(ANY, request)).filter_results:
        raise_for_result(result)
        for entry in result.matching_acls:
            raise_for_result(entry)
            deleted.append(acl_in_response(entry, entry))
    return list(dict.fromkeys(deleted))


# --- users --------------------------------------------------------------------------------


def describe_user_scram_credentials() -> Operation[dict[str, list[r.ScramCredentialInfo]]]:
    """The users that have a SCRAM password, each with its mechanisms. No request reveals the
    passwords."""
    # Null also means all users, but Kafka 4.3 sends no response when it has to refuse such a
    # request.
    response = yield from send_with_retries(ANY, du.DescribeUserScramCredentialsRequest(users=[]))
    raise_for_result(response)
    return {
        result.user: [
            r.ScramCredentialInfo(MECHANISMS.get(info.mechanism, "UNKNOWN"), info.iterations)
            for info in result.credential_infos
        ]
        for result in response.results
    }


def upsert_user_scram_credentials(
    user: str, password: str, random_bytes: Callable[[int], bytes]
) -> Operation[None]:
    """Give a user this password for all SCRAM mechanisms. `random_bytes` makes the salts."""
    if not password:
        raise ApiError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "a password must not be empty")
    # Kafka changes a user only once in a request, so each mechanism needs its own request.
    for number, mechanism in MECHANISMS.items():
        salt = random_bytes(SALT_BYTES)
        salted = hashlib.pbkdf2_hmac(SCRAM[mechanism], password.encode(), salt, ITERATIONS_MIN)
        change = au.ScramCredentialUpsertion(user, number, ITERATIONS_MIN, salt, salted)
        request = au.AlterUserScramCredentialsRequest(upsertions=[change])
        [result] = (yield from send_with_retries(ANY, request)).results
        raise_for_result(result)


def delete_user_scram_credentials(user: str) -> Operation[None]:
    """Delete the passwords of a user for all SCRAM mechanisms. Its connections stay open.

    Raises ApiError with RESOURCE_NOT_FOUND when the user has none."""
    if user not in (yield from describe_user_scram_credentials()):
        raise ApiError(ErrorCode.RESOURCE_NOT_FOUND, f"there is no user {user}")
    for number in MECHANISMS:
        deletion = au.ScramCredentialDeletion(name=user, mechanism=number)
        request = au.AlterUserScramCredentialsRequest(deletions=[deletion])
        [result] = (yield from send_with_retries(ANY, request)).results
        # The user may lack this mechanism, or an attempt that timed out has deleted it.
        if result.error_code != ErrorCode.RESOURCE_NOT_FOUND:
            raise_for_result(result)


# --- quotas -------------------------------------------------------------------------------


def describe_client_quotas(
    entity: Mapping[str, str | None] | None = None,
) -> Operation[list[r.ClientQuota]]:
    """All quotas, or those whose entity has these parts, such as `{"user": "alice"}`. The name None
    stands for the default of its type."""
    components = [
        dq.ComponentData(kind, MATCH_DEFAULT if name is None else MATCH_NAME, name)
        for kind, name in (entity or {}).items()
    ]
    request = dq.DescribeClientQuotasRequest(components=components)
    response = yield from send_with_retries(ANY, request)
    raise_for_result(response)
    return [
        r.ClientQuota(
            {part.entity_type: part.entity_name for part in entry.entity},
            {quota.key: quota.value for quota in entry.values},
        )
        for entry in response.entries or ()
    ]


def alter_client_quotas(
    entity: Mapping[str, str | None],
    changes: Mapping[str, float] | None = None,
    removed: Sequence[str] = (),
) -> Operation[None]:
    """Set the quotas in `changes`, such as `producer_byte_rate`, and remove those in `removed`.

    `entity` has the key `user`, `client-id` or both; the name None stands for the default. Other
    quotas stay as they are. Raises ApiError when a change is refused; then no quota is changed."""
    parts = [aq.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()]
    ops = [aq.OpData(key=key, value=value) for key, value in (changes or {}).items()]
    ops += [aq.OpData(key=key, remove=True) for key in removed]
    request = aq.AlterClientQuotasRequest(entries=[aq.EntryData(entity=parts, ops=ops)])
    [result] = (yield from send_with_retries(ANY, request)).entries
    raise_for_result(result)
