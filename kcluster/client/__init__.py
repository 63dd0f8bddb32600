"""The Python client. It reaches any Kafka cluster by address, and a local one by name.

    from kcluster.client import Admin, Consumer, Producer

    with Producer("localhost:19092") as producer:
        producer.send("orders", b"...", key=b"user-7")

    with Consumer("localhost:19092", "orders", group="billing") as consumer:
        for record in consumer:
            ...

    with Admin(cluster="dev") as admin:
        admin.create_topic("orders", partitions=6)

AsyncProducer, AsyncConsumer and AsyncAdmin have the same methods, as coroutines. The files:

    producer, consumer, admin, asynchronous   the public classes
    producer_calls, consumer_calls            what both kinds of producers and consumers share
    share_consumer, async_share_consumer      members of share groups; `share_calls` is their base
    transactions                              the transactions of both kinds of producers
    running                                   the base of all clients, and how their methods wait
    in_threads, in_event_loop                 run a client for the threads of a program, or asyncio
    driver                                    runs a state machine of `client_core` over a transport
    over_bus, over_tcp                        the transports: ZeroMQ and TCP; `connect` chooses one
    lookup                                    addresses of host names, for `over_tcp`
    security                                  how a client encrypts its connections, and who it is;
                                              `secure_tcp` and `access` apply it to connections
    properties, jaas, key_stores              read it from the files of Java's clients
    trust_marks                               which PKCS12 files Java takes as trust stores
    local_user                                finds it for a user of a local cluster
    wakeup                                    ends the wait for sockets from another thread
    positions, trimming                       positions as users type them, and deleting old records
    resetting                                 moving the committed offsets of a group
    arguments                                 checks and converts the arguments of public methods
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from kcluster.client.admin import Admin
    from kcluster.client.async_share_consumer import AsyncShareConsumer
    from kcluster.client.asynchronous import AsyncAdmin, AsyncConsumer, AsyncProducer
    from kcluster.client.consumer import Consumer
    from kcluster.client.producer import Producer
    from kcluster.client.security import ClientSecurity
    from kcluster.client.share_consumer import ShareConsumer
    from kcluster.client_core.consumer import Consumed, ConsumerSettings
    from kcluster.client_core.membership import MembershipSettings
    from kcluster.client_core.places import From, Place
    from kcluster.client_core.producer import Delivered, Delivery, Failed, ProducerSettings
    from kcluster.client_core.share_consumer import ShareSettings
    from kcluster.client_core.share_records import Acknowledged, Acquired, Outcome
    from kcluster.errors import (
        ApiError,
        AuthenticationFailed,
        ErrorCode,
        ProducerFailed,
        ProducerFenced,
        TransactionAborted,
    )
    from kcluster.model import TopicPartition
    from kcluster.wire.messages.share_acknowledge import AcknowledgeType

__all__ = [
    "AcknowledgeType", "Acknowledged", "Acquired", "Admin", "ApiError", "AsyncAdmin",
    "AsyncConsumer", "AsyncProducer", "AsyncShareConsumer", "AuthenticationFailed",
    "ClientSecurity", "Consumed", "Consumer", "ConsumerSettings", "Delivered", "Delivery",
    "ErrorCode", "Failed", "From", "MembershipSettings", "Outcome", "Place", "Producer",
    "ProducerFailed", "ProducerFenced", "ProducerSettings", "ShareConsumer", "ShareSettings",
    "TopicPartition", "TransactionAborted",
]  # fmt: skip

_MODULES: Final = {
    "Admin": "kcluster.client.admin",
    "AsyncAdmin": "kcluster.client.asynchronous",
    "AsyncConsumer": "kcluster.client.asynchronous",
    "AsyncProducer": "kcluster.client.asynchronous",
    "ClientSecurity": "kcluster.client.security",
    "Consumer": "kcluster.client.consumer",
    "Producer": "kcluster.client.producer",
    "Consumed": "kcluster.client_core.places",
    "From": "kcluster.client_core.places",
    "Place": "kcluster.client_core.places",
    "ConsumerSettings": "kcluster.client_core.consumer",
    "MembershipSettings": "kcluster.client_core.membership",
    "Delivered": "kcluster.client_core.deliveries",
    "Delivery": "kcluster.client_core.deliveries",
    "Failed": "kcluster.client_core.deliveries",
    "ProducerSettings": "kcluster.client_core.producer",
    "ShareConsumer": "kcluster.client.share_consumer",
    "AsyncShareConsumer": "kcluster.client.async_share_consumer",
    "ShareSettings": "kcluster.client_core.share_consumer",
    "Acquired": "kcluster.client_core.share_records",
    "Acknowledged": "kcluster.client_core.share_records",
    "Outcome": "kcluster.client_core.share_records",
    "AcknowledgeType": "kcluster.wire.messages.share_acknowledge",
    "ApiError": "kcluster.errors",
    "AuthenticationFailed": "kcluster.errors",
    "ErrorCode": "kcluster.errors",
    "ProducerFailed": "kcluster.errors",
    "ProducerFenced": "kcluster.errors",
    "TransactionAborted": "kcluster.errors",
    "TopicPartition": "kcluster.model",
}
"""The module of each public name. A module is imported when one of its names is first used, so that
a command that only needs `Admin` starts without loading the producer."""


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    found = getattr(importlib.import_module(_MODULES[name]), name)
    globals()[name] = found
    return found


def __dir__() -> list[str]:
    return sorted(__all__)
