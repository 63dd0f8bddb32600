"""The actions of the screen on the cluster, each with the equivalent command line."""

from __future__ import annotations

import shlex
import signal
from collections.abc import Callable
from dataclasses import dataclass

from kcluster.command_hints import typed
from kcluster.errors import ErrorCode, UsageError
from kcluster.model import COORDINATOR
from kcluster.observe.outages import Outage
from kcluster.observe.snapshot import PartitionStatus
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.tui.dialog import Choice, Menu
from kcluster.tui.view import View
from kcluster.wire import control as c
from kcluster.wire.faults import LinkFault

SIGNALS = {"k": ("KILL", "9"), "t": ("TERM", "1"), "i": ("INT", "2")}
"""By key: the name of the signal, and a digit that also chooses it when no broker has this id."""
PAUSE_MS = 5_000
RESTART_AFTER_MS = 5_000
TIMEOUT_MS = 30_000
DEFAULT_CLUSTER = "dev"

LOAD = ("load", "--duration", "0", "--rate", "500", "--size", "1000", "--settle", "20s")
"""The rate is visible on the screen, but leaves most of a laptop's CPU free. The short `--settle`
is for users who end the load while a killed broker stays down."""

FAULTS_SHOWN = 8
"""How many active faults the menu lists, the newest last."""

PREFERRED = 0
"""The election type in the ElectLeaders request."""


@dataclass(frozen=True, slots=True)
class Action:
    command: str
    """The equivalent command line."""
    broker: int
    """The process that it is about; -1 for the whole cluster."""
    doing: str
    """The note while it runs."""
    done: str
    """The note when it has succeeded."""
    carry_out: Callable[[ControlClient], object]
    """Raises an error of kcluster when it fails. A text that it returns replaces `done`."""


def _send(command: c.Command, timeout_ms: int = TIMEOUT_MS) -> Callable[[ControlClient], object]:
    return lambda control: control.command(command, timeout_ms)


def _line(view: View, words: str) -> str:
    suffix = "" if view.name == DEFAULT_CLUSTER else f" -c {view.name}"
    return typed(f"kcluster {words}{suffix}")


def _target(id: int) -> str:
    """The process as an argument on the command line."""
    return str(id) if id != COORDINATOR else "--coordinator"


def _name(id: int) -> str:
    return f"broker {id}" if id != COORDINATOR else "coordinator"


def kill(view: View, id: int, name: str = "KILL", *, restart_after_ms: int | None = None) -> Action:
    words = f"kill-broker {_target(id)}"
    if name != "KILL":
        words += f" --signal {name}"
    done = f"{_name(id)}: SIG{name} sent"
    if restart_after_ms is not None:
        words += f" --restart-after {restart_after_ms // 1000}s"
        done += f", starts again in {restart_after_ms // 1000} s"
    number = int(signal.Signals[f"SIG{name}"])
    return Action(
        _line(view, words), id, f"killing {_name(id)}", done,
        _send(c.Kill([id], number, restart_after_ms)),
    )  # fmt: skip


def pause(view: View, id: int, for_ms: int | None = None) -> Action:
    words = f"pause-broker {_target(id)}"
    done = f"{_name(id)} is paused"
    if for_ms is not None:
        words += f" --for {for_ms // 1000}s"
        done += f" for {for_ms // 1000} s"
    return Action(
        _line(view, words), id, f"pausing {_name(id)}", done, _send(c.Pause([id], for_ms))
    )


def resume(view: View, id: int) -> Action:
    return Action(
        _line(view, f"resume-broker {_target(id)}"), id, f"resuming {_name(id)}",
        f"{_name(id)} runs again", _send(c.Resume([id])),
    )  # fmt: skip


def start(view: View, id: int) -> Action:
    return Action(
        _line(view, f"start-broker {_target(id)}"), id, f"starting {_name(id)}",
        f"{_name(id)} runs", _send(c.Start([id])),
    )  # fmt: skip


def restart(view: View, id: int) -> Action:
    return Action(
        _line(view, f"restart-broker {_target(id)}"), id, f"restarting {_name(id)}",
        f"{_name(id)} runs again", _send(c.Restart([id]), 2 * TIMEOUT_MS),
    )  # fmt: skip


def stop(view: View, id: int) -> Action:
    return Action(
        _line(view, f"stop-broker {_target(id)}"), id, f"stopping {_name(id)}",
        f"{_name(id)} is stopped", _send(c.Stop([id])),
    )  # fmt: skip


def add_broker(view: View) -> Action:
    return Action(
        _line(view, "add-broker"), -1, "adding a broker", "a broker was added",
        _send(c.AddBroker()),
    )  # fmt: skip


def isolate(view: View, id: int) -> Action:
    side = str(id) if id != COORDINATOR else "coordinator"
    return Action(
        _line(view, f"fault link {side}-all"), id, f"isolating {_name(id)}",
        f"{_name(id)} and the other processes do not hear each other",
        _send(c.SetFault(LinkFault([id], [], drop=True))),
    )  # fmt: skip


def heal(view: View, number: int | None = None) -> Action:
    """End one fault, or all."""
    if number is None:
        return Action(
            _line(view, "heal"), -1, "ending all faults", "no fault is active", _send(c.Heal())
        )
    return Action(
        _line(view, f"heal {number}"), -1, f"ending fault {number}", f"fault {number} has ended",
        _send(c.Heal([number])),
    )  # fmt: skip


