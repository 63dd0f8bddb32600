"""Scenarios: files of commands, with roles in place of brokers."""

from __future__ import annotations

import select
import socket
from pathlib import Path
from random import Random
from typing import Any

import pytest

from kcluster.cli import main
from kcluster.errors import InvalidInput, NotFound, UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.tools.chaos.scenarios.run import _make_load_plan
from kcluster.tools.chaos.scenarios.scenario import (
    builtin_scenarios,
    find_scenario,
    is_condition_met,
    missing_condition_target,
    missing_fault_target,
    parse_scenario,
    pick_duration_ms,
    resolve_placeholders,
)
from kcluster.tools.chaos.scenarios.steps import find_command_error, load_valid_scenario

TOPIC = "checked"
STEP = '[[steps]]\nat = "1s"\nrun = "heal"\n'


class Some:
    """A stand-in for the parts of a snapshot that roles and conditions use."""

    def __init__(self, **fields: Any) -> None:
        self.__dict__.update(fields)


def state(
    leader: int = 1,
    isr: tuple[int, ...] = (1, 2, 3),
    down: tuple[int, ...] = (),
    session_left_ms: int = 0,
) -> Any:
    partitions = [
        Some(
            topic=topic,
            partition=0,
            leader=leader,
            isr=list(isr),
            is_offline=leader < 0,
            is_under_replicated=len(isr) < 3,
        )
        for topic in (TOPIC, "orders")
    ]
    brokers = [
        Some(
            id=id,
            state="killed" if id in down else "running",
            session_left_ms=session_left_ms * (id in down),
        )
        for id in (1, 2, 3)
    ]
    return Some(partitions=partitions, brokers=brokers)


def filled(command: str, now: Any = None, seed: int = 0) -> str:
    return " ".join(resolve_placeholders(command, now or state(), TOPIC, Random(seed)))


def test_roles_stand_for_the_brokers_that_have_them_now() -> None:
    assert filled("kill-broker {leader}") == "kill-broker 1"
    assert filled("fault link {leader orders-0}/{others},coordinator") == (
        "fault link 1/2,3,coordinator"
    )
    assert filled("kill-broker {random}", state(down=(1, 2))) == "kill-broker 3"
    assert filled("topic describe { topic }") == f"topic describe {TOPIC}"


def test_a_command_names_no_broker_twice() -> None:
    for seed in range(20):
        assert sorted(filled("x {follower} {follower}", seed=seed).split()) == ["2", "3", "x"]


def test_a_role_without_a_broker_is_an_error() -> None:
    with pytest.raises(UsageError, match=r"no broker is now \{leader\}"):
        filled("kill-broker {leader}", state(leader=-1))


def test_a_broker_whose_silent_end_is_not_noticed_has_no_role_and_is_not_in_sync() -> None:
    assert filled("{follower}", state(down=(2,), session_left_ms=5)) == "3"
    now = state(down=(1,), session_left_ms=5)
    assert not is_condition_met("all replicas are in sync", now, TOPIC)
    with pytest.raises(UsageError, match=r"no broker is now \{leader\}"):
        filled("kill-broker {leader}", now)


