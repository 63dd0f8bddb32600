"""Keeps released names working after they were renamed.

A method accepts the old names of arguments that its `**old_names` declares, so that type checkers
accept them too. `client/argument_checks.py` replaces them, and `accepts_old_names` does so for a
dataclass. Type checkers also see the old names of methods, in the mixins below, and those of
classes, in `client/__init__.py`.

A few old names are declared beside the new ones. Type checkers need that for the fields of
`ProducerSettings`, and for classes that are imported from their own module, such as `BegunFault`.
The parts of `ClusterImage` have theirs there too, so that servers need not load this module.
"""

import functools
import importlib
from collections.abc import Container
from typing import Any, Final, TypedDict, TypeVar

from kcluster.errors import ArgumentError

NEW_CLASS_NAMES: Final = {
    "Acknowledged": "AcknowledgeResult",
    "Acquired": "AcquiredRecord",
    "Arrived": "ResponseReceived",
    "Ask": "SendRequest",
    "Assigned": "PartitionsAssigned",
    "Consumed": "ConsumerRecord",
    "Delivered": "DeliveredBatch",
    "Failed": "FailedBatch",
    "From": "OffsetSpec",
    "Lost": "ConnectionLost",
    "Outcome": "AcknowledgeOutcome",
    "Partition": "PartitionDescription",
    "Patience": "Timeouts",
    "Place": "OffsetSpecType",
    "Progress": "ReadProgress",
    "Revoked": "PartitionsRevoked",
    "Start": "StartOperation",
    "Topic": "TopicDescription",
}
"""The new name of each class of `kcluster.client`, by its old name."""

NEW_NAMES: Final = {
    "where": "bootstrap_servers",
    "patience": "timeouts",
    "is_idempotent": "enable_idempotence",
    "delivery_ms": "delivery_timeout_ms",
    "creates_topics": "allow_auto_create_topics",
    "auto_commit": "enable_auto_commit",
    "batch_bytes": "batch_size",
    "compression": "compression_type",
    "group": "group_id",
    "limit": "max_records",
    "partitions": "num_partitions",
    "replicas": "replication_factor",
    "snapshot": "name",
    "timeout_s": "timeout",
}
"""The new name of each argument, by its old name."""

REQUIRED: Final[Any] = ...
"""The default of a required parameter that has an old name, and of the required ones after it.
Without a default, type checkers would refuse a call that uses the old name. Overloads are no help,
because the wrappers of `AsyncCluster` lose them. `client/argument_checks.py` refuses a call
that leaves such an argument out."""

T = TypeVar("T")


class OldArgumentNames(TypedDict, total=False):
    """The old names of the arguments of all clients, for type checkers."""

    where: Any
    patience: Any


class OldProducerArgumentNames(OldArgumentNames, total=False):
    is_idempotent: bool
    delivery_ms: int
    creates_topics: bool
    batch_bytes: int
    compression: Any


class OldGroupName(TypedDict, total=False):
    group: Any


class OldShareConsumerArgumentNames(OldArgumentNames, OldGroupName, total=False):
    pass


class OldConsumerArgumentNames(OldArgumentNames, OldGroupName, total=False):
    auto_commit: bool


class OldLimitName(TypedDict, total=False):
    limit: int | None


class OldReplicasName(TypedDict, total=False):
    replicas: int | None


class OldTopicArgumentNames(OldReplicasName, total=False):
    partitions: int | None


class OldSnapshotName(TypedDict, total=False):
    snapshot: str


class OldTimeoutName(TypedDict, total=False):
    timeout_s: float


class _OldNameAliases:
    """The base of mixins that declare methods and properties as `old_name: Any = "new_name"`. A
    class that inherits from such a mixin gets each of these members under its old name, too.
    Its subclasses may override a member under either name."""

    __slots__ = ()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        for mixin in cls.__mro__[1:]:
            if _OldNameAliases not in mixin.__bases__:
                continue
            new_names = {old_name: getattr(mixin, old_name) for old_name in mixin.__annotations__}
            for old_name, new_name in new_names.items():
                if old_name in vars(cls) and new_name not in vars(cls):
                    setattr(cls, new_name, getattr(cls, old_name))
            # A member may have several old names, so this needs a loop of its own.
            for old_name, new_name in new_names.items():
                needs_alias = new_name in vars(cls) or mixin in cls.__bases__
                if needs_alias and old_name not in vars(cls):
                    setattr(cls, old_name, getattr(cls, new_name))


