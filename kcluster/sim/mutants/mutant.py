"""A mutant puts a historical bug back: while it is applied, it replaces functions of kcluster.

with mutant.applied():
    Simulation(seed).run()
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

Load = tuple[int | None, int, int, int, int, int]
"""The numbers of classic groups, consumer protocol groups, transactional ids, share groups,
consumers with fetch sessions, and streams groups."""


@dataclass(frozen=True, slots=True)
class Patch:
    """Replaces one attribute of a class or a module."""

    owner: Any
    """The class or module that has the attribute."""
    attribute: str
    change: Callable[[Any], Any]
    """Gets the original attribute, and returns its replacement."""

    @contextmanager
    def applied(self) -> Iterator[None]:
        was = self.owner.__dict__[self.attribute]
        setattr(self.owner, self.attribute, self.change(was))
        try:
            yield
        finally:
            setattr(self.owner, self.attribute, was)


@dataclass(frozen=True, slots=True)
class Mutant:
    name: str
    """The name on the command line: words with hyphens."""
    what: str
    """What goes wrong, in a sentence."""
    breaks: str
    """Ids of invariants and rules in docs/internals/invariants.md, and names of anomalies."""
    bugs: tuple[str, ...]
    """The bug reports of Kafka or other systems; empty for a bug that has no such report."""
    patches: tuple[Patch, ...]
    groups: int | None = None
    """How many classic consumer groups the simulation has. None: the seed decides."""
    consumer_groups: int = 0
    """How many groups of the consumer protocol (KIP-848) the simulation has in addition."""
    transactions: int = 0
    """How many transactional ids the simulation has."""
    share_groups: int = 0
    session_consumers: int = 0
    streams_groups: int = 0

    @property
    def load(self) -> Load:
        others = self.transactions, self.share_groups, self.session_consumers, self.streams_groups
        return self.groups, self.consumer_groups, *others

    @contextmanager
    def applied(self) -> Iterator[None]:
        with ExitStack() as stack:
            for patch in self.patches:
                stack.enter_context(patch.applied())
            yield


def patch(owner: Any, attribute: str, change: Callable[[Any], Any]) -> tuple[Patch]:
    """Return the `patches` tuple for a mutant that replaces one attribute of a class or module.
    `change` gets the original attribute and returns its replacement."""
    return (Patch(owner, attribute, change),)


def always_return(value: Any) -> Callable[[Any], Any]:
    """Return a `Patch.change` that replaces a function by one that returns `value` for any
    arguments."""
    return lambda was: lambda *_, **__: value


def always_property(value: Any) -> Callable[[Any], Any]:
    """Return a `Patch.change` that replaces a property by one that is always `value`."""
    return lambda was: property(lambda self: value)


def index_by_name(*mutants: Mutant) -> dict[str, Mutant]:
    named = {mutant.name: mutant for mutant in mutants}
    assert len(named) == len(mutants), "two mutants have the same name"
    return named
