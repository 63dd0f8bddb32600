"""Brings a running cluster back to the state of a new one, for the next test.

    faults                                      end
    processes that have ended or are paused     run again
    topics, with `__consumer_offsets`           are deleted, and with them all consumer groups
    the topic `_schemas`                        is deleted, and with it all schemas
    configs of brokers and groups, quotas       have their defaults again
    ACLs, users and certificates                are those of a new cluster

A consumer that still runs joins its group again, which then exists anew.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from kcluster.client_core.admin import ANY, Operation
from kcluster.client_core.operations import (
    alter_configs,
    delete_topics,
    ordered,
    refuse,
    settled,
)
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kcluster.errors import InvalidInput, UsageError
from kcluster.model import counted
from kcluster.observe.clients import client_text
from kcluster.wire.acl import Operation as AclOperation
from kcluster.wire.acl import Pattern, Permission, Resource
from kcluster.wire.messages import alter_client_quotas_request as q
from kcluster.wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from kcluster.wire.monitoring import ClientConnection

if TYPE_CHECKING:
    from kcluster.client.admin import Admin

CLIENTS_SHOWN: Final = 5
"""How many clients the error of `topic_exists` names."""


def reset(image: ClusterImage, admin: Admin) -> None:
    """Delete what `image` has beyond a new cluster."""
    for operation in _changes(image):
        admin.do(operation)


def _changes(image: ClusterImage) -> Iterator[Operation[None]]:
    if image.topics:
        yield delete_topics(*sorted(image.topics))
    for (resource, name), configs in sorted(image.configs.items()):
        if resource != TOPIC_RESOURCE:
            kind = "broker" if resource == BROKER_RESOURCE else "group"
            yield alter_configs(name, None, sorted(configs), kind)
    if image.quotas:
        yield _without_quotas(image)
    if len(image.acls):
        yield _without_acls()


def _without_acls() -> Operation[None]:
    everything = DeleteAclsFilter(
        resource_type_filter=Resource.ANY,
        resource_name_filter=None,
        pattern_type_filter=Pattern.ANY,
        principal_filter=None,
        host_filter=None,
        operation=AclOperation.ANY,
        permission_type=Permission.ANY,
    )
    response = yield from settled(ANY, DeleteAclsRequest(filters=[everything]))
    for result in response.filter_results:
        refuse(result.error_code, result.error_message)


def _without_quotas(image: ClusterImage) -> Operation[None]:
    entries = [
        q.EntryData(
            entity=[q.EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
            ops=[q.OpData(key=key, remove=True) for key in sorted(quotas)],
        )
        for entity, quotas in image.quotas.items()
    ]
    response = yield from ordered(
        q.AlterClientQuotasRequest(entries=entries),
    )
    for entry in response.entries:
        refuse(entry.error_code, entry.error_message)


def topic_exists(
    name: str, partitions: int, clients: Mapping[int, list[ClientConnection]]
) -> UsageError:
    """The error for a topic that has another number of `partitions` than a test wants.

    A test that begins with a reset has no such topic. Often a client of an earlier test still reads
    the deleted one, and has thereby created it anew. So the error names the connected `clients`,
    which are listed for each broker."""
    why = f"it has {counted(partitions, 'partition')}"
    found = sorted({client_text(client) for each in clients.values() for client in each})
    if not found:
        return InvalidInput(f"topic {name} exists", why)
    others = f", and {len(found) - CLIENTS_SHOWN} others" if len(found) > CLIENTS_SHOWN else ""
    return InvalidInput(
        f"topic {name} exists",
        f"{why}. A client that uses a deleted topic creates it anew. Connected are"
        f" {'; '.join(found[:CLIENTS_SHOWN])}{others}",
        "close that client before the topic is deleted, or start the cluster with"
        " auto.create.topics.enable=false",
    )
