"""IncrementalAlterConfigs has the same errors, messages and results as Apache Kafka 4.4.0.

Its broker had the lower bounds for the times of consumer groups that kcluster has.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kcluster.core.metadata.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from tests.support.core.controller.config_requests import SET, change
from tests.support.core.controller.harness import ControllerHarness

RESOURCES = {
    "topic": (TOPIC_RESOURCE, "t"),
    "broker": (BROKER_RESOURCE, ""),
    "group": (GROUP_RESOURCE, "a-group"),
}
ANSWERS = [
    json.loads(line)
    for line in Path(__file__).with_name("kafka_answers.jsonl").read_text().splitlines()
]

OTHERWISE = {
    # Kafka allows at most twice the current number of threads. In kcluster the setting has no
    # effect.
    ("log.cleaner.threads", "9"): "",
    ("num.io.threads", "100"): "",
    # Kafka looks for a Java class of that name. In kcluster the setting has no effect.
    ("metric.reporters", "x"): "",
    # In kcluster, listeners and TLS cannot be changed while a broker runs.
    ("listeners", "PLAINTEXT://:9999"): "kcluster up --port",
    ("ssl.keystore.location", "/x"): "makes the certificates",
    ("listener.name.plaintext.ssl.keystore.location", "/x"): "makes the certificates",
    # Kafka 3 has these settings of topics, and kcluster accepts those of every release since 3.0.
    ("message.format.version", "3.0"): "",
    ("message.downconversion.enable", "true"): "",
    # This is a setting of kcluster, which Kafka takes for one of a plugin.
    ("fault.injection.enable", "true"): "Cannot update these configs dynamically",
}
"""Intended differences: a part of kcluster's message, or "" when kcluster accepts the value."""


@pytest.fixture(scope="module")
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3])
    return controller


@pytest.mark.parametrize(
    "answer", ANSWERS, ids=lambda answer: f"{answer['resource']} {answer['name']}={answer['value']}"
)
def test_a_change_gets_the_same_response_as_from_kafka(
    controller: ControllerHarness, answer: dict[str, Any]
) -> None:
    resource, name = RESOURCES[answer["resource"]]
    key = answer["name"]
    value = answer["value"]
    response = change(controller, (key, SET, value), resource=resource, name=name)
    stored_value = controller.image.config_overrides(resource, name).get(key)
    change(controller, (key, 1, None), resource=resource, name=name)
    if (key, value) in OTHERWISE:
        part = OTHERWISE[key, value]
        assert (response.error_code == 0) == (not part)
        assert part in (response.error_message or "")
        return
    assert (response.error_code, response.error_message) == (answer["code"], answer["message"])
    if response.error_code:
        assert stored_value is None
    elif answer["resource"] == "topic":
        assert stored_value == answer["shown"]


NEEDS_A_LISTENER = (
    "These security configs can be dynamically updated only per-listener using the listener prefix"
)
NEEDS_A_BROKER = "Cannot update these configs at default cluster level, broker id must be specified"


@pytest.mark.parametrize(
    ("key", "value", "of_one", "of_all"),
    [
        ("ssl.truststore.type", "PEM", NEEDS_A_LISTENER, NEEDS_A_LISTENER),
        ("ssl.keystore.type", "JKS", NEEDS_A_LISTENER, NEEDS_A_LISTENER),
        ("ssl.protocol", "TLSv1.2", "", NEEDS_A_BROKER),
        ("listener.name.plaintext.ssl.truststore.type", "PEM", "", NEEDS_A_BROKER),
        ("listener.name.plaintext.foo", "5", "", NEEDS_A_BROKER),
        ("listener.name.plaintext.max.connections", "100", "", ""),
        ("group.share.enable", "true", "", ""),
    ],
)
def test_settings_of_security_need_a_listener_or_a_broker(
    controller: ControllerHarness, key: str, value: str, of_one: str, of_all: str
) -> None:
    """The responses are those of Apache Kafka 4.4.0."""
    for name, refusal in (("1", of_one), ("", of_all)):
        response = change(controller, (key, SET, value), resource=BROKER_RESOURCE, name=name)
        expected_error = (42, f"{refusal}: [{key}]") if refusal else (0, None)
        assert (response.error_code, response.error_message) == expected_error
        assert not change(
            controller, (key, 1, None), resource=BROKER_RESOURCE, name=name
        ).error_code
