"""The actions of the TUI on the cluster, each with the equivalent command line."""

from __future__ import annotations

import shlex
import signal
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import assert_never

from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import join_with_and
from kcluster.cluster.faults import Faults
from kcluster.cluster.operations.abort_hanging import abort_hanging, find_hanging
from kcluster.cluster.operations.leader_ahead import kill_leader_ahead_of_isr
from kcluster.cluster.operations.reassigner import Reassigner
from kcluster.cluster.operations.repair import repair
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.observe.diagnosis.availability import partition_names
from kcluster.observe.diagnosis.steps import Action, Step
from kcluster.observe.diagnosis.texts import ABORT_WARNING, describe_step
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import (
    VERBS,
    ProcessCommand,
    format_process_command,
    process_names,
)
from kcluster.tools.chaos.load.plan import DEFAULT_TOPIC
from kcluster.tui.view import View
from kcluster.tui.widgets.dialog import Menu, MenuChoice, confirm_menu
from kcluster.wire.bus import control as c

SIGNALS = {"y": (signal.SIGKILL, "9"), "t": (signal.SIGTERM, "1"), "i": (signal.SIGINT, "2")}
"""The signal for each key of the kill menu, and a digit that also chooses the signal unless the
digit is a broker's id. No key is k, which users of vi press repeatedly to move up."""
PAUSE_MS = 5_000
RESTART_AFTER_MS = 5_000
TIMEOUT_MS = 30_000
DEFAULT_CLUSTER = "dev"

LOAD = ("load", "--duration", "0", "--rate", "500", "--size", "1000", "--settle", "20s",
        "--retention-bytes", "4MiB")  # fmt: skip
"""The arguments of the load that the TUI starts. The rate is visible in the TUI, but leaves most of
a laptop's CPU free. The short `--settle` is for users who end the load while a killed broker stays
down. With this retention, a segment of each partition rolls every 12 seconds, and the first one is
deleted after a minute."""

FAULTS_SHOWN = 8
"""How many active faults the menu lists, the newest last."""


@dataclass(frozen=True, slots=True)
class ClusterAction:
    command: str
    """The equivalent command line."""
    broker: int
    """The id of the process that the action affects; -1 for the whole cluster."""
    doing: str
    """The text that the TUI's last line shows while the action runs."""
    done: str
    """The text that the TUI's last line shows when the action has succeeded."""
    carry_out: Callable[[], object]
    """Performs the action, and raises an error of kcluster when it fails. If it returns a string,
    the string replaces `done`."""
    takes_down: bool = False
    """Whether the process is down after the action."""
    result_is_warning: bool = False
    """Whether a string that `carry_out` returns is a warning."""


def _supervisor_action(
    view: View,
    command: c.OrdinaryCommand,
    command_words: str,
    progress_text: str,
    success_text: str,
    broker: int = -1,
) -> ClusterAction:
    """Return the action that sends `command` to the supervisor, as `kcluster WORDS` does. A
    warning of the supervisor replaces `success_text`."""

    def send_command() -> str:
        with connect(view.name) as control:
            return control.run_command(command, TIMEOUT_MS).warning

    return ClusterAction(
        command=_command_line(view, command_words),
        broker=broker,
        doing=progress_text,
        done=success_text,
        carry_out=send_command,
        result_is_warning=True,
    )


def _command_line(view: View, words: str) -> str:
    suffix = "" if view.name == DEFAULT_CLUSTER else f" -c {view.name}"
    return runnable(f"kcluster {words}{suffix}")


def _process_name(id: int) -> str:
    return f"broker {id}" if id != COORDINATOR else "coordinator"


def process_action(view: View, command: ProcessCommand) -> ClusterAction:
    """Return the action that kills, pauses, resumes, starts, restarts or stops processes."""
    verb = VERBS[type(command)]
    names = join_with_and(map(_process_name, command.ids))
    match command:
        case c.Kill(_, number, after_ms):
            again = "" if after_ms is None else f", starts again in {after_ms // 1000} s"
            silently = " silently" if command.is_silent else ""
            done = f"{names}: {signal.Signals(number).name} sent{silently}{again}"
        case c.Pause(_, int(for_ms)):
            done = f"{names} is paused for {for_ms // 1000} s"
        case c.Pause() | c.Stop():
            done = f"{names} is {verb.state}"
        case _:
            again = "" if isinstance(command, c.Start) else " again"
            done = f"{names} {'runs' if len(command.ids) == 1 else 'run'}{again}"
    words = format_process_command(command)
    doing = f"{verb.doing} {names}"
    action = _supervisor_action(view, command, words, doing, done, broker=command.ids[0])
    return replace(action, takes_down=isinstance(command, c.Kill | c.Pause | c.Stop))


