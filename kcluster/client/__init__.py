"""This package is the Python client. It reaches any Kafka cluster by address, and a local one by
name.

    from kcluster.client import Admin, Consumer, Producer

    with Producer("localhost:19092") as producer:
        producer.send("orders", b"...", key=b"user-7")

    with Consumer("localhost:19092", "orders", group_id="billing") as consumer:
        for record in consumer:
            ...

    with Admin(cluster="dev") as admin:
        admin.create_topic("orders", num_partitions=6)

AsyncProducer, AsyncConsumer and AsyncAdmin have the same methods, as coroutines. The guide is
docs/guides/python-client.md in kcluster's repository. The files:

    producer, consumer, admin, asynchronous   the public classes
    share_consumer, async_share_consumer      the public classes for members of share groups
    producer_base, consumer_base,             the base classes that a client for threads shares with
    admin_base, share_consumer_base           the one for asyncio
    consumer_machines                         the state machines of one consumer
    ending                                    tells whether an exception ends a client
    open_producers                            delivers records at the end of the program
    transactions                              the transactions of both kinds of producers
    argument_checks                           validates and converts the arguments of public methods
    number_checks                             checks the ranges of times and counts
    notes                                     logs what a default has hidden or dropped
    position_parser, trimming                 parses positions; deletes old records
    offset_reset                              computes the offsets to which a group is reset
    read_only                                 refuses requests that would change a read-only cluster
    generated/                                the methods and coroutines that wait
    runners/                                  runs a state machine in threads or in asyncio
    transport/                                sends requests over TCP or ZeroMQ
    security/                                 the settings for TLS and authentication
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

# Type checkers take `import Name as Name` as an export. At run time, `_NAMES` has the exports.
if TYPE_CHECKING:
    from kcluster.basics.partitions import TopicPartition as TopicPartition
    from kcluster.client.admin import Admin as Admin
    from kcluster.client.async_share_consumer import AsyncShareConsumer as AsyncShareConsumer
    from kcluster.client.asynchronous import AsyncAdmin as AsyncAdmin
    from kcluster.client.asynchronous import AsyncConsumer as AsyncConsumer
    from kcluster.client.asynchronous import AsyncProducer as AsyncProducer
    from kcluster.client.consumer import Consumer as Consumer
    from kcluster.client.producer import Producer as Producer
    from kcluster.client.runners.driver import ConnectionLost as ConnectionLost
    from kcluster.client.runners.driver import ResponseReceived as ResponseReceived
    from kcluster.client.runners.driver import Transport as Transport
    from kcluster.client.security.settings import ClientSecurity as ClientSecurity
    from kcluster.client.share_consumer import ShareConsumer as ShareConsumer
    from kcluster.client.transactions import AsyncTransaction as AsyncTransaction
    from kcluster.client.transactions import Transaction as Transaction
    from kcluster.client_core.admin import Future as Future
    from kcluster.client_core.admin import Operation as Operation
    from kcluster.client_core.admin import Pause as Pause
    from kcluster.client_core.admin import ReadClock as ReadClock
    from kcluster.client_core.admin import SendRequest as SendRequest
    from kcluster.client_core.admin import StartOperation as StartOperation
    from kcluster.client_core.classic_membership import MembershipSettings as MembershipSettings
    from kcluster.client_core.consumer_settings import ConsumerSettings as ConsumerSettings
    from kcluster.client_core.consumer_types import ConsumerRecord as ConsumerRecord
    from kcluster.client_core.consumer_types import ReadProgress as ReadProgress
    from kcluster.client_core.deliveries import DeliveredBatch as DeliveredBatch
    from kcluster.client_core.deliveries import Delivery as Delivery
    from kcluster.client_core.deliveries import FailedBatch as FailedBatch
    from kcluster.client_core.group_consumer import PartitionsAssigned as PartitionsAssigned
    from kcluster.client_core.group_consumer import PartitionsRevoked as PartitionsRevoked
    from kcluster.client_core.offset_spec import OffsetSpec as OffsetSpec
    from kcluster.client_core.offset_spec import OffsetSpecType as OffsetSpecType
    from kcluster.client_core.pending_requests import Timeouts as Timeouts
    from kcluster.client_core.producer_settings import ProducerSettings as ProducerSettings
    from kcluster.client_core.results import Broker as Broker
    from kcluster.client_core.results import ClientQuota as ClientQuota
    from kcluster.client_core.results import ClusterDescription as ClusterDescription
    from kcluster.client_core.results import Config as Config
    from kcluster.client_core.results import ConfigSynonym as ConfigSynonym
    from kcluster.client_core.results import CreatedTopic as CreatedTopic
    from kcluster.client_core.results import Election as Election
    from kcluster.client_core.results import Group as Group
    from kcluster.client_core.results import GroupListing as GroupListing
    from kcluster.client_core.results import GroupMember as GroupMember
    from kcluster.client_core.results import GroupOffset as GroupOffset
    from kcluster.client_core.results import LogDir as LogDir
    from kcluster.client_core.results import NewTopic as NewTopic
    from kcluster.client_core.results import Offset as Offset
    from kcluster.client_core.results import OpenTransaction as OpenTransaction
    from kcluster.client_core.results import PartitionDescription as PartitionDescription
    from kcluster.client_core.results import PartitionReassignment as PartitionReassignment
    from kcluster.client_core.results import ReplicaInfo as ReplicaInfo
    from kcluster.client_core.results import ScramCredentialInfo as ScramCredentialInfo
    from kcluster.client_core.results import Subtopology as Subtopology
    from kcluster.client_core.results import Tasks as Tasks
    from kcluster.client_core.results import TopicDescription as TopicDescription
    from kcluster.client_core.results import TransactionDescription as TransactionDescription
    from kcluster.client_core.results import TransactionListing as TransactionListing
    from kcluster.client_core.security_operations import AclOperation as AclOperation
    from kcluster.client_core.security_operations import AclPermissionType as AclPermissionType
    from kcluster.client_core.security_operations import PatternType as PatternType
    from kcluster.client_core.security_operations import ResourceType as ResourceType
    from kcluster.client_core.share_consumer import ShareSettings as ShareSettings
    from kcluster.client_core.share_records import AcknowledgeOutcome as AcknowledgeOutcome
    from kcluster.client_core.share_records import AcknowledgeResult as AcknowledgeResult
    from kcluster.client_core.share_records import AcquiredRecord as AcquiredRecord
    from kcluster.errors import ApiError as ApiError
    from kcluster.errors import ArgumentError as ArgumentError
    from kcluster.errors import AuthenticationFailed as AuthenticationFailed
    from kcluster.errors import CheckFailed as CheckFailed
    from kcluster.errors import ErrorCode as ErrorCode
    from kcluster.errors import InvalidInput as InvalidInput
    from kcluster.errors import NotFound as NotFound
    from kcluster.errors import NotRunning as NotRunning
    from kcluster.errors import ProducerFailed as ProducerFailed
    from kcluster.errors import ProducerFenced as ProducerFenced
    from kcluster.errors import TimedOut as TimedOut
    from kcluster.errors import TransactionAborted as TransactionAborted
    from kcluster.errors import Unhealthy as Unhealthy
    from kcluster.errors import UsageError as UsageError
    from kcluster.wire.acl import Acl as Acl
    from kcluster.wire.acl import AclFilter as AclFilter
    from kcluster.wire.codec.message import Message as Message
    from kcluster.wire.messages.share_acknowledge import AcknowledgeType as AcknowledgeType
    from kcluster.wire.records.batches import Header as Header
    from kcluster.wire.records.batches import Record as Record
    from kcluster.wire.records.compression import Compression as Compression

_NAMES: Final = {
    "client.admin": "Admin",
    "client.async_share_consumer": "AsyncShareConsumer",
    "client.asynchronous": "AsyncAdmin AsyncConsumer AsyncProducer",
    "client.consumer": "Consumer",
    "client.runners.driver": "ResponseReceived ConnectionLost Transport",
    "client.producer": "Producer",
    "client.security.settings": "ClientSecurity",
    "client.share_consumer": "ShareConsumer",
    "client.transactions": "AsyncTransaction Transaction",
    "client_core.admin": "SendRequest Future Operation Pause ReadClock StartOperation",
    "client_core.consumer_settings": "ConsumerSettings",
    "client_core.deliveries": "DeliveredBatch Delivery FailedBatch",
    "client_core.group_consumer": "PartitionsAssigned PartitionsRevoked",
    "client_core.classic_membership": "MembershipSettings",
    "client_core.pending_requests": "Timeouts",
    "client_core.consumer_types": "ConsumerRecord ReadProgress",
    "client_core.offset_spec": "OffsetSpec OffsetSpecType",
    "client_core.producer_settings": "ProducerSettings",
    "client_core.results": (
        "Broker ClientQuota ClusterDescription Config ConfigSynonym CreatedTopic Election Group"
        " GroupListing GroupMember GroupOffset LogDir NewTopic Offset OpenTransaction"
        " PartitionDescription PartitionReassignment ReplicaInfo ScramCredentialInfo Subtopology"
        " Tasks TopicDescription TransactionDescription TransactionListing"
    ),
    "client_core.share_consumer": "ShareSettings",
    "client_core.share_records": "AcknowledgeResult AcquiredRecord AcknowledgeOutcome",
    "errors": (
        "ApiError ArgumentError AuthenticationFailed CheckFailed ErrorCode InvalidInput NotFound"
        " NotRunning ProducerFailed ProducerFenced TimedOut TransactionAborted Unhealthy UsageError"
    ),
    "basics.partitions": "TopicPartition",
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

# Type checkers would accept any name if they saw `__getattr__`.
if not TYPE_CHECKING:
    __all__ = list(_MODULES)

    def __getattr__(name: str) -> Any:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = getattr(importlib.import_module(_MODULES[name]), name)
        globals()[name] = value
        return value


def __dir__() -> list[str]:
    return sorted(_MODULES)
