"""Which trials a dependency gets, and what they mean for the verdict."""

from __future__ import annotations

import contextlib
import re
import socket
from pathlib import Path

import pytest

from kcluster.errors import InvalidInput
from kcluster.tools.trials import engine
from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.fault_points import REGISTRY, Target, TargetKind
from kcluster.tools.trials.proxies.dependencies import DependencyRelays, unreplaced_variables
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from tests.support.trials import COUNT, Scripted, results, setup_of

DEPLOYS = "deploy deploySIGTERM deploySIGKILL"
MISSED = FaultNotTriggered("no request has gone through the relay")


@pytest.fixture(autouse=True)
def variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHARED", "postgresql://shop:secret@localhost/shop")
    monkeypatch.setenv("OWN", "redis://localhost/{run}")
    monkeypatch.setenv("TWO_HOSTS", "postgresql://shop:secret@a,b/shop")
    monkeypatch.delenv("PGPORT", raising=False)
    pairs = {"DB_HOST": "localhost", "DB_PORT": "25432", "DB_NAME": "shop_{run}"}
    for name, value in (pairs | {"CACHE_SERVER": "::1", "CACHE_PORT": "26379"}).items():
        monkeypatch.setenv(name, value)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "kind", "trials"),
    [
        (
            "$DB",
            TargetKind.TCP,
            f"hold-one refuse refusetimeout lost-answer zombie {DEPLOYS}",
        ),
        (
            "$API",
            TargetKind.HTTP,
            f"hold-one refuse refuse503 refusetimeout lost-answer zombie {DEPLOYS}",
        ),
        (
            REGISTRY,
            TargetKind.HTTP,
            "hold-one refuse refuse503 refusetimeout lost-answer",
        ),
        ("--break", TargetKind.COMMANDS, "hold-one refuse deploySIGTERM deploySIGKILL"),
    ],
)
def test_each_dependency_has_its_trials(app: Scripted, name, kind, trials) -> None:
    app.dependencies = [Target(kind, name)]
    code, report = app.report()
    trial_names = [
        trial["name"] + trial["variant"] for trial in report["trials"] if trial["topic"] == name
    ]
    assert (code, trial_names) == (0, trials.split())


@pytest.mark.parametrize(("name", "code"), [("$DB", 10), (REGISTRY, 0)])
def test_a_dependency_has_to_fail_if_the_user_has_named_it(app: Scripted, name, code) -> None:
    app.dependencies = [Target(TargetKind.TCP, name)]
    app.raises(f"refuse ({name})", MISSED)
    exit_code, printed, _ = app.command("-o", "wide")
    assert (exit_code, f"refuse ({name}) could not be tried" in printed) == (code, True)


@pytest.mark.parametrize(("count", "code"), [(COUNT, 10), (COUNT - 1, 0)])
def test_a_failure_that_has_held_up_no_result_proves_nothing(app: Scripted, count, code) -> None:
    app.dependencies = [Target(TargetKind.TCP, "$DB")]
    app.leaves("refuse ($DB)", results(), results_under_fault={"out": results(range(count))})
    assert app.command()[0] == code


@pytest.mark.extended
@pytest.mark.parametrize(
    ("title", "cause"),
    [
        ("hold-one ($API)", causes.COMMIT_BEFORE_RESPONSE),
        ("refuse ($API)", causes.IGNORED_FAILURE),
        ("refuse ($API, 503)", causes.IGNORED_STATUS),
        ("deploy ($API)", causes.COMMIT_AT_SHUTDOWN),
    ],
)
def test_a_loss_has_the_cause_of_its_trial_and_not_that_of_the_producer(app, title, cause) -> None:
    app.dependencies = [Target(TargetKind.HTTP, "$API")]
    app.acks = 0
    app.leaves(title, results(range(1, COUNT)))
    code, printed, _ = app.command("-o", "wide")
    assert (code, cause.text in printed, "- made $API fail" in printed) == (11, True, True)


def test_a_fallback_value_is_shown_beside_the_right_one_and_is_not_called_a_replay(app) -> None:
    app.dependencies = [Target(TargetKind.TCP, "$DB")]
    app.references = [results(price=5)] * 3
    app.leaves("refuse ($DB)", results(reversed(range(COUNT)), price=None))
    printed = app.command()[1]
    assert "k0: value.price=None instead of value.price=5" in printed
    assert causes.FALLBACK.text in printed


@pytest.mark.parametrize(
    ("options", "is_parallel"),
    [
        ({"dependencies": ["SHARED"], "reset": "true"}, False),
        ({"dependencies": ["SHARED"], "reset": "true", "jobs": 2}, False),
        ({"dependencies": ["OWN"], "http_sinks": ["HOOK"], "reset": "true"}, True),
        ({"dependencies": ["OWN", "SHARED"], "reset": "true"}, False),
        ({"dependencies": ["OWN", "SHARED"], "reset": "true", "jobs": 2}, True),
        ({"dependencies": ["DB_HOST:DB_PORT"], "reset": "true"}, True),
        ({"dependencies": ["CACHE_SERVER:CACHE_PORT"], "reset": "true"}, False),
        ({"dependencies": ["DB_HOST:DB_PORT", "CACHE_SERVER:CACHE_PORT"], "reset": "true"}, False),
        ({"dependencies": ["OWN:15432"], "jobs": 2}, False),
    ],
    ids=str,
)
def test_runs_are_parallel_only_with_databases_of_their_own(options, is_parallel):
    assert (not engine._what_runs_share(setup_of(**options))) is is_parallel


