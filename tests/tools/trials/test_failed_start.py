"""A program that fails without a fault is told what kcluster has seen, and the option that fits."""

from __future__ import annotations

import pytest

from kcluster.errors import InvalidInput
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.program_checks.history import History
from kcluster.tools.trials.runs.failed_start import Observations, explain_failed_start

BOOTSTRAP = "localhost:41001,localhost:41002,localhost:41003"
CONSUMER = ("Metadata", "JoinGroup", "Fetch")


def explain(*, apis=(), reads=(), unknown=(), written=(), printed="", options=None, **observed):
    history = History(
        served_requests={("app", api) for api in apis},
        read_topics=set(reads),
        unknown_topics=set(unknown),
        partition_counts={"orders": 2},
        written=dict.fromkeys(written, 1),
    )
    plan = TrialPlan(program=["app"], inputs={"orders": "orders.jsonl"}, **(options or {}))
    observed = {"bootstrap": BOOTSTRAP, **observed}
    return explain_failed_start(
        Observations(plan=plan, history=history, printed=printed.splitlines(), **observed)
    )


CASES = {
    "another variable": ({}, "has not connected to a broker", "--env NAME,"),
    "a list for one address": (
        {"options": {"env": ["BROKER"]}, "exit_code": 1},
        "BROKER has the addresses of the brokers as a list with commas",
        "--env BROKER={broker}",
    ),
    "a list in the usual variable": (
        {"printed": f"dial tcp: address {BOOTSTRAP}: too many colons in address"},
        "as a list with commas",
        "--env KAFKA_BOOTSTRAP_SERVERS={broker}",
    ),
    "one address already": (
        {"options": {"env": ["BROKER={broker}"]}, "exit_code": 1},
        "has not connected",
        "kcluster run",
    ),
    "an address in place of a host": (
        {"options": {"env": ["HOST={broker}", "KAFKA_PORT={port}"]}, "exit_code": 1},
        "HOST has both the host and the port",
        "--env HOST={host}",
    ),
    "a fixed address": (
        {"printed": "Error: connect ECONNREFUSED 127.0.0.1:9092"},
        "names port 9092",
        "--port 9092",
    ),
    "a fixed address that is ours": (
        {"printed": "brokers: localhost:9092", "bootstrap": "localhost:9092"},
        "has not connected",
        "--env NAME,",
    ),
    "the host of a container": (
        {"printed": "Failed to resolve 'kafka:29092'"},
        "names kafka:29092",
        "--env with the variable",
    ),
    "a slow start": ({"processor_s": 40}, "is still busy", "--timeout 5m"),
    "no such command": ({"exit_code": 127}, "has not connected", "check the name and PATH"),
    "no authentication": (
        {"apis": ["ApiVersions"], "is_secured": True},
        "TLS and authentication",
        "the variables or settings",
    ),
    "no database": (
        {"apis": CONSUMER, "printed": 'server at "::1", port 5432 failed: Connection refused'},
        "cannot reach PostgreSQL on port 5432",
        "start that server, and give --postgres",
    ),
    "a database with TLS": (
        {"tls_dependencies": ["$DB"]},
        "has asked $DB for TLS",
        "turn TLS off",
    ),
    "a database in another variable": (
        {"printed": "connect ECONNREFUSED 127.0.0.1:6379", "unused_dependencies": ["$DB"]},
        "has sent nothing to $DB",
        "--dependency with the variable",
    ),
    "another topic": (
        {"apis": CONSUMER, "reads": ["order-events"]},
        "asks for order-events and does not read orders",
        "--input order-events=orders.jsonl",
    ),
    "another topic that does not exist": (
        {"apis": CONSUMER, "unknown": ["order-events"]},
        "asks for order-events",
        "--input order-events=orders.jsonl",
    ),
    "no output topic": (
        {"apis": CONSUMER, "reads": ["orders"], "unknown": ["shipments"], "exit_code": 1},
        "shipments, which does not exist",
        "--topic shipments",
    ),
    "only a producer": ({"apis": ["Metadata", "Produce"]}, "only writes", "--feed"),
    "one partition": (
        {"apis": CONSUMER, "reads": ["orders"], "skips_partitions": True},
        "has to read all of them",
        "--topic orders:1",
    ),
    "results that nobody sees": (
        {"apis": CONSUMER, "reads": ["orders"]},
        "it reads orders, and writes to no topic",
        "--postgres, --state or --http-sink",
    ),
    "a crash at the input": (
        {"apis": CONSUMER, "reads": ["orders"], "exit_code": 1},
        "it reads orders",
        "check that the records in orders.jsonl",
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_the_first_stage_that_has_failed_gives_the_explanation(case):
    observed, observation, hint = CASES[case]
    explanation = explain(**observed)
    assert observation in explanation.observation
    assert explanation.hint.startswith(hint)


@pytest.mark.parametrize("option", ["PASSWORD=s3cret", "BROKER={adress}s3cret", "={broker}"])
def test_a_variable_without_an_address_is_refused_and_its_value_is_not_shown(option):
    with pytest.raises(InvalidInput) as raised:
        TrialPlan(program=["app"], inputs={"orders": "orders.jsonl"}, env=[option]).check()
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    ("options", "knows_one_broker"),
    [
        ({"env": ["BROKERS", "URL=kafka://{brokers}"]}, False),
        ({"env": ["BROKER={Broker}"]}, True),
        ({"env": ["HOST={host}", "KAFKA_PORT={port}"]}, True),
        ({"cluster": {"port": 9092}}, True),
    ],
)
def test_a_program_knows_one_broker_if_it_has_one_address(options, knows_one_broker):
    plan = TrialPlan(program=["app"], inputs={}, **options)
    assert plan.knows_one_broker is knows_one_broker


def test_a_program_that_still_works_is_only_given_more_time():
    reading = {"apis": CONSUMER, "reads": ["orders"], "written": ["out"]}
    assert explain(**reading, is_working=True).hint == "--timeout 5m"
    assert explain(**reading).hint.startswith("--timeout 5m if it is slow, or else check")
    assert "--timeout" not in explain(**reading, is_working=True, exit_code=1).hint