def add_broker_action(view: View) -> ClusterAction:
    doing = "adding a broker"
    done = "a broker was added"
    return _supervisor_action(view, c.AddBroker(), "add-broker", doing, done)


def isolate_action(view: View, id: int) -> ClusterAction:
    side = str(id) if id != COORDINATOR else "coordinator"
    return ClusterAction(
        _command_line(view, f"fault link {side}-all"),
        id,
        f"isolating {_process_name(id)}",
        f"{_process_name(id)} and the other processes cannot reach each other",
        partial(Faults(partial(connect, view.name)).link, side, "all"),
    )


def heal_action(view: View, numbers: Sequence[int] = ()) -> ClusterAction:
    """Return the action that ends the faults with these numbers, or all faults."""
    if not numbers:
        return _supervisor_action(view, c.Heal(), "heal", "ending all faults", "no fault is active")
    words = Step(Action.HEAL, tuple(numbers)).words
    names = f"fault {join_with_and(numbers)}"
    done = f"{names} {'has' if len(numbers) == 1 else 'have'} ended"
    return _supervisor_action(view, c.Heal(list(numbers)), words, f"ending {names}", done)


def repair_action(view: View) -> ClusterAction:
    def repair_cluster() -> None:
        with ProcessConnections.for_cluster(view.name) as connections:
            repair(connections, TIMEOUT_MS)

    command = _command_line(view, "repair")
    return ClusterAction(command, -1, "repairing", "all processes run", repair_cluster)


def _unthrottle_action(view: View, step: Step) -> ClusterAction:
    def unthrottle() -> None:
        with ProcessConnections.for_cluster(view.name) as connections:
            Reassigner(connections).unthrottle()

    command = _command_line(view, step.words)
    return ClusterAction(command, -1, "removing the throttle", "no throttle is set", unthrottle)


def _abort_action(view: View, step: Step) -> ClusterAction:
    def abort() -> None:
        with view.admin(TIMEOUT_MS) as admin:
            abort_hanging(admin, find_hanging(admin), f" -c {view.name}")

    command = _command_line(view, step.words)
    return ClusterAction(command, -1, "aborting", "no transaction hangs", abort)


def step_action(view: View, step: Step) -> ClusterAction:
    """Return the action that takes a step of the diagnosis."""
    ids = list(step.ids)
    match step.action:
        case Action.RESUME:
            return process_action(view, c.Resume(ids))
        case Action.HEAL:
            return heal_action(view, ids)
        case Action.START:
            return process_action(view, c.Start(ids))
        case Action.RESTART:
            return process_action(view, c.Restart(ids))
        case Action.START_REGISTRY:
            return repair_action(view)
        case Action.UNTHROTTLE:
            return _unthrottle_action(view, step)
        case Action.ABORT:
            return _abort_action(view, step)
    assert_never(step.action)


def elect_leaders_action(view: View) -> ClusterAction:
    def elect_preferred_leaders() -> None:
        with view.admin(TIMEOUT_MS) as admin:
            admin.elect_leaders()

    return ClusterAction(
        _command_line(view, "elect-leaders"),
        -1,
        "electing preferred leaders",
        "preferred leaders lead their partitions, where they run and are in sync",
        elect_preferred_leaders,
    )


def kill_leader_ahead_action(view: View, partition: PartitionStatus) -> ClusterAction:
    """Return the action that kills the leader while it has records that no follower has copied.
    These records were already acknowledged to producers with acks=1."""
    name = str(partition.tp)

    def kill_and_report_loss() -> str:
        texts = kill_leader_ahead_of_isr(view.name, name).report_lines
        return texts[min(2, len(texts) - 1)]  # what was lost

    return ClusterAction(
        _command_line(view, f"kill-broker --leader-of {shlex.quote(name)} --pause-followers"),
        partition.leader,
        f"killing broker {partition.leader} ahead of its followers",
        "",
        kill_and_report_loss,
        takes_down=True,
    )


def load_test_command_line(view: View, topic: str = DEFAULT_TOPIC) -> str:
    options = () if topic == DEFAULT_TOPIC else ("--topic", topic)
    return _command_line(view, " ".join([LOAD[0], *options, *LOAD[1:]]))


# --- keys and menus -----------------------------------------------------------------------


PerformAction = Callable[[ClusterAction], object]
"""A callback that performs the action that was chosen in a menu."""


def step_question(view: View, step: Step, perform_action: PerformAction) -> Menu | None:
    """Return the question that comes before a step that restarts brokers or aborts a
    transaction; None for any other step."""
    if step.action is Action.ABORT:
        facts = [ABORT_WARNING]
    elif step.action is Action.RESTART or step.restarted_ids:
        facts = ["a broker serves no client while it restarts"]
    else:
        return None
    action = step_action(view, step)
    return confirm_menu(f"{describe_step(step)}?", facts, "yes", partial(perform_action, action))


