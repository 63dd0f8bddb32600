"""A few cases of the sweep in `test_advice.py`, and checks that it has each kind of fault."""

from __future__ import annotations

import typing

import pytest

from kcluster.cli.framework.command_loader import cached_commands
from kcluster.supervisor_client.process_commands import VERBS
from kcluster.wire.bus.faults import Fault
from tests.support.advice.cases import KINDS, TEMPLATES, Case, all_cases, parse_faults
from tests.support.advice.run import run_case

MENDING_COMMANDS = {"start-broker", "restart-broker", "resume-broker"}
GENERAL_OPTIONS = {
    "--cluster",
    "--output",
    "--quiet",
    "--timeout",
    "--wait",
    "--check",
    "--dry-run",
    "--max-outage",
}
CHOOSING_OPTIONS = {
    *("--all", "--random", "--seed", "--coordinator", "--leader-of", "--followers-of"),
    *("--coordinator-of", "--topic", "--partition", "--client-id", "--share", "--first"),
    *("--times", "--interval", "--for", "--rack"),
}
"""These options choose what a fault hits, how often and how long, but not what it does."""


@pytest.mark.live
@pytest.mark.usefixtures("live_home")
@pytest.mark.parametrize(
    "case",
    [
        Case(parse_faults("kill_coordinator kill_2")),
        Case(parse_faults("disk_1 pause_2 term_2")),
        Case(parse_faults("kill_1 kill_2 kill_3"), unable_to_start=("3",)),
    ],
    ids=str,
)
def test_status_leads_back(case: Case) -> None:
    run_case(case)


def fault_commands() -> dict[str, typing.Any]:
    """Return the commands for brokers and those that set a fault, by their names."""
    commands = {
        verb.name: cached_commands(verb.name).commands[verb.name] for verb in VERBS.values()
    }
    for name, command in cached_commands("fault").commands["fault"].commands.items():
        if name not in ("ls", "wait"):
            commands[f"fault {name}"] = command
    return commands


def test_each_kind_of_fault_is_in_the_pairs() -> None:
    tagged = {f"fault {kind.__struct_config__.tag}" for kind in typing.get_args(Fault)}
    for name in (tagged | fault_commands().keys()) - MENDING_COMMANDS:
        assert any(template.startswith(f"{name} ") for template in KINDS.values()), name


def test_each_command_and_each_effect_of_an_option_has_a_case() -> None:
    used = {TEMPLATES[fault.kind] for case in all_cases() for fault in case.faults}
    missing = []
    for name, command in fault_commands().items():
        words = {word for line in used if line.startswith(f"{name} ") for word in line.split()}
        assert words, name
        for option in command.params:
            is_covered = (words | GENERAL_OPTIONS | CHOOSING_OPTIONS).intersection(option.opts)
            if option.param_type_name == "option" and not is_covered:
                missing.append(f"{name} {option.opts[0]}")
    assert missing == []
