"""A command declares with the decorator `traits` what the framework has to know about it:

    @app.command()
    @traits(only_reads=True)
    def ls(...) -> None:

What has to be known before the command's module is imported is in `command_hints.SECTIONS`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple


class CommandTraits(NamedTuple):
    """The properties of a command that the guards and the suggestions use.

    A command that declares nothing counts as a change, so a read-only name refuses it.
    """

    only_reads: bool = False
    """Whether the command never changes the cluster of -c."""
    changes_only_with: tuple[str, ...] = ()
    """If not empty, the command only reads unless one of these parameters is set."""
    only_reads_with: str = ""
    """The parameter, such as `dry_run`, with which the command only reads."""
    cluster_params: tuple[str, ...] | None = None
    """The parameters that name the clusters which the command changes, if -c does not name them."""
    all_clusters_flag: str = ""
    """The parameter with which the command ignores -c."""
    deletes: bool = False
    """Whether the command deletes or replaces something that cannot be restored. Such a command is
    never suggested for a misspelling."""
    deletes_records: bool = False
    """Whether the command deletes records or committed offsets without a `DeletionPermit`, so that
    `cluster_guard` has to protect the clusters of other projects from it."""
    question: Callable[..., str] | None = None
    """Makes the question that the user has to confirm for a cluster with a saved name. It gets the
    command's parameters as keyword arguments, and returns "" if they delete nothing. A command with
    a question has the option --yes."""
    needs_one_of: tuple[str, ...] = ()
    """If not empty, a command line is only suggested if it sets one of these parameters."""
    example: str = ""
    """The arguments that a suggestion adds if the typed arguments are not enough."""

    def only_reads_for(self, values: Mapping[str, Any]) -> bool:
        """Whether the command is known to change nothing with these values of its parameters."""
        if self.changes_only_with:
            return all(values[name] in (None, False, (), []) for name in self.changes_only_with)
        return self.only_reads or bool(values.get(self.only_reads_with))


def traits[Function: Callable[..., Any]](**fields: Any) -> Callable[[Function], Function]:
    """Return a decorator that gives a command's function the `CommandTraits` with these fields."""

    def attach_traits(function: Function) -> Function:
        vars(function)["traits"] = CommandTraits(**fields)
        return function

    return attach_traits


def traits_of(command: Any) -> CommandTraits:
    """Return the traits that a Click command has declared, or else the defaults."""
    return getattr(command.callback, "traits", CommandTraits())
