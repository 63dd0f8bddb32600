"""Each client library signs in with each mechanism, over TLS and without, and gets the errors that
it gets from Apache Kafka.

Its program writes and reads as the user alice, who may use only the topic `PREFIX.records` and the
group `PREFIX.group`. It finds its login in the environment variables of `kcluster env`, and prints
the results of its steps as `tests/compat/clients/__init__.py` describes. With OAUTHBEARER, the
password is a token.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from kcluster import Cluster
from tests.compat.clients import install, steps
from tests.compat.clients.releases import RELEASES, Release
from tests.support.core.sasl import token_maker

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(install.INSTALL_S + steps.TIMEOUT_S),
]

MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER")


class Client(NamedTuple):
    program: str
    denied_topic: str
    """What it says when it may not write to a topic. This and the other errors are the same with
    Apache Kafka 4.3.1."""
    denied_group: str
    wrong_password: str
    packages: tuple[str, ...] = ()
    """What it needs besides, to sign in."""
    wrong_token: str = ""
    """What it says of a wrong token, if not the same as of a wrong password."""
    mechanisms: tuple[str, ...] = MECHANISMS


UNNOTICED = "ILLEGAL_SASL_STATE"
"""What clients get that go on when their token was refused."""

CODES = "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED"
PYTHON = "TopicAuthorizationFailedError", "GroupAuthorizationFailedError"

CLIENTS = {
    "Sarama": Client(
        "go/sarama_security.go",
        "The client is not authorized to access this topic",
        "The client is not authorized to access this group",
        "SASL Authentication failed",
        ("github.com/xdg-go/scram@v1.1.2",),
    ),
    "kafka-go": Client(
        "go/kafkago_security.go",
        "Unknown Topic Or Partition",
        "Group Authorization Failed",
        "SASL Authentication Failed",
        mechanisms=MECHANISMS[:-1],  # it has no OAUTHBEARER
    ),
    "franz-go": Client("go/franz_security.go", *CODES, "SASL_AUTHENTICATION_FAILED"),
    "kafka-python": Client("python/kafkapython_security.py", *PYTHON, "KafkaTimeoutError"),
    "aiokafka": Client(
        "python/aio_security.py",
        *PYTHON,
        "KafkaConnectionError",
        wrong_token="UnknownTopicOrPartitionError",
    ),
    "confluent-kafka": Client("python/confluent_security.py", *CODES, "_AUTHENTICATION"),
    "Java": Client(
        "java/Security.java",
        "TopicAuthorizationException",
        "GroupAuthorizationException",
        "SaslAuthenticationException",
        ("com.fasterxml.jackson.core:jackson-databind:2.21.2", "org.bitbucket.b_c:jose4j:0.9.6"),
    ),
    "KafkaJS": Client(
        "node/kafkajs_security.mjs",
        CODES[0],
        "KafkaJSGroupCoordinatorNotFound",
        "KafkaJSSASLAuthenticationError",
        wrong_token=UNNOTICED,
    ),
    "@platformatic/kafka": Client(
        "node/platformatic_security.mjs",
        *CODES,
        "SASL_AUTHENTICATION_FAILED",
        wrong_token=UNNOTICED,
    ),
}


def latest(client: str) -> Release:
    """Return the client's last release, with the program of this test."""
    release = [candidate for candidate in RELEASES if candidate.client == client][-1]
    packages = release.packages + CLIENTS[client].packages
    return replace(release, program=CLIENTS[client].program, packages=packages)


@pytest.fixture(scope="module", params=[False, True], ids=["without TLS", "TLS"])
def secured(request: pytest.FixtureRequest, live_home: Path) -> Iterator[Cluster]:
    keys = live_home / "keys.json"
    keys.write_bytes(token_maker.key_set())
    config = {"sasl.oauthbearer.jwks.endpoint.url": keys.as_uri()}
    with Cluster(config=config, tls=request.param, auth=",".join(MECHANISMS), acls=True) as cluster:
        cluster.add_user("alice")
        yield cluster


@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_signs_in_and_gets_the_errors_of_kafka(client: str, secured: Cluster) -> None:
    command = install.command(latest(client))
    expected = CLIENTS[client]
    for mechanism in expected.mechanisms:
        prefix = f"{client.strip('@').replace('/', '-')}.{mechanism}"
        secured.topic(f"{prefix}.records")
        secured.allow("alice", "write", topic=f"{prefix}.records")
        secured.allow("alice", "read", topic=f"{prefix}.records")
        secured.allow("alice", "read", group_id=f"{prefix}.group")
        login = replace(secured.client_settings("alice"), mechanism=mechanism)
        wrong = "wrong"
        refusal = expected.wrong_password
        if mechanism == "OAUTHBEARER":
            now = int(time.time())
            token = token_maker.signed({"sub": "alice", "iat": now, "exp": now + 600})
            login = replace(login, password=token)
            wrong = f"{token.rpartition('.')[0]}.AAAA"
            refusal = expected.wrong_token or refusal
        environment = os.environ | login.environment | {"WRONG_PASSWORD": wrong}
        results = steps.results(command, secured.bootstrap, prefix, environment=environment)
        assert results == {
            "produce": "ok",
            "consume in a group": "value",
            "produce to a denied topic": f"error {expected.denied_topic}",
            "consume in a denied group": f"error {expected.denied_group}",
            "sign in with a wrong password": f"error {refusal}",
        }, mechanism
