"""The kinds of faults, and the cases that the sweep makes of them.

A fault is a command line. In its template, `{broker}` stands for the id of a broker. `{process}`
and `{side}` stand for a broker or the coordinator, as the commands for brokers and `kcluster fault`
name them.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

BROKERS = ("1", "2", "3")
COORDINATOR = "coordinator"

KINDS = {
    "kill": "kill-broker {process}",
    "term": "kill-broker {process} --signal TERM",
    "silent": "kill-broker {broker} --silent",
    "power": "kill-broker {process} --power-loss",
    "stop": "stop-broker {process}",
    "pause": "pause-broker {process}",
    "link": "fault link {side}-all",
    "clients": "fault clients {broker} --drop",
    "request": "fault request {broker} --error NOT_LEADER_OR_FOLLOWER",
    "disk": "fault disk {side} --full",
}
"""One fault of each kind. The sweep applies each ordered pair of these."""

VARIANTS = {
    "int": "kill-broker {process} --signal INT",
    "ahead": "kill-broker --leader-of three-0 --pause-followers",
    "brief-kill": "kill-broker {process} --restart-after 2s",
    "brief-pause": "pause-broker {process} --for 2s",
    "restart": "restart-broker {process}",
    "start": "start-broker {process}",
    "resume": "resume-broker {process}",
    "one-way": "fault link {broker}-coordinator --drop --one-way",
    "lossy-link": "fault link {side}-all --share 30%",
    "slow-link": "fault link {side}-all --delay 200ms --reorder --repeat --rate 100k",
    "closing": "fault clients {broker} --close",
    "slow-clients": "fault clients {broker} --delay 200ms --rate 100k --only answers",
    "no-answer": "fault request {broker} --api Produce --after --no-answer",
    "late-close": "fault request {broker} --delay 200ms --close",
    "eio": "fault disk {side} --error EIO",
    "topic-disk": "fault disk {broker} --full --topic three",
    "brief-disk": "fault disk {side} --full --for 2s",
    "slow-disk": "fault disk {side} --slow 20ms",
}
"""Further forms of these kinds, and commands that mend a part. Only the sequences have them."""

WIPE = {"wipe": "kill-broker {broker} --wipe"}
"""Only chosen cases have this fault."""

TEMPLATES = KINDS | VARIANTS | WIPE
SEEDS = range(1, 1 + 2 * len(VARIANTS))


@dataclass(frozen=True, slots=True)
class Fault:
    kind: str
    process: str
    """The id of a broker, or COORDINATOR."""

    def __str__(self) -> str:
        return f"{self.kind}_{self.process}"

    @property
    def words(self) -> list[str]:
        process = "--coordinator" if self.process == COORDINATOR else self.process
        template = TEMPLATES[self.kind]
        return template.format(broker=self.process, side=self.process, process=process).split()


@dataclass(frozen=True, slots=True)
class Case:
    faults: tuple[Fault, ...]
    is_patient: bool = False
    """Whether the coordinator gets the time to notice each fault from missing heartbeats."""
    unable_to_start: tuple[str, ...] = ()
    """The processes whose directories are unusable after the faults."""
    needs_unclean_election: bool = False

    def __str__(self) -> str:
        words = [*map(str, self.faults), *(f"unable_{name}" for name in self.unable_to_start)]
        return "+".join(words + ["patient"] * self.is_patient)

    @property
    def safe_topics(self) -> list[str]:
        """The topics that must keep all acknowledged records. A log survives any kill, and a topic
        survives a power failure or a wipe of fewer brokers than min.insync.replicas (C1, C2)."""
        damaged = {fault.process for fault in self.faults if fault.kind in ("power", "wipe")}
        count = len(damaged - {COORDINATOR})
        is_safe = {"one": count < 1, "three": count < 2 and not self.needs_unclean_election}
        return [topic for topic in is_safe if is_safe[topic]]


def parse_faults(text: str) -> tuple[Fault, ...]:
    """Return the faults of a text such as "kill_1 pause_coordinator"."""
    return tuple(Fault(*word.split("_")) for word in text.split())


def faults_of(kind: str, brokers: tuple[str, ...]) -> list[Fault]:
    """Return the fault of this kind for each of these brokers, and for the coordinator if it can
    have one."""
    template = TEMPLATES[kind]
    has_coordinator = "{process}" in template or "{side}" in template
    return [Fault(kind, process) for process in [*brokers, *[COORDINATOR] * has_coordinator]]


def pairs() -> Iterator[Case]:
    """Yield each ordered pair of kinds: for two brokers, for the same process, and for a broker and
    the coordinator in both orders."""
    for first_kind, second_kind in itertools.product(KINDS, repeat=2):
        for pair in itertools.product(
            faults_of(first_kind, BROKERS[:1]), faults_of(second_kind, BROKERS[:2])
        ):
            if not _is_redundant(*pair):
                yield Case(pair, is_patient=Random(" ".join(map(str, pair))).random() < 0.5)


def _is_redundant(first: Fault, second: Fault) -> bool:
    """Whether the pair differs from another only in the id of its one broker, or whether the second
    fault kills, stops or pauses the process that the first has ended."""
    if first.process == COORDINATOR and second.process == BROKERS[1]:
        return True
    is_for_process = "fault" not in (first.words[0], second.words[0])
    return is_for_process and first.process == second.process and first.kind != "pause"


def sequences() -> Iterator[Case]:
    """Yield 3 to 6 faults for each seed. The variants take turns as the last fault, so that the
    seeds have each of them."""
    for seed, last_kind in zip(SEEDS, itertools.cycle(VARIANTS)):
        random = Random(seed)
        kinds = [random.choice(list(KINDS))]
        kinds += [*random.choices(list(KINDS | VARIANTS), k=random.randint(1, 4)), last_kind]
        faults = tuple(random.choice(faults_of(kind, BROKERS)) for kind in kinds)
        yield Case(faults, is_patient=random.random() < 0.5)


ALL_KILLED = parse_faults("kill_1 kill_2 kill_3")
"""Brokers 2 and 3 stay eligible as leaders of `three`, because min.insync.replicas is 2."""

CHOSEN = [
    Case(parse_faults("kill_1 kill_2 kill_3 start_1")),
    Case(parse_faults("power_1 power_2 power_3 power_coordinator")),
    Case(parse_faults("wipe_1 kill_2")),
    Case(parse_faults("kill_coordinator wipe_2")),
    Case(parse_faults("disk_coordinator restart_2")),
    Case(parse_faults("kill_coordinator pause_1 resume_1"), is_patient=True),
    Case(parse_faults("kill_2"), unable_to_start=("2",)),
    Case(parse_faults("kill_2 kill_coordinator"), unable_to_start=(COORDINATOR,)),
    Case(ALL_KILLED, unable_to_start=("3",)),
    Case(ALL_KILLED, unable_to_start=("2", "3"), needs_unclean_election=True),
]


def all_cases() -> list[Case]:
    """Return the longest cases first, so that none of them runs alone at the end."""
    return [*sequences(), *CHOSEN, *pairs()]
