"""Describes the commands that kill, pause, start and stop processes, as users know them.

    Pause([2], 5_000)    pause-broker 2 --for 5s

The TUI shows this command line beside each action, and the supervisor in its hints.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable
from typing import Final

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import format_duration
from kcluster.errors import InvalidInput
from kcluster.wire.bus import control as c

ProcessCommand = c.Kill | c.Pause | c.Resume | c.Start | c.Restart | c.Stop


class CommandWording(msgspec.Struct, frozen=True):
    name: str
    """The name of the `kcluster` command."""
    doing: str
    """The word before the name of a process while the command runs, such as "killing"."""
    state: str
    """The word after the name of a process when the command has ended, such as "killed"."""


VERBS: Final[dict[type[ProcessCommand], CommandWording]] = {
    c.Kill: CommandWording("kill-broker", "killing", "killed"),
    c.Pause: CommandWording("pause-broker", "pausing", "paused"),
    c.Resume: CommandWording("resume-broker", "resuming", "resumed, process running"),
    c.Start: CommandWording("start-broker", "starting", "running"),
    c.Restart: CommandWording("restart-broker", "restarting", "running"),
    c.Stop: CommandWording("stop-broker", "stopping", "stopped"),
}


def format_process_command(command: ProcessCommand) -> str:
    """Return the arguments of `kcluster` for this command, with its processes, its signal and the
    time after which they run again."""
    words = [VERBS[type(command)].name]
    words += ["--coordinator" if id == COORDINATOR else str(id) for id in command.ids]
    if isinstance(command, c.Kill) and command.signal != signal.SIGKILL:
        words += ["--signal", signal.Signals(command.signal).name.removeprefix("SIG")]
    if isinstance(command, c.Kill) and command.is_silent:
        words.append("--silent")
    if isinstance(command, c.Kill) and command.restart_after_ms is not None:
        words += ["--restart-after", format_duration(command.restart_after_ms)]
    if isinstance(command, c.Pause) and command.for_ms is not None:
        words += ["--for", format_duration(command.for_ms)]
    return " ".join(words)


def new_command_id() -> str:
    """Return an id for the events of one command. It is random, because clients choose ids too."""
    return os.urandom(8).hex()


def process_names(ids: Iterable[int]) -> str:
    return ", ".join("the coordinator" if id == COORDINATOR else f"broker {id}" for id in ids)


def require_only_brokers_to_wipe(ids: Iterable[int]) -> None:
    """Raise InvalidInput if the coordinator is among the processes to wipe."""
    if COORDINATOR in ids:
        why = "the coordinator has the only complete copy of the metadata"
        raise InvalidInput(
            "only a broker can be wiped", why, "kcluster kill-broker 2 --wipe --dry-run"
        )


def describe_pending_kills(description: c.Description) -> str:
    """Return a sentence about the processes that outlast their SIGKILL, or "" if there are none."""
    ids = [info.state.id for info in description.processes if info.has_got_sigkill]
    if not ids:
        return ""
    return (
        f"SIGKILL has not ended {process_names(ids)} yet; a process that waits for a hung disk"
        " exits only when the disk responds"
    )