class OldClassAttribute:
    """A class attribute whose value is imported when it is first read, so that only programs that
    use the old name load its module."""

    def __init__(self, module: str, name: str) -> None:
        self._module = module
        self._name = name

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        return getattr(importlib.import_module(self._module), self._name)


class OldAdminAliases(_OldNameAliases):
    ids: Any = "broker_ids"
    led: Any = "partitions_with_leader"


class OldAsyncClusterAliases(_OldNameAliases):
    broker_sessions_left_s: Any = "_sessions_left_s"


class OldAsyncFaultAliases(_OldNameAliases):
    begun: Any = "_blocking_fault"


class OldBatchAliases(_OldNameAliases):
    __slots__ = ()
    end: Any = "complete"
    reopen: Any = "reopen_for_new_sequence"


class OldForkAliases(_OldNameAliases):
    after_fork_in_child: Any = "_after_fork_in_child"
    forked: Any = "_after_fork_in_child"


class OldClusterAliases(_OldNameAliases):
    after_fork_in_child: Any = "_after_fork_in_child"
    broker_sessions_left_s: Any = "_sessions_left_s"
    connection_arguments: Any = "_connection_arguments"
    destination: Any = "_connection_arguments"
    forked: Any = "_after_fork_in_child"
    own_admin: Any = "_own_admin"
    own_producer: Any = "_own_producer"
    sessions_left_s: Any = "_sessions_left_s"
    timed_out: Any = "_timeout_error"
    timeout_error: Any = "_timeout_error"

    wording = OldClassAttribute("kcluster.old_names.cluster_wording", "WORDING")

    def _after_fork_in_child(self) -> None:
        """Let a subclass act in a forked child. A cluster's parts notice forks themselves."""


class OldConsumerAliases(_OldNameAliases):
    beginnings: Any = "beginning_offsets"
    ends: Any = "end_offsets"


class OldDeliveryAliases(_OldNameAliases):
    __slots__ = ()
    placed: Any = "_set_batch_position"


class OldFaultAliases(_OldNameAliases):
    struck: Any = "hit_count"


def rename_old_arguments(
    function: str,
    arguments: dict[str, Any],
    old_names: Container[str],
    by_position: Container[str],
) -> dict[str, Any]:
    """Return the keyword arguments of a call, in which the `old_names` are replaced by new names.

    `by_position` has the parameters that the call gives by position. Raises ArgumentError, which
    names `function`, if the call gives an argument two values under its two names."""
    renamed = dict(arguments)
    for old, value in arguments.items():
        if old in old_names:
            new = NEW_NAMES[old]
            if new in by_position or arguments.get(new, value) != value:
                raise ArgumentError(f"{function} got both {new} and its old name, {old}")
            renamed[new] = renamed.pop(old)
    return renamed


def accepts_old_names(dataclass: type[T]) -> type[T]:
    """Decorate a dataclass, so that its constructor and `dataclasses.replace` accept old names. The
    class has a property for each old name of a field."""
    initialize = dataclass.__init__
    fields = list(dataclass.__annotations__)
    old_names = (NEW_NAMES.keys() - fields) & vars(dataclass).keys()

    @functools.wraps(initialize)
    def init_with_old_names(self: T, *args: Any, **kwargs: Any) -> None:
        if kwargs.keys() > set(fields):  # `replace` gives all fields besides the changed ones
            replaced = {NEW_NAMES[name] for name in kwargs if name in old_names}
            kwargs = {name: value for name, value in kwargs.items() if name not in replaced}
        kwargs = rename_old_arguments(dataclass.__name__, kwargs, old_names, fields[: len(args)])
        initialize(self, *args, **kwargs)

    dataclass.__init__ = init_with_old_names  # type: ignore[assignment,method-assign]
    return dataclass