def end_outage(view: View, outage: Outage) -> Action:
    """Heal the fault, or let the processes work again."""
    if outage.kind == "fault":
        return heal(view, int(str(outage.begun.fields["fault"])))
    ids = sorted(outage.away)
    send: c.Command = c.Start(ids)
    words, doing = "start-broker", "starting"
    if outage.kind == "paused":
        send, words, doing = c.Resume(ids), "resume-broker", "resuming"
    elif outage.kind == "silent":
        send, words, doing = c.Restart(ids), "restart-broker", "restarting"
    names = ", ".join(map(_name, ids))
    return Action(
        _line(view, f"{words} {' '.join(map(_target, ids))}"), ids[0], f"{doing} {names}",
        f"{names}: running", _send(send, 2 * TIMEOUT_MS),
    )  # fmt: skip


def elect_leaders(view: View) -> Action:
    def elect(control: ControlClient) -> None:
        from kcluster.supervisor_client.requests import any_broker  # noqa: PLC0415 - slow
        from kcluster.wire.messages import elect_leaders as el  # noqa: PLC0415

        states = control.states()
        with BusClient() as servers:
            broker = any_broker(states, servers, view.name)
            answer = broker.request(
                el.ElectLeadersRequest(
                    election_type=PREFERRED, topic_partitions=None, timeout_ms=TIMEOUT_MS
                )
            )
        if answer.error_code:
            raise UsageError(
                "no leaders were elected", ErrorCode(answer.error_code).name, _line(view, "status")
            )

    return Action(
        _line(view, "elect-leaders"), -1, "electing preferred leaders",
        "preferred leaders lead their partitions, where they run and are in sync", elect,
    )  # fmt: skip


def lose_records(view: View, partition: PartitionStatus) -> Action:
    """Kill the leader while it has records that no follower has copied. Producers with acks=1 had
    been told that they are written."""
    name = f"{partition.topic}-{partition.partition}"

    def carry_out(_: ControlClient) -> str:
        from kcluster.chaos.leader_ahead import kill_leader_ahead  # noqa: PLC0415 - slow

        texts = kill_leader_ahead(view.name, name).texts
        return texts[min(2, len(texts) - 1)]  # what was lost

    return Action(
        _line(view, f"kill-broker --leader-of {shlex.quote(name)} --pause-followers"),
        partition.leader, f"killing broker {partition.leader} ahead of its followers", "",
        carry_out,
    )  # fmt: skip


def load_command(view: View) -> str:
    return _line(view, " ".join(LOAD))


# --- keys and menus -----------------------------------------------------------------------


def pause_or_resume(view: View) -> Action:
    id = view.selected
    return resume(view, id) if view.selected_state == "paused" else pause(view, id)


def restart_or_start(view: View) -> Action:
    id, state = view.selected, view.selected_state
    if state == "paused":
        return resume(view, id)
    return restart(view, id) if state in ("running", "starting") else start(view, id)


Do = Callable[[Action], object]
"""Carries out an action that was chosen in a menu."""


def kill_menu(view: View, do: Do) -> Menu:
    id = view.selected

    def choice(key: str, name: str, number: str) -> Choice:
        return Choice(key, f"SIG{name}", lambda: do(kill(view, id, name)), number)

    choices = [choice(key, name, number) for key, (name, number) in SIGNALS.items()]
    return Menu(
        f"kill {view.selected_name} with", choices, digits=view.digits,
        again=lambda key: kill_menu(view, do) if _selects(view, key) else None,
    )  # fmt: skip


def _selects(view: View, key: str) -> bool:
    """Whether the key selects a process: a digit, n or N. It is selected then."""
    if key in ("n", "N"):
        view.select_next(1 if key == "n" else -1)
        return True
    return len(key) == 1 and key in "0123456789" and view.select(int(key))


def faults_menu(view: View, partition: PartitionStatus | None, do: Do) -> Menu:
    """Faults for the selected process and for the leader of `partition`."""
    id, name = view.selected, view.selected_name
    seconds, restart_s = PAUSE_MS // 1000, RESTART_AFTER_MS // 1000
    choices: list[Choice] = []

    def add(key: str, text: str, action: Action) -> None:
        choices.append(Choice(key, text, lambda: do(action)))

    active = view.snapshot.faults if view.snapshot is not None else []
    if active:
        add("h", "end all faults", heal(view))
    add("k", f"kill {name}, start it again after {restart_s} s",
        kill(view, id, restart_after_ms=RESTART_AFTER_MS))  # fmt: skip
    add("p", f"pause {name} for {seconds} s", pause(view, id, PAUSE_MS))
    add("i", f"isolate {name} from all other processes", isolate(view, id))
    if partition is not None and not partition.is_offline:
        leader = partition.leader
        add("l", f"kill broker {leader}, which leads {partition.topic}-{partition.partition}",
            kill(view, leader))  # fmt: skip
        if len(partition.isr) > 1:
            add("g", "the same while its followers lack records: those of acks=1 are gone",
                lose_records(view, partition))  # fmt: skip
    if id != COORDINATOR:
        add("c", "kill the coordinator", kill(view, COORDINATOR))
    add("e", "elect preferred leaders", elect_leaders(view))
    add("a", "add a broker", add_broker(view))
    return Menu(
        "faults", choices, digits=view.digits,
        again=lambda key: faults_menu(view, partition, do) if _selects(view, key) else None,
        facts=[f"fault {fault.number}: {fault.text}" for fault in active[-FAULTS_SHOWN:]],
    )  # fmt: skip


def leave_menu(
    *, has_load: bool, leave_running: Callable[[], object], stop_cluster: Callable[[], object]
) -> Menu:
    choices = [
        Choice("q", "keep the cluster running (also Ctrl-C)", leave_running),
        Choice("s", "stop it and keep its data", stop_cluster),
    ]
    title = "leave, end the load and print its result" if has_load else "leave the screen"
    return Menu(title, choices)