def take_down_question(view: View, command: ProcessCommand, perform_action: PerformAction) -> Menu:
    """Return the question before a command takes down a process that the user has not chosen."""
    verb = VERBS[type(command)].name.removesuffix("-broker")
    facts = ["you have not selected it yourself"]
    confirm = partial(perform_action, process_action(view, command))
    return confirm_menu(f"{verb} {process_names(command.ids)}?", facts, f"yes, {verb} it", confirm)


def _forecast_line(snapshot: ClusterSnapshot, ids: list[int]) -> str:
    """Say in one line what `kill-broker --dry-run` says."""
    from kcluster.observe.kill_prediction import predict_kill  # noqa: PLC0415 - rarely needed

    prediction = predict_kill(snapshot, ids)
    stopped = [partition for partition, _ in prediction.outages]
    effects = []
    if prediction.unclean:
        effects.append(f"{partition_names(prediction.unclean, most=1)} could lose records")
    if any(partition.topic == OFFSETS_TOPIC for partition in stopped):
        effects.append("groups could not commit")
    if others := [partition for partition in stopped if partition.topic != OFFSETS_TOPIC]:
        effects.append(f"{partition_names(others, most=1)} would take no writes")
    return "; ".join(effects) or "each partition would go on taking writes"


def kill_menu(view: View, partition: PartitionStatus | None, perform_action: PerformAction) -> Menu:
    """Return the menu that kills the selected process. It says if that leads `partition`."""
    ids = [view.selected]
    choices = []
    for key, (sent, digit) in SIGNALS.items():
        kill = process_action(view, c.Kill(ids, sent.value))
        choices.append(MenuChoice(key, sent.name, partial(perform_action, kill), digit))
    if view.selected != COORDINATOR:
        silently = process_action(view, c.Kill(ids, is_silent=True))
        choices.append(MenuChoice("s", "SIGKILL, silently", partial(perform_action, silently)))
    name = view.selected_process_name
    if partition is not None and partition.leader == view.selected:
        name += f", which leads {partition.tp},"
    return Menu(
        f"kill {name} with",
        choices,
        digits=view.broker_hotkeys,
        facts=[_forecast_line(view.snapshot, ids)] if view.snapshot is not None else [],
        at=None,
        again=lambda key: (
            kill_menu(view, partition, perform_action) if _select_broker(view, key) else None
        ),
    )


def _select_broker(view: View, key: str) -> bool:
    """Select a process if the key is a digit, n or N. Return whether one was selected."""
    if key in ("n", "N"):
        view.select_next_process(1 if key == "n" else -1)
        return True
    return len(key) == 1 and key in "0123456789" and view.select_process(int(key))


def faults_menu(
    view: View, partition: PartitionStatus | None, perform_action: PerformAction
) -> Menu:
    """Return the menu of faults for the selected process and for the leader of `partition`."""
    id = view.selected
    name = view.selected_process_name
    seconds = PAUSE_MS // 1000
    restart_s = RESTART_AFTER_MS // 1000
    choices: list[MenuChoice] = []

    def add_choice(key: str, text: str, action: ClusterAction) -> None:
        choices.append(MenuChoice(key, text, lambda: perform_action(action)))

    active = view.snapshot.faults if view.snapshot is not None else []
    if active:
        add_choice("h", "end all faults", heal_action(view))
    add_choice(
        "k",
        f"kill {name}, start it again after {restart_s} s",
        process_action(view, c.Kill([id], restart_after_ms=RESTART_AFTER_MS)),
    )
    add_choice("p", f"pause {name} for {seconds} s", process_action(view, c.Pause([id], PAUSE_MS)))
    add_choice("i", f"isolate {name} from all other processes", isolate_action(view, id))
    if partition is not None and not partition.is_offline:
        text = f"kill broker {partition.leader}, which leads {partition.tp}"
        add_choice("l", text, process_action(view, c.Kill([partition.leader])))
        if len(partition.isr) > 1:
            add_choice(
                "g",
                "the same while its followers lack records: those of acks=1 are gone",
                kill_leader_ahead_action(view, partition),
            )
    if id != COORDINATOR:
        # The key is not c, which opens this menu, so that pressing it twice kills nothing.
        add_choice("C", "kill the coordinator", process_action(view, c.Kill([COORDINATOR])))
    add_choice("e", "elect preferred leaders", elect_leaders_action(view))
    add_choice("a", "add a broker", add_broker_action(view))
    return Menu(
        "faults",
        choices,
        digits=view.broker_hotkeys,
        again=lambda key: (
            faults_menu(view, partition, perform_action) if _select_broker(view, key) else None
        ),
        facts=[f"fault {fault.number}: {fault.text}" for fault in active[-FAULTS_SHOWN:]],
    )
