"""What the user asks of a copy: its two clusters, and its options."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kcluster.client.connect import Target
from kcluster.copying.task import Selection
from kcluster.registry.client import RegistryClient


@dataclass(frozen=True, slots=True)
class Side:
    """The source or the target of a copy."""

    name: str
    """What messages call the cluster."""
    brokers: Target
    registry: RegistryClient | None = None
    options: str = ""
    """The options with which other commands reach this cluster, such as "-c prod". A hint always
    has them, because the cluster of a command without them may be the source."""

    def hint(self, command: str) -> str:
        """A command for this cluster, such as "topic ls"; "" if the options are not known."""
        return f"kcluster {command} {self.options}" if self.options else ""


@dataclass(frozen=True, slots=True)
class Request:
    topics: Sequence[str] = ()
    """If this is empty, all topics except internal ones are copied."""
    selection: Selection = field(default_factory=Selection)
    since: str = ""
    """The time as it was given, such as 1h. Unlike `Selection.since_ms`, it is the same when a copy
    goes on after an interruption."""
    mask: Path | None = None
    replicas: int | None = None
    """The replication factor of new topics. With None, they get that of the source."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """The topics of the target get these in place of the values of the source."""
    has_acls: bool = False
    follows: bool = False
    is_strict: bool = False
    """Whether each doubt about the masks refuses the copy, and not only a likely mistake."""
    has_schemas: bool = True
    """Whether schemas are copied. Masks use the registry of the source in any case."""

    @property
    def is_partial(self) -> bool:
        return self.selection != Selection()

    @property
    def label(self) -> str:
        """The options that select records, the same for all orders in which they can be given."""
        chosen = self.selection
        given = {"last": chosen.last, "since": self.since or chosen.since_ms}
        words = [f"--{name} {value}" for name, value in given.items() if value is not None]
        words += [f"--key {key.decode(errors='backslashreplace')}" for key in sorted(chosen.keys)]
        return " ".join(words + ([f"--sample {chosen.sample * 100:g}%"] if chosen.sample else []))