def test_runs_that_go_one_at_a_time_say_at_the_start_what_would_be_quicker(app: Scripted):
    notes = app.command("--reset", "true")[2].partition("twice without faults")[2].splitlines()
    assert re.fullmatch(r"running the trials, 1 at a time, which takes about \d+ min", notes[1])
    assert re.match(r"they would take about \d+ min in parallel, but .* put \{run\} into", notes[2])
    assert "in parallel, but" not in app.command()[2]


def test_a_run_has_the_lowest_free_number_in_its_address_and_its_commands() -> None:
    setup = setup_of(dependencies=["OWN"], reset="createdb shop_{run} ${run}")
    with setup.reserve_run_number() as first:
        with setup.reserve_run_number() as second:
            assert (first, second) == (1, 2)
        with (
            setup.reserve_run_number() as number,
            DependencyRelays(setup.dependencies, number, "") as relays,
        ):
            assert relays.real_address_variables == {"OWN": "redis://localhost/2"}
            assert setup.plan.for_run(number).reset == "createdb shop_2 ${run}"


def test_the_program_gets_the_relay_in_a_pair_of_variables_and_commands_get_the_server() -> None:
    setup = setup_of(dependencies=["DB_HOST:DB_PORT"])
    with DependencyRelays(setup.dependencies, 3, "") as relays:
        relayed = relays.add_relays()
        relay = relays.relays["$DB_HOST"]
    assert (relay.address.host, relay.address.port) == ("localhost", 25432)
    assert relayed == {"DB_HOST": "localhost", "DB_PORT": str(relay.port)}
    real = {"DB_HOST": "localhost", "DB_PORT": "25432", "DB_NAME": "shop_3"}
    assert relays.real_address_variables == real


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("DB_HOST", "DB_HOST:DB_PORT"),
        ("DB_PORT", "DB_HOST:DB_PORT"),
        ("DB_HOST:25432", "DB_HOST:DB_PORT"),
        ("DB_PORT:DB_HOST", "DB_HOST:DB_PORT"),
        ("DB_HOST DB_PORT", "DB_HOST:DB_PORT"),
        ("CACHE_PORT", "CACHE_SERVER:CACHE_PORT"),
    ],
)
def test_half_of_a_pair_gets_advice_that_works(app: Scripted, wrong: str, right: str) -> None:
    code, _, notes = app.command(*(f"--dependency={value}" for value in wrong.split()))
    assert (code, f"try: --dependency {right}, once for both" in notes) == (2, True)
    assert setup_of(dependencies=[right]).dependencies


def test_instances_share_a_fixed_port_which_has_to_be_free() -> None:
    with socket.create_server(("127.0.0.1", 0)) as busy_socket:
        port = busy_socket.getsockname()[1]
        setup = setup_of(dependencies=[f"OWN:{port}", "SHARED"])
        with DependencyRelays(setup.dependencies, 1, "") as relays, pytest.raises(InvalidInput):
            relays.add_relays()
    with DependencyRelays(setup.dependencies, 1, "") as relays:
        first = relays.add_relays()
        second = relays.add_relays()
    assert first["OWN"] == second["OWN"] == f"redis://localhost:{port}/1"
    assert first["SHARED"] != second["SHARED"]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--dependency UNSET", "is not set"),
        ("--dependency postgresql://shop:secret@localhost", "name of an environment variable"),
        ("--dependency TWO_HOSTS", "one host"),
        ("--dependency SHARED:5432", "the port of the real address"),
        ("--dependency SHARED:99999", "NAME:PORT"),
        ("--dependency OWN --http-sink OWN", "named twice"),
        ("--dependency DB_HOST:DB_PORT --dependency DB_PORT", "named twice"),
        ("--dependency DB_HOST:UNSET", "export UNSET=5432"),
        ("--dependency SHARED:DB_PORT", "one host"),
        ("--http-sink DB_HOST:DB_PORT", "NAME:PORT"),
        ("--break true", "--repair"),
    ],
)
def test_a_wrong_option_starts_nothing_and_shows_no_password(app, options, message) -> None:
    code, printed, notes = app.command(*options.split())
    assert (code, printed, app.started) == (2, "", [])
    assert message in notes
    assert "secret" not in notes


def test_the_options_can_stand_in_kcluster_toml(app: Scripted) -> None:
    Path("kcluster.toml").write_text('[test-app]\nbreak = "true"\ndependency = ["UNSET"]')
    assert "need each other" in app.command()[2]
    assert "UNSET of --dependency is not set" in app.command("--repair", "true")[2]


def test_the_number_of_a_run_goes_into_variables_that_begin_like_the_dependency(monkeypatch):
    monkeypatch.setenv("REDIS_ADDR", "localhost:26379")
    monkeypatch.setenv("REDIS_DB", "{run}")
    [redis] = setup_of(dependencies=["REDIS_ADDR"]).dependencies
    assert redis.for_run(2).variables == {"REDIS_ADDR": "localhost:26379", "REDIS_DB": "2"}
    assert unreplaced_variables([redis]) == ["DB_NAME", "OWN"]


@pytest.mark.parametrize(
    ("values", "is_refused"),
    [
        ({"DB_READ_HOST": "127.0.0.2"}, True),
        ({"DB_READ_HOST": "localhost"}, False),
        ({"DB_READ_HOST": "127.0.0.2", "DB_READ_PORT": "25433"}, False),
        ({"DB_HOST": "127.0.0.2", "DB_READ_PORT": "25433"}, True),
        ({"DB_READ_PORT": "25433"}, False),
    ],
)
def test_a_pair_is_refused_if_its_relay_would_redirect_another_connection(
    monkeypatch, values, is_refused
):
    for name, value in values.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(InvalidInput, match="DB_READ_") if is_refused else contextlib.nullcontext():
        setup_of(dependencies=["DB_HOST:DB_PORT"])
