"""A mutant puts a historical bug back: while it is applied, it replaces functions of kcluster.

with mutant.apply_temporarily():
    Simulation(seed).run()
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple


class RequiredClientCounts(NamedTuple):
    """How many clients of each kind a mutant needs, and which faults. The fields are arguments of
    `Simulation`."""

    groups: int | None = None
    """The number of classic consumer groups. With None, the seed decides."""
    consumer_groups: int = 0
    """The number of groups of the consumer protocol (KIP-848)."""
    transactions: int = 0
    """The number of transactional ids."""
    share_groups: int = 0
    session_consumers: int = 0
    streams_groups: int = 0
    kinds: tuple[str, ...] | None = None
    """The kinds of faults. With None, the seed decides."""
    loss_run: str = ""
    """The loss run with which the simulation begins; empty for none."""
    has_liveness_phase: bool = False
    """Whether the simulation ends with a disk that stays slow."""


@dataclass(frozen=True, slots=True)
class Patch:
    """Replaces one attribute of a class or a module."""

    owner: Any
    """The class or module that has the attribute."""
    attribute: str
    change: Callable[[Any], Any]
    """Gets the original attribute, and returns its replacement."""

    @contextmanager
    def apply_temporarily(self) -> Iterator[None]:
        real = self.owner.__dict__[self.attribute]
        setattr(self.owner, self.attribute, self.change(real))
        try:
            yield
        finally:
            setattr(self.owner, self.attribute, real)


@dataclass(frozen=True, slots=True)
class Mutant:
    name: str
    """The name on the command line: words with hyphens."""
    description: str
    """What goes wrong, in a sentence."""
    breaks: str
    """Ids of invariants and rules in docs/internals/invariants.md in kcluster's repository, and
    names of anomalies."""
    bugs: tuple[str, ...]
    """The bug reports of Kafka or other systems; empty for a bug that has no such report."""
    patches: tuple[Patch, ...]
    client_counts: RequiredClientCounts = field(default_factory=RequiredClientCounts)

    @contextmanager
    def apply_temporarily(self) -> Iterator[None]:
        with ExitStack() as stack:
            for patch in self.patches:
                stack.enter_context(patch.apply_temporarily())
            yield


def patch(owner: Any, attribute: str, change: Callable[[Any], Any]) -> tuple[Patch]:
    """Return the `patches` tuple for a mutant that replaces one attribute of a class or module.
    `change` gets the real attribute and returns its replacement. Add such tuples to replace
    several attributes."""
    return (Patch(owner, attribute, change),)


def wrap(owner: Any, attribute: str, wrapper: Callable[..., Any]) -> tuple[Patch]:
    """Like `patch`, for a function or method. Each call goes to `wrapper`, which gets the real
    function and then the arguments of the call."""
    return patch(owner, attribute, lambda real: lambda *args, **kw: wrapper(real, *args, **kw))


def always_return(value: Any) -> Callable[[Any], Any]:
    """Return a `Patch.change` that replaces a function by one that returns `value` for any
    arguments."""
    return lambda real: lambda *_, **__: value


def constant_property(value: Any) -> Callable[[Any], Any]:
    """Return a `Patch.change` that replaces a property by one that is always `value`."""
    return lambda real: property(lambda self: value)


def index_by_name(*mutants: Mutant) -> dict[str, Mutant]:
    mutants_by_name = {mutant.name: mutant for mutant in mutants}
    assert len(mutants_by_name) == len(mutants), "two mutants have the same name"
    return mutants_by_name
