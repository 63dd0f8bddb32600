"""Reads scenarios: files that say which commands break a cluster, and when.

    about = "The leader of a partition is killed again and again."

    [[steps]]
    when = "the load is writing"
    every = "5s"
    run = "kill-broker {leader} --restart-after 2s"

A step has `at`, `after`, `every` or `when`. It runs commands of kcluster, without the name
of a cluster. Names in braces stand for brokers, and are found out when the command runs: see
`ROLES`. A time may be a range, such as "3s..8s", from which each run of the scenario chooses.
"""

from __future__ import annotations

import itertools
import math
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Annotated, Final

import msgspec

from kcluster.basics import user_files
from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.quantities import parse_duration_ms
from kcluster.errors import InvalidInput, NotFound, UsageError
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.tools.chaos.load.plan import PRODUCERS, RATE, READERS

SHIPPED: Final = Path(__file__).with_name("shipped")
"""The directory of the scenarios that belong to kcluster."""

ROLES: Final = {
    "leader": "the broker that leads the first partition of the checked load",
    "follower": "another broker that has an in-sync replica of it",
    "others": "all running brokers that the command has not named yet, with commas",
    "random": "any running broker",
    "each": "each broker in turn: the commands of the step run once for every broker",
    "topic": "the topic of the checked load",
}
"""The placeholders that a command may have in braces. `{leader orders-0}` and `{follower orders-0}`
name another partition.
"""

LOAD_IS_WRITING: Final = "the load is writing"
"""The state from the first acknowledged record of the checked load on. A fault that is triggered
earlier could not lose anything."""

STEPS_MAX: Final = 1_000

DEFAULT_DURATION: Final = "30s"

_ROLE: Final = re.compile(r"\{\s*([^\s{}]*)\s*([^{}]*?)\s*\}")
_TIMES: Final = ("at", "every", "after", "when")
_NUMBERS: Final = {"no": 0, "one": 1, "two": 2, "three": 3}
_PARTITION: Final = re.compile(r"\S+-\d+")
_ISR: Final = re.compile(r"(\S+-\d+) has (?:no leader|(\w+) in-sync replicas?)", re.IGNORECASE)
_BROKER: Final = re.compile(r"(?:broker )?(\d+) is (down|running)", re.IGNORECASE)
_ALL_IN_SYNC: Final = "all replicas are in sync"


class LoadOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """How the checked load writes and reads, like the options of `kcluster load`."""

    rate: Annotated[float, msgspec.Meta(ge=RATE.low, le=RATE.high)] = 1000.0
    """Records per second; 0 for no limit."""
    producers: Annotated[int, msgspec.Meta(ge=PRODUCERS.low, le=PRODUCERS.high)] = 1
    readers: Annotated[int, msgspec.Meta(ge=READERS.low, le=READERS.high)] = 1
    group: str | None = None
    transactions: bool = False
    share: bool = False


