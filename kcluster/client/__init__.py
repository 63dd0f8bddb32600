"""This package is the Python client. It reaches any Kafka cluster by address, and a local one by
name.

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
    share_consumer, async_share_consumer      the public classes for members of share groups
    producer_calls, consumer_calls,           the base classes that a client for threads shares with
    admin_calls, share_calls                  the one for asyncio
    consumer_session                          the state machines of one consumer
    transactions                              the transactions of both kinds of producers
    arguments                                 checks and converts the arguments of public methods
    positions, trimming                       positions as users type them, and deleting old records
    resetting                                 moves the committed offsets of a group
    read_only                                 refuses requests that would change a read-only cluster
    generated/                                the methods and coroutines that wait
    runners/                                  runs a state machine in threads or in asyncio
    transport/                                sends requests over TCP or ZeroMQ
    security/                                 the settings for TLS and authentication
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from kcluster.basics.model import TopicPartition
    from kcluster.client.admin import Admin
    from kcluster.client.async_share_consumer import AsyncShareConsumer
    from kcluster.client.asynchronous import AsyncAdmin, AsyncConsumer, AsyncProducer
    from kcluster.client.consumer import Consumer
    from kcluster.client.producer import Producer
    from kcluster.client.runners.driver import Arrived, Lost, Transport
    from kcluster.client.security.settings import ClientSecurity
    from kcluster.client.share_consumer import ShareConsumer
    from kcluster.client.transactions import AsyncTransaction, Transaction
    from kcluster.client_core.admin import Ask, Future, Operation, Pause, Start
    from kcluster.client_core.consumer_settings import ConsumerSettings
    from kcluster.client_core.deliveries import Delivered, Delivery, Failed
    from kcluster.client_core.exchange import Patience
    from kcluster.client_core.group_consumer import Assigned, Revoked
    from kcluster.client_core.membership import MembershipSettings
    from kcluster.client_core.pending_requests import Timeouts
    from kcluster.client_core.places import Consumed, ConsumerRecord, From, Place, Progress
    from kcluster.client_core.producer_settings import ProducerSettings
    from kcluster.client_core.results import (
        Broker,
        ClientQuota,
        ClusterDescription,
        Config,
        CreatedTopic,
        Election,
        Group,
        GroupListing,
        GroupMember,
        GroupOffset,
        LogDir,
        NewTopic,
        Offset,
        OpenTransaction,
        Partition,
        PartitionReassignment,
        ReplicaInfo,
        ScramCredentialInfo,
        Topic,
        TransactionDescription,
        TransactionListing,
    )
    from kcluster.client_core.security_operations import (
        AclOperation,
        AclPermissionType,
        PatternType,
        ResourceType,
    )
    from kcluster.client_core.share_consumer import ShareSettings
    from kcluster.client_core.share_records import Acknowledged, Acquired, AcquiredRecord, Outcome
    from kcluster.errors import (
        ApiError,
        ArgumentError,
        AuthenticationFailed,
        ErrorCode,
        ProducerFailed,
        ProducerFenced,
        TransactionAborted,
        UsageError,
    )
    from kcluster.wire.acl import Acl, AclFilter
    from kcluster.wire.codec.message import Message
    from kcluster.wire.messages.share_acknowledge import AcknowledgeType
    from kcluster.wire.records.batches import Header, Record
    from kcluster.wire.records.compression import Compression

__all__ = [
    "AcknowledgeType", "Acknowledged", "Acl", "AclFilter", "AclOperation", "AclPermissionType",
    "Acquired", "AcquiredRecord", "Admin", "ApiError", "ArgumentError", "Arrived", "Ask",
    "Assigned", "AsyncAdmin", "AsyncConsumer", "AsyncProducer", "AsyncShareConsumer",
    "AsyncTransaction", "AuthenticationFailed", "Broker", "ClientQuota", "ClientSecurity",
    "ClusterDescription", "Compression", "Config", "Consumed", "Consumer", "ConsumerRecord",
    "ConsumerSettings", "CreatedTopic", "Delivered", "Delivery", "Election", "ErrorCode", "Failed",
    "From", "Future", "Group", "GroupListing", "GroupMember", "GroupOffset", "Header", "LogDir",
    "Lost", "MembershipSettings", "Message", "NewTopic", "Offset", "OpenTransaction", "Operation",
    "Outcome", "Partition", "PartitionReassignment", "Patience", "PatternType", "Pause", "Place",
    "Producer", "ProducerFailed", "ProducerFenced", "ProducerSettings", "Progress", "Record",
    "ReplicaInfo", "ResourceType", "Revoked", "ScramCredentialInfo", "ShareConsumer",
    "ShareSettings", "Start", "Timeouts", "Topic", "TopicPartition", "Transaction",
    "TransactionAborted", "TransactionDescription", "TransactionListing", "Transport", "UsageError",
]  # fmt: skip

_NAMES: Final = {
    "client.admin": "Admin",
    "client.async_share_consumer": "AsyncShareConsumer",
    "client.asynchronous": "AsyncAdmin AsyncConsumer AsyncProducer",
    "client.consumer": "Consumer",
    "client.runners.driver": "Arrived Lost Transport",
    "client.producer": "Producer",
    "client.security.settings": "ClientSecurity",
    "client.share_consumer": "ShareConsumer",
    "client.transactions": "AsyncTransaction Transaction",
    "client_core.admin": "Ask Future Operation Pause Start",
    "client_core.consumer_settings": "ConsumerSettings",
    "client_core.deliveries": "Delivered Delivery Failed",
    "client_core.exchange": "Patience",
    "client_core.group_consumer": "Assigned Revoked",
    "client_core.membership": "MembershipSettings",
    "client_core.pending_requests": "Timeouts",
    "client_core.places": "Consumed ConsumerRecord From Place Progress",
    "client_core.producer_settings": "ProducerSettings",
    "client_core.results": (
        "Broker ClientQuota ClusterDescription Config CreatedTopic Election Group GroupListing"
        " GroupMember GroupOffset LogDir NewTopic Offset OpenTransaction Partition"
        " PartitionReassignment ReplicaInfo ScramCredentialInfo Topic TransactionDescription"
        " TransactionListing"
    ),
    "client_core.share_consumer": "ShareSettings",
    "client_core.share_records": "Acknowledged Acquired AcquiredRecord Outcome",
    "errors": (
        "ApiError ArgumentError AuthenticationFailed ErrorCode ProducerFailed ProducerFenced"
        " TransactionAborted UsageError"
    ),
    "basics.model": "TopicPartition",
    "wire.acl": "Acl AclFilter",
    "client_core.security_operations": "AclOperation AclPermissionType PatternType ResourceType",
    "wire.records.compression": "Compression",
    "wire.codec.message": "Message",
    "wire.messages.share_acknowledge": "AcknowledgeType",
    "wire.records.batches": "Header Record",
}
_MODULES: Final = {name: f"kcluster.{at}" for at, names in _NAMES.items() for name in names.split()}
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
