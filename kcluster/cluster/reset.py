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

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from kcluster.basics.model import counted
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kcluster.errors import InvalidInput, UsageError
from kcluster.observe.clients import client_text
from kcluster.wire.acl import AclFilter
from kcluster.wire.bus.monitoring import ClientConnection

if TYPE_CHECKING:
    from kcluster.client.admin import Admin

CLIENTS_SHOWN: Final = 5
"""How many clients the error of `topic_exists` names."""


def reset(image: ClusterImage, admin: Admin) -> None:
    """Delete what `image` has beyond a new cluster."""
    if image.topics:
        admin.delete_topics(*sorted(image.topics))
    for (resource, name), configs in sorted(image.configs.items()):
        if resource != TOPIC_RESOURCE:
            kind = "broker" if resource == BROKER_RESOURCE else "group"
            admin.alter_configs(name, None, sorted(configs), kind)
    for entity, quotas in image.quotas.items():
        admin.alter_client_quotas(dict(entity), removed=sorted(quotas))
    if len(image.acls):
        admin.delete_acls([AclFilter()])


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
