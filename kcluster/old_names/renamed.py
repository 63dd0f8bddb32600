"""Keeps released names working after they were renamed.

A function with a new name among its parameters also accepts the old one.
`client/argument_checks.py` does this for the constructors of the clients, and `accepts_old_names`
for a dataclass.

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
    "Patience": "Timeouts",
    "Place": "OffsetSpecType",
    "Progress": "ReadProgress",
    "Revoked": "PartitionsRevoked",
    "Start": "StartOperation",
}
"""The new name of each class of `kcluster.client`, by its old name."""

NEW_NAMES: Final = {
    "where": "bootstrap_servers",
    "patience": "timeouts",
    "is_idempotent": "enable_idempotence",
    "delivery_ms": "delivery_timeout_ms",
    "creates_topics": "allow_auto_create_topics",
}
"""The new name of each argument, by its old name."""

T = TypeVar("T")


class OldArgumentNames(TypedDict, total=False):
    """The old names of the arguments of all clients, for type checkers."""

    where: Any
    patience: Any


class OldProducerArgumentNames(OldArgumentNames, total=False):
    is_idempotent: bool
    delivery_ms: int
    creates_topics: bool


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


class OldBatchAliases(_OldNameAliases):
    __slots__ = ()
    end: Any = "complete"
    reopen: Any = "reopen_for_new_sequence"


class OldClusterAliases(_OldNameAliases):
    broker_sessions_left_s: Any = "_sessions_left_s"
    connection_arguments: Any = "_connection_arguments"
    destination: Any = "_connection_arguments"
    forked: Any = "after_fork_in_child"
    own_admin: Any = "_own_admin"
    own_producer: Any = "_own_producer"
    sessions_left_s: Any = "_sessions_left_s"
    timed_out: Any = "_timeout_error"
    timeout_error: Any = "_timeout_error"

    wording = OldClassAttribute("kcluster.cluster.wording", "WORDING")

    def after_fork_in_child(self) -> None:
        """Let a subclass act in a forked child. A cluster's parts notice forks themselves."""


class OldConsumerAliases(_OldNameAliases):
    beginnings: Any = "beginning_offsets"
    ends: Any = "end_offsets"


class OldDeliveryAliases(_OldNameAliases):
    __slots__ = ()
    placed: Any = "_set_batch_position"


class OldFaultAliases(_OldNameAliases):
    struck: Any = "hit_count"


class OldForkAliases(_OldNameAliases):
    forked: Any = "after_fork_in_child"


def rename_old_arguments(
    function: str,
    arguments: dict[str, Any],
    parameters: Container[str],
    by_position: Container[str],
) -> dict[str, Any]:
    """Return the keyword arguments of a call, with old argument names replaced by new names.

    An old name is replaced only if its new name is among `parameters`.

    `by_position` has the parameters that the call gives by position. Raises ArgumentError, which
    names `function`, if the call gives an argument two values under its two names."""
    renamed = dict(arguments)
    for old, new in NEW_NAMES.items():
        if old in arguments and new in parameters:
            if new in by_position or arguments.get(new, arguments[old]) != arguments[old]:
                raise ArgumentError(f"{function} got both {new} and its old name, {old}")
            renamed[new] = renamed.pop(old)
    return renamed


def accepts_old_names(dataclass: type[T]) -> type[T]:
    """Decorate a dataclass, so that its constructor and `dataclasses.replace` accept old names."""
    initialize = dataclass.__init__
    fields = list(dataclass.__annotations__)

    @functools.wraps(initialize)
    def init_with_old_names(self: T, *args: Any, **kwargs: Any) -> None:
        if kwargs.keys() > set(fields):  # `replace` gives all fields besides the changed ones
            replaced = {NEW_NAMES.get(name) for name in kwargs}
            kwargs = {name: value for name, value in kwargs.items() if name not in replaced}
        kwargs = rename_old_arguments(dataclass.__name__, kwargs, fields, fields[: len(args)])
        initialize(self, *args, **kwargs)

    dataclass.__init__ = init_with_old_names  # type: ignore[assignment,method-assign]
    return dataclass