class ScenarioStep(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    run: str | list[str]
    """One command or several, which run one after the other."""
    at: str = ""
    """Time since the beginning."""
    after: str = ""
    """Time since the end of the previous step."""
    every: str = ""
    """The time from one run to the next. The first one is at `at` or `when`, or after this
    time."""
    when: str = ""
    """The step runs when this state is reached: see `is_condition_met` and `LOAD_IS_WRITING`."""

    @property
    def waits_for_first_ack(self) -> bool:
        return self.when.lower().split() == LOAD_IS_WRITING.split()

    @property
    def commands(self) -> list[str]:
        return [self.run] if isinstance(self.run, str) else self.run

    @property
    def is_for_each_broker(self) -> bool:
        return any(role == "each" for text in self.commands for role, _ in _ROLE.findall(text))


class Scenario(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    steps: list[ScenarioStep]
    about: str = ""
    duration: str | None = None
    """How long the scenario runs if the command line gives no duration. The default is
    `DEFAULT_DURATION`. With {each}, the time depends on the cluster, so the value stays None, and
    the scenario runs until its steps have finished."""
    config: dict[str, str | int | float | bool] = {}
    """Settings of the brokers, if a cluster is started for it. By default, `min.insync.replicas` is
    2."""
    load: LoadOptions = LoadOptions()

    def __post_init__(self) -> None:
        if self.duration is None and not any(step.is_for_each_broker for step in self.steps):
            msgspec.structs.force_setattr(self, "duration", DEFAULT_DURATION)


def builtin_scenarios() -> dict[str, Scenario]:
    """Return the scenarios that come with kcluster, by name."""
    return {path.stem: parse_scenario(path) for path in sorted(SHIPPED.glob("*.toml"))}


def find_scenario(name: str) -> Scenario:
    """Return a scenario by its name or the path of its file. Raises UsageError when there is none,
    or when it has a mistake."""
    return parse_scenario(scenario_path(name))


def scenario_path(name: str) -> Path:
    """The file of a scenario. Raises UsageError when there is none."""
    plain = name.strip().lower().replace("_", "-").removesuffix(".toml")
    for path in (Path(name), *SHIPPED.glob("*.toml")):
        if path.is_file() and (path == Path(name) or path.stem == plain):
            return path
    names = ", ".join(sorted(file.stem for file in SHIPPED.glob("*.toml")))
    why = f"it is neither a file nor one of {names}"
    raise InvalidInput(f"there is no scenario {name!r}", why, "kcluster chaos ls")


def read_scenario_text(path: Path) -> str:
    """Return the content of a scenario's file. Raises UsageError if it is too large or is not
    text."""
    return user_files.read_file_as_text(path, user_files.SCENARIO)


def parse_scenario(path: Path) -> Scenario:
    """Read and validate a scenario's file. Raises UsageError if it has a mistake."""
    try:
        content = user_files.parse_toml(read_scenario_text(path), str(path))
        scenario = msgspec.convert(content, Scenario)
        _validate_scenario(scenario)
    except (msgspec.ValidationError, ValueError) as error:
        raise _scenario_error(path, str(error)) from None
    return scenario


def _scenario_error(path: Path, why: str) -> UsageError:
    return InvalidInput(f"{path} is not a scenario", why, "kcluster chaos show kill-leader")


def _validate_scenario(scenario: Scenario) -> None:
    """Raise ValueError or UsageError for a mistake that the types of the fields do not exclude."""
    if not 0 < len(scenario.steps) <= STEPS_MAX:
        raise ValueError(f"it needs between 1 and {STEPS_MAX:,} steps")
    if scenario.duration is not None:
        parse_duration_ms(scenario.duration)
    if math.isinf(scenario.load.rate):
        raise ValueError("the rate of the load must be finite; 0 means no limit")
    if scenario.load.share and (scenario.load.group is not None or scenario.load.readers < 1):
        raise ValueError("a load with share needs readers, and makes a group of its own")
    for number, step in enumerate(scenario.steps, 1):
        _validate_step(step, f"step {number}")
    if scenario.steps[0].after:
        raise ValueError("step 1 has no previous step, so it needs at instead of after")


def _validate_step(step: ScenarioStep, title: str) -> None:
    times = [name for name in _TIMES if getattr(step, name)]
    if len(times) != 1 and times not in (["at", "every"], ["every", "when"]):
        raise ValueError(f"{title} needs one of {', '.join(_TIMES)}, or every with at or when")
    for duration in filter(None, (step.at, step.every, step.after)):
        pick_duration_ms(duration, Random(0))
    if step.when and not step.waits_for_first_ack:
        _parse_condition(step.when)
    for command in step.commands:
        if not shlex.split(command):
            raise ValueError(f"{title} has an empty command")
        for role, partition in _ROLE.findall(command):
            if role not in ROLES:
                raise ValueError(f"{title} names {{{role}}}; there are {', '.join(ROLES)}")
            if partition and not _PARTITION.fullmatch(partition):
                raise ValueError(f"{partition!r} does not name a partition, as orders-0 does")


def pick_duration_ms(text: str, random: Random) -> int:
    """Parse a duration, or pick a random one from a range such as 3s..8s."""
    first, dots, last = text.partition("..")
    least = parse_duration_ms(first)
    return random.randint(least, max(least, parse_duration_ms(last))) if dots else least


# --- roles and states -----------------------------------------------------------------------


def resolve_placeholders(
    command: str, snapshot: ClusterSnapshot, topic: str, random: Random, each: int | None = None
) -> list[str]:
    """Split a command into words, and replace roles such as {leader} with broker ids. `each` is
    the broker whose turn it is in a step with {each}.

    Raises UsageError when a role has no broker now, and NotFound when its partition does not exist.
    """
    named_brokers = set() if each is None else {each}

    def resolve_role(match: re.Match[str]) -> str:
        role, partition = match.groups()
        if role == "topic":
            return topic
        if role == "each":
            return str(each)
        if role in ("leader", "follower"):
            of = partition or f"{topic}-0"
            if (status := _find_partition(of, snapshot)) is None:
                raise NotFound(f"there is no partition {of}")
            leader = status.leader
            isr = status.isr
            candidates = {leader} - {NO_LEADER} if role == "leader" else set(isr) - {leader}
        else:
            candidates = {broker.id for broker in snapshot.brokers if broker.state == "running"}
        if role != "leader":
            candidates -= named_brokers
        ids = sorted(candidates - undetected_dead_brokers(snapshot))
        if not ids:
            raise UsageError(f"no broker is now {match[0]}", ROLES[role])
        if role != "others":
            ids = [random.choice(ids)]
        named_brokers.update(ids)
        return ",".join(map(str, ids))

    return shlex.split(_ROLE.sub(resolve_role, command))


def split_with_dummy_placeholders(command: str) -> list[str]:
    """Split a command into words, with a dummy value for each role such as {leader}, so that it can
    be checked. Each broker gets an id that the command does not have yet, because the two sides of
    a link must differ."""
    numbers = set(re.findall(r"\d+", command))
    ids = (id for id in map(str, itertools.count(1)) if id not in numbers)
    return shlex.split(
        _ROLE.sub(lambda role: "topic" if role[1] == "topic" else next(ids), command)
    )


def undetected_dead_brokers(snapshot: ClusterSnapshot) -> set[int]:
    """Return the brokers that have exited silently, and that the metadata still lists as
    running."""
    return {broker.id for broker in snapshot.brokers if broker.session_left_ms}


def _find_partition(text: str, snapshot: ClusterSnapshot) -> PartitionStatus | None:
    matches = (part for part in snapshot.partitions if f"{part.topic}-{part.partition}" == text)
    return next(matches, None)


def is_condition_met(condition: str, snapshot: ClusterSnapshot, topic: str) -> bool:
    """Whether the cluster is in a state such as:

    orders-0 has no leader
    orders-0 has one in-sync replica
    broker 2 is down
    all replicas are in sync
    """
    return _parse_condition(condition.replace("{topic}", topic))(snapshot)


def missing_condition_target(condition: str, snapshot: ClusterSnapshot, topic: str) -> str:
    """The broker or partition that a condition names and the cluster lacks; "" if there is none."""
    plain = " ".join(condition.replace("{topic}", topic).split())
    match = _BROKER.fullmatch(plain)
    if match and all(broker.id != int(match[1]) for broker in snapshot.brokers):
        return f"broker {match[1]}"
    match = _ISR.fullmatch(plain)
    if match and _find_partition(match[1], snapshot) is None:
        return f"partition {match[1]}"
    return ""


def missing_fault_target(words: list[str], snapshot: ClusterSnapshot) -> str:
    """The topic or partition that a `fault` command names and the cluster lacks; "" if there is
    none. The command itself accepts any name, because a program may create its topic later."""
    parts = [part for word in words for part in word.split("=", 1)]
    value_after = dict(itertools.pairwise(parts))
    name = value_after.get("--topic")
    if words[0] != "fault" or not name:
        return ""
    if "--partition" in value_after:
        name += f"-{value_after['--partition']}"
    elif any(partition.topic == name for partition in snapshot.partitions):
        return ""
    if _find_partition(name, snapshot) is not None:
        return ""
    return f"{'partition' if '--partition' in value_after else 'topic'} {name}"


def _parse_condition(text: str) -> Callable[[ClusterSnapshot], bool]:
    plain = " ".join(text.split())
    if plain.lower() == _ALL_IN_SYNC:
        return _is_all_in_sync
    if match := _BROKER.fullmatch(plain):
        id = int(match[1])
        is_down = match[2].lower() == "down"
        return lambda state: any(
            broker.id == id and (broker.state != "running") == is_down for broker in state.brokers
        )
    if match := _ISR.fullmatch(plain):
        partition, number = match.groups()
        count = -1 if number is None else _NUMBERS.get(number.lower())
        if number is not None and number.isdecimal():
            count = int(number)
        if count is not None:
            return lambda state: _has_isr_size(_find_partition(partition, state), count)
    raise ValueError(
        f"{text!r} is not a cluster state; states are like 'orders-0 has no leader', 'orders-0"
        f" has one in-sync replica', 'broker 2 is down', '{_ALL_IN_SYNC}' or '{LOAD_IS_WRITING}'"
    )


def _is_all_in_sync(snapshot: ClusterSnapshot) -> bool:
    is_under_replicated = any(part.is_under_replicated for part in snapshot.partitions)
    return not (is_under_replicated or undetected_dead_brokers(snapshot))


def _has_isr_size(partition: PartitionStatus | None, in_sync: int) -> bool:
    """Whether a partition has this many in-sync replicas; -1 asks whether it has no leader."""
    if partition is None:
        return False
    if in_sync < 0:
        return partition.is_offline
    return len(partition.isr) == in_sync