def test_a_seed_makes_the_same_choices() -> None:
    assert [filled("{random}", seed=5) for _ in range(3)] == [filled("{random}", seed=5)] * 3
    assert {filled("{random}", seed=seed) for seed in range(20)} == {"1", "2", "3"}
    assert {pick_duration_ms("1s..3s", Random(seed)) // 1000 for seed in range(40)} == {1, 2}


@pytest.mark.parametrize(
    ("condition", "now", "expected"),
    [
        ("orders-0 has no leader", state(leader=-1), True),
        ("orders-0 has no leader", state(), False),
        ("{topic}-0 has one in-sync replica", state(isr=(1,)), True),
        ("orders-0 has 2 in-sync replicas", state(isr=(1, 3)), True),
        ("Broker 2 is down", state(down=(2,)), True),
        ("2 is running", state(down=(2,)), False),
        ("all replicas are in sync", state(), True),
        ("all  replicas are in sync", state(isr=(1, 2)), False),
    ],
)
def test_a_step_waits_for_a_state(condition: str, now: Any, expected: bool) -> None:
    assert is_condition_met(condition, now, TOPIC) is expected


@pytest.mark.parametrize("name", builtin_scenarios())
def test_a_shipped_scenario_strikes_as_soon_as_the_load_is_writing(name: str) -> None:
    assert any(step.waits_for_first_ack for step in find_scenario(name).steps)


@pytest.mark.parametrize("name", builtin_scenarios())
def test_the_shipped_scenarios_are_valid_and_say_what_happens(name: str) -> None:
    scenario = find_scenario(name)
    assert scenario.about.endswith(".")
    assert scenario.steps


@pytest.mark.parametrize(("rate", "planned"), [(0, None), (0.5, 0.5)])
def test_a_rate_of_0_means_no_limit_as_in_the_load_command(
    rate: float, planned: float | None, tmp_path: Path
) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(f"{STEP}[load]\nrate = {rate}")
    assert _make_load_plan(Some(acks=-1), parse_scenario(path)).rate == planned


@pytest.mark.parametrize("name", ["producers", "readers"])
def test_the_load_has_the_bounds_of_the_load_command(
    name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(f"{STEP}[load]\n{name} = 100")
    assert getattr(parse_scenario(path).load, name) == 100
    path.write_text(f"{STEP}[load]\n{name} = 101")
    with pytest.raises(InvalidInput) as refused:
        parse_scenario(path)
    assert f"<= 100 - at `$.load.{name}`" in refused.value.why
    assert main.run(["load", f"--{name}", "101"]) == InvalidInput.exit_code
    assert "x<=100" in capsys.readouterr().err


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_are_read_as_editors_save_them(encoding: str, tmp_path: Path) -> None:
    path = tmp_path / "My scenario.toml"
    path.write_bytes(f'about = "Grüße"\n\n{STEP}'.replace("\n", "\r\n").encode(encoding))
    assert find_scenario(str(path)).about == "Grüße"


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "missing required field `steps`"),
        ("steps = []", "between 1 and"),
        ("[[steps", "Expected"),
        (STEP.replace("at =", "at\u00a0="), "line 2, column 3): there is U+00A0 no-break space"),
        (STEP.replace('"heal"', "\u201cheal\u201d"), "U+201C left double quotation mark"),
        ('[[steps]]\nrun = "heal"', "needs one of at, every, after, when"),
        ('[[steps]]\nafter = "1s"\nrun = "heal"', "step 1 has no previous step"),
        (STEP + 'evry = "1s"', "evry"),
        (STEP.replace("1s", "soon"), "soon"),
        (STEP.replace("heal", "kill-broker {boss}"), "{boss}"),
        (STEP.replace("heal", "kill-broker '1"), "quotation"),
        ('[[steps]]\nwhen = "it rains"\nrun = "heal"', "not a cluster state"),
        (STEP + "[load]\nrate = -1", ">= 0.0 - at `$.load.rate`"),
        (STEP + "[load]\nrate = nan", "$.load.rate"),
        (STEP + "[load]\nrate = inf", "0 means no limit"),
        (STEP + "[load]\nproducers = 0", ">= 1 - at `$.load.producers`"),
        (STEP + "[load]\nreaders = -1", ">= 0 - at `$.load.readers`"),
    ],
)
def test_a_mistake_in_a_file_is_named(text: str, why: str, tmp_path: Path) -> None:
    path = tmp_path / "wrong.toml"
    path.write_text(text, "utf-8")
    with pytest.raises(UsageError) as refused:
        parse_scenario(path)
    assert why in f"{refused.value.what} {refused.value.why}"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("command", "why"),
    [
        ("kill-brokr 1", "kill-brokr 1: "),
        ("kill-broker {leader} --restart-aftr 1s", "--restart-aftr"),
        ("topic create", "Missing argument"),
        ("pause-broker {leader} --for banana", "pause-broker {leader} --for banana: 'banana'"),
        ("kill-broker", "needs the id of a broker"),
        ("kill-broker 1 --signal HUP", "KILL, TERM and INT"),
        ("fault link 1-1", "1 is on both sides"),
        ("fault disk {leader}", "it needs one of --full"),
        ("fault request --api Prodce --error 6", "Prodce"),
        ("clock advance banana", "is not a time"),
    ],
)
def test_a_wrong_command_is_refused_before_the_run(
    command: str, why: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "wrong.toml"
    path.write_text(STEP + STEP.replace("heal", command))
    assert main.run(["chaos", "show", str(path)]) == InvalidInput.exit_code
    printed = capsys.readouterr()
    assert why in printed.err and not printed.out


def test_the_check_of_commands_changes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    Workdir.lock_and_load("dev").release()
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        Path("client.properties").write_text(f"bootstrap.servers={address}")
        commands = [
            "kill-broker {leader} -c nowhere",
            "fault link {leader}/{others},1,2",
            "purge --confirm dev",
            "run -- touch ran",
            f"topic delete orders -b {address}",
            "topic delete orders --client-config client.properties",
            f"produce orders 1 --schema orders-value --registry http://{address}",
        ]
        path = tmp_path / "right.toml"
        path.write_text("".join(STEP.replace("heal", command) for command in commands))
        files = sorted(tmp_path.rglob("*"))
        assert load_valid_scenario(str(path)) == parse_scenario(path)
        assert sorted(tmp_path.rglob("*")) == files
        assert select.select([server], [], [], 0)[0] == [], "a command has connected"


@pytest.mark.extended
def test_the_commands_of_the_shipped_scenarios_can_be_parsed() -> None:
    assert (
        find_command_error(
            Some(steps=[s for scenario in builtin_scenarios().values() for s in scenario.steps])
        )
        is None
    )


def test_what_a_step_names_has_to_exist() -> None:
    with pytest.raises(NotFound, match="there is no partition ordrs-0"):
        filled("kill-broker {leader ordrs-0}")
    conditions = ["ordrs-0 has no leader", "9 is down", "{topic}-0 has no leader", "2 is down", ""]
    missing = [missing_condition_target(condition, state(), TOPIC) for condition in conditions]
    assert missing == ["partition ordrs-0", "broker 9", "", "", ""]


@pytest.mark.parametrize(
    ("command", "missing"),
    [
        ("fault request --topic checked --close", ""),
        ("fault request --topic=checked --partition 0 --close", ""),
        ("fault disk 1 --topic checked-0 --full", ""),
        ("fault request --close", ""),
        ("load --topic new", ""),
        ("fault request --topic=ordrs --close", "topic ordrs"),
        ("fault request --partition=9 --topic checked --close", "partition checked-9"),
    ],
)
def test_the_topic_of_a_fault_has_to_exist(command: str, missing: str) -> None:
    assert missing_fault_target(command.split(), state()) == missing
