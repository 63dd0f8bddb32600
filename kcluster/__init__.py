"""kcluster: a real, replicated, Kafka-compatible log cluster on one machine.

docs/internals/architecture.md describes the processes, the packages and the path of a produced
record.
"""

from __future__ import annotations

import importlib

TYPE_CHECKING = False  # not imported from `typing`, which would delay the start of each process

# Type checkers take `import Name as Name` as an export. At run time, `_NAMES` has the exports.
if TYPE_CHECKING:
    from kcluster.client import Admin as Admin
    from kcluster.client import AsyncAdmin as AsyncAdmin
    from kcluster.client import AsyncConsumer as AsyncConsumer
    from kcluster.client import AsyncProducer as AsyncProducer
    from kcluster.client import AsyncShareConsumer as AsyncShareConsumer
    from kcluster.client import Consumer as Consumer
    from kcluster.client import ConsumerRecord as ConsumerRecord
    from kcluster.client import Delivery as Delivery
    from kcluster.client import Group as Group
    from kcluster.client import NewTopic as NewTopic
    from kcluster.client import Producer as Producer
    from kcluster.client import ShareConsumer as ShareConsumer
    from kcluster.client import TopicPartition as TopicPartition
    from kcluster.cluster import AsyncCluster as AsyncCluster
    from kcluster.cluster import AsyncTopic as AsyncTopic
    from kcluster.cluster import Cluster as Cluster
    from kcluster.cluster import ClusterTimeout as ClusterTimeout
    from kcluster.cluster import Move as Move
    from kcluster.cluster import ReassignmentProgress as ReassignmentProgress
    from kcluster.cluster import RestartedBroker as RestartedBroker
    from kcluster.cluster import Topic as Topic
    from kcluster.cluster.asynchronous import AsyncFaults as AsyncFaults
    from kcluster.cluster.asynchronous import AsyncInjectedFault as AsyncInjectedFault
    from kcluster.cluster.chaos import Chaos as Chaos
    from kcluster.cluster.faults import Faults as Faults
    from kcluster.cluster.faults import InjectedFault as InjectedFault
    from kcluster.cluster.process_control import FailoverResult as FailoverResult
    from kcluster.cluster.topic import Partition as Partition
    from kcluster.core.metadata.image import ClusterImage as ClusterImage
    from kcluster.errors import ApiError as ApiError
    from kcluster.errors import ArgumentError as ArgumentError
    from kcluster.errors import AuthenticationFailed as AuthenticationFailed
    from kcluster.errors import CheckFailed as CheckFailed
    from kcluster.errors import ErrorCode as ErrorCode
    from kcluster.errors import InvalidInput as InvalidInput
    from kcluster.errors import KclusterError as KclusterError
    from kcluster.errors import NotFound as NotFound
    from kcluster.errors import NotRunning as NotRunning
    from kcluster.errors import ProducerFailed as ProducerFailed
    from kcluster.errors import ProducerFenced as ProducerFenced
    from kcluster.errors import TimedOut as TimedOut
    from kcluster.errors import TransactionAborted as TransactionAborted
    from kcluster.errors import Unhealthy as Unhealthy
    from kcluster.errors import UsageError as UsageError
    from kcluster.observe.snapshot import BrokerStatus as BrokerStatus
    from kcluster.observe.snapshot import ClusterSnapshot as ClusterSnapshot
    from kcluster.observe.snapshot import PartitionStatus as PartitionStatus
    from kcluster.observe.snapshot import ReplicaStatus as ReplicaStatus
    from kcluster.supervisor_client.cleanup import CleanedPartition as CleanedPartition
    from kcluster.supervisor_client.client_settings import ClientSettings as ClientSettings
    from kcluster.tools.copy.report import CopyPlan as CopyPlan
    from kcluster.tools.copy.report import CopyProblem as CopyProblem
    from kcluster.tools.copy.report import CopyReport as CopyReport
    from kcluster.tools.copy.report import CopyResult as CopyResult
    from kcluster.tools.trials.engine import run_trials as run_trials
    from kcluster.tools.trials.report import Report as Report
    from kcluster.tools.trials.report import TrialFinding as TrialFinding
    from kcluster.tools.trials.report import TrialReport as TrialReport
    from kcluster.wire.bus.events import ClusterEvent as ClusterEvent
    from kcluster.wire.bus.faults import ActiveFault as ActiveFault
    from kcluster.wire.bus.losses import Loss as Loss
    from kcluster.wire.bus.monitoring import ClientConnection as ClientConnection
    from kcluster.wire.security import Security as Security

__version__ = "0.8.0"

_NAMES = {
    "client": (
        "Admin AsyncAdmin AsyncConsumer AsyncProducer AsyncShareConsumer Consumer ConsumerRecord"
        " Delivery Group NewTopic Producer ShareConsumer TopicPartition"
    ),
    "cluster": (
        "AsyncCluster AsyncTopic Cluster ClusterTimeout Move ReassignmentProgress RestartedBroker"
        " Topic"
    ),
    "cluster.asynchronous": "AsyncFaults AsyncInjectedFault",
    "cluster.chaos": "Chaos",
    "cluster.faults": "Faults InjectedFault",
    "cluster.process_control": "FailoverResult",
    "cluster.topic": "Partition",
    "core.metadata.image": "ClusterImage",
    "errors": (
        "ApiError ArgumentError AuthenticationFailed CheckFailed ErrorCode InvalidInput"
        " KclusterError NotFound NotRunning ProducerFailed ProducerFenced TimedOut"
        " TransactionAborted Unhealthy UsageError"
    ),
    "observe.snapshot": "BrokerStatus ClusterSnapshot PartitionStatus ReplicaStatus",
    "supervisor_client.cleanup": "CleanedPartition",
    "supervisor_client.client_settings": "ClientSettings",
    "tools.copy.report": "CopyPlan CopyProblem CopyReport CopyResult",
    "tools.trials.engine": "run_trials",
    "tools.trials.report": "Report TrialFinding TrialReport",
    "wire.bus.events": "ClusterEvent",
    "wire.bus.faults": "ActiveFault",
    "wire.bus.losses": "Loss",
    "wire.bus.monitoring": "ClientConnection",
    "wire.security": "Security",
}
_MODULES = {name: f"kcluster.{at}" for at, names in _NAMES.items() for name in names.split()}
"""The module of each public name. A module is imported when one of its names is first used, so that
server processes do not load it."""

# Type checkers would accept any name if they saw `__getattr__`.
if not TYPE_CHECKING:
    # With more names, `import *` would replace the `Producer` that a program has from a library.
    __all__ = ["AsyncCluster", "Cluster", "run_trials"]

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(_MODULES[name]), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *_MODULES})
