"""No order of decisions, timers and turns leaves a decision waiting."""

from __future__ import annotations

import itertools

from kcluster.core.coordinators.groups.decision_queue import WORK_PER_TURN, DecisionQueue
from kcluster.core.turn import Turn

STEPS = ("costly decision", "cheap decision", "due timers", "next turn")


def decisions_made(steps) -> list[int]:
    queue = DecisionQueue()
    turn = Turn()
    made = []

    def decide(number, work):
        made.append(number)
        queue.count_work(turn, work)

    for number, step in enumerate([*steps, *["next turn", "due timers"] * len(steps)]):
        if step == "next turn":
            turn.number += 1
            turn.now_ms += 5
        elif step == "due timers":
            for entry in [entry for entry in turn.timers if entry[0] <= turn.now_ms]:
                turn.timers.remove(entry)
                entry[1].call(turn)
        else:
            work = WORK_PER_TURN if step == "costly decision" else 1
            queue.run(turn, "group", lambda _, number=number, work=work: decide(number, work))
    return made


def test_each_decision_is_made_once_and_in_its_order() -> None:
    for steps in itertools.product(STEPS, repeat=6):
        asked = [number for number, step in enumerate(steps) if step.endswith("decision")]
        assert decisions_made(steps) == asked, steps
