"""Takes a new cluster through one case, and collects all figures that their witnesses contradict.

The figures are compared twice. While the clients work, a figure has to lie between the measurements
before and after it. When they rest, these measurements are equal, so that counts have to be exact.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.support.advice.cases import BROKERS, COORDINATOR, KINDS, Fault
from tests.support.advice.figures.reading import Screen, find_disagreements
from tests.support.advice.figures.witness import Actions, Witness, read_logs
from tests.support.advice.figures.workload import GROUPS, PAID, StreamWorkload, Workload
from tests.support.advice.run import SweptCluster, new_cluster
from tests.support.live.terminals import Terminal
from tests.support.waiting import wait_until

SIZE = (280, 56)
"""A terminal of this size has room for each figure."""
OPTIONS = (
    f"--topic={PAID}:3:3",
    *("-X", "log.segment.bytes=1048576"),
    *("-X", "transaction.state.log.num.partitions=1"),
    *("-X", "group.initial.rebalance.delay.ms=0"),
)
FRAME_S = 0.1
"""The pause before each look at the terminal, which costs a process."""
WINDOW_S = 15
"""The TUI computes the rates of groups from this time (docs/guides/tui.md)."""
AGE_S = 2
"""A figure may be this old."""
PATIENCE_S = 60
"""Within this time, each figure has to agree in two readings."""

HEALTHY = "healthy"
BLACKOUT = "blackout"
"""All brokers lose power, and start again."""
SHIFTS_S = {"past": -3_600, "future": 3_600}
"""In these states, a healthy cluster has short transactions with timestamps shifted by this."""
FALSE_ALARM = r"\b[Hh]anging|DEGRADED|of producer \d|still for \d{3}|readers wait \d+ ?[mh]"
"""No reading in these states may have such a text, not even for a moment."""


class State(NamedTuple):
    kind: str
    """HEALTHY, BLACKOUT, a key of SHIFTS_S, or a kind of fault."""
    victim: str = "broker"
    """COORDINATOR, "group-coordinator", or "broker" for one that coordinates no group."""

    def __str__(self) -> str:
        return f"{self.kind}_{self.victim}" if self.kind in KINDS else self.kind


STATES = [
    State(BLACKOUT),
    State(HEALTHY),
    *map(State, SHIFTS_S),
    *map(State, KINDS),
    State("kill", "group-coordinator"),
    State("kill", COORDINATOR),
]


def sweep(state: State, open_terminal: Callable[..., Terminal]) -> list[str]:
    """Return a line for each figure that is wrong or not known to the sweep."""
    with contextlib.ExitStack() as stack:
        before_s = time.time()
        cluster = stack.enter_context(new_cluster(*OPTIONS))
        actions = Actions(started_s=(before_s, time.time()))
        terminal = open_terminal("top", "--refresh=500ms", "-c", cluster.name, size=SIZE)
        status = cluster.status()
        directories = {id: Path(status.directory_of(id)) for id in (*BROKERS, COORDINATOR)}
        workload = Workload(cluster.clients.config)
        if state.kind in SHIFTS_S:
            workload = StreamWorkload(cluster.clients.config, SHIFTS_S[state.kind])
        stack.enter_context(workload.running())
        witness = Witness(cluster.clients.config, directories, workload, actions)
        _await_page(terminal, "group lag")
        before_s = time.time()
        if state.kind == BLACKOUT:
            acknowledged = dict(workload.acknowledged_ends)
            cluster.take_step(f"kcluster kill-broker --all --power-loss -c {cluster.name}")
            logs = [read_logs(directories[id]) for id in BROKERS]
            for name, end in acknowledged.items():
                if all(own[name].end < end for own in logs if name in own):
                    actions.lossy.append(name)
            assert actions.lossy, "the power failure has lost no record"
            actions.commands = dict.fromkeys(BROKERS, KINDS["power"])
            actions.starts = dict.fromkeys(BROKERS, 2)
            cluster.follow_steps()
            cluster.take_step(f"kcluster repair -c {cluster.name}")
            cluster.follow_steps()  # The power failure may have left hanging transactions.
        elif state.kind in KINDS:
            fault = Fault(state.kind, _choose_victim(state, witness))
            if state.kind != "power":
                actions.logs_before[fault.process] = read_logs(directories[fault.process])
                _measure_for(AGE_S, witness)
            before_s = time.time()
            cluster.apply(fault, may_be_refused=False)
            actions.commands[fault.process] = " ".join(fault.words)
        actions.broken_s = (before_s, time.time())
        _measure_for(WINDOW_S, witness)
        found = _lasting_disagreements(cluster, terminal, witness, is_resting=False)
        if state.kind in SHIFTS_S:
            found |= _false_alarms(cluster, terminal)
        workload.is_resting = True
        _measure_for(AGE_S, witness)
        found |= _lasting_disagreements(cluster, terminal, witness, is_resting=True)
        if state.kind in SHIFTS_S:
            _measure_for(WINDOW_S, witness)
            found |= _false_alarms(cluster, terminal) | _groups_not_at_end(terminal)
        return [f"{what}: {why}" for what, why in sorted(found.items())]


def _false_alarms(cluster: SweptCluster, terminal: Terminal) -> dict[str, str]:
    screens = _read_pages(terminal)
    for key in "TEF!":
        _await_page(terminal, "HIGH-WM.*─ load")
        terminal.press(key)
        screens.append(Screen(f"page {key}", _await_page(terminal, r"\A(?!.*─ group lag)")))
        terminal.press("O")
    for command in ("status", "doctor", "transaction ls", f"why {PAID}-0"):
        screens.append(Screen(command, cluster.run(*command.split(), "-c", cluster.name).stdout))
    return {
        f"false alarm in {name}": line
        for name, text in screens
        for line in text.splitlines()
        if re.search(FALSE_ALARM, line)
    }


def _groups_not_at_end(terminal: Terminal) -> dict[str, str]:
    """Return what is said of the groups that have read all of `paid`, unless it is just that."""
    details = [text for name, text in _read_pages(terminal) if name == "group"]
    found = {}
    for group in ("at-end", "transactional"):
        [text] = [text for text in details if text.startswith(f"╭─ group {group} ")]
        if "has read everything" not in text or "committed nothing" in text:
            found[f"false alarm for group {group}"] = text
    return found


def _choose_victim(state: State, witness: Witness) -> str:
    if state.victim == COORDINATOR:
        return COORDINATOR
    group = wait_until(lambda: witness.measure().groups.get("slow"), "a group is described")
    if state.victim == "group-coordinator":
        return group.coordinator
    return next(id for id in BROKERS if id != group.coordinator)


def _measure_for(seconds: float, witness: Witness) -> None:
    end_s = time.monotonic() + seconds
    while time.monotonic() < end_s:
        witness.measure()
        time.sleep(AGE_S)


def _lasting_disagreements(
    cluster: SweptCluster, terminal: Terminal, witness: Witness, *, is_resting: bool
) -> dict[str, str]:
    screens: list[Screen] = []

    def compare() -> dict[str, str]:
        oldest_s = time.time() - AGE_S
        first = max(at for at, old in enumerate(witness.history) if old.at_s <= oldest_s)
        screens[:] = [Screen("status", cluster.status().text), *_read_pages(terminal)]
        witness.measure()
        return find_disagreements(screens, witness.history[first:], is_resting=is_resting)

    readings = [compare(), compare()]
    end_s = time.monotonic() + PATIENCE_S
    while (lasting := _without_two_agreements(readings)) and time.monotonic() < end_s:
        readings.append(compare())
    if lasting:
        print(*(screen.text for screen in screens), sep="\n")
    return lasting


def _without_two_agreements(readings: list[dict[str, str]]) -> dict[str, str]:
    return {
        what: why
        for reading in readings
        for what, why in reading.items()
        if sum(what not in other for other in readings) < 2
    }


def _read_pages(terminal: Terminal) -> list[Screen]:
    """Return the Overview, the page of groups, and the details of each group."""
    overview = _await_page(terminal, "HIGH-WM.*─ load")
    terminal.press("G")
    text = _await_page(terminal, "─ consumer groups.*m move offsets")
    screens = [Screen("overview", overview), Screen("groups", text)]
    details = {}
    # The rows change places with their lags, so the cursor moves by one row at a time.
    while selected := re.search(r"╭─ group (\S+) ", text):
        group = selected[1]
        details[group] = Screen("group", text[selected.start() :])
        rows = re.findall(rf"(?m)^│[ ▸] ({'|'.join(GROUPS)}) ", text)
        unseen = [row for row in rows if row not in details]
        if not unseen or group not in rows:
            break
        is_up = rows.index(unseen[0]) < rows.index(group)
        terminal.press("Up" if is_up else "Down")
        is_at_edge = r"WHY *│\n│▸" if is_up else r"│▸[^\n]*\n(?!│  \w)"
        text = _await_page(terminal, rf"╭─ group (?!{group} )|{is_at_edge}")
    terminal.press("O")
    return [*screens, *details.values()]


def _await_page(terminal: Terminal, pattern: str) -> str:
    def find() -> str:
        time.sleep(FRAME_S)
        text = terminal.text
        return text if re.search(pattern, text, re.DOTALL) else ""

    return wait_until(find, lambda: f"{pattern} in\n{terminal.text}")
