"""Clients of others sign in to a real cluster."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from kcluster import client as own_client
from kcluster.errors import ErrorCode
from kcluster.supervisor_client.passwords import ADMIN, read_password
from kcluster.world.process_table import rss_bytes
from tests.support.commands import kcluster
from tests.support.core.sasl import token_maker
from tests.support.live.authenticating import signs_in
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.raw_authentication import RawClient
from tests.support.world.descriptors import more_descriptors

pytestmark = pytest.mark.live

MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")
WAIT_S = 20
SESSION_MS = 2500


@pytest.fixture(scope="module")
def guarded(live_home: Path) -> Iterator[LiveCluster]:
    """A cluster with sign-in."""
    keys = live_home / "keys.json"
    keys.write_bytes(token_maker.key_file(token_maker.rsa_key(), token_maker.curve_key("ES256")))
    cluster = LiveCluster(
        "sign-in",
        brokers=2,
        mechanisms=(*MECHANISMS, "OAUTHBEARER"),
        options={
            "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
            "connections.max.reauth.ms": str(SESSION_MS),
        },
    )
    yield cluster
    cluster.close()


def settings(cluster: LiveCluster, mechanism: str, user: str = ADMIN, password: str = "") -> Any:
    password = password or read_password(cluster.directory / "security", user) or ""
    return {
        "bootstrap.servers": cluster.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": user,
        "sasl.password": password,
    }


def write(producer: Producer, topic: str) -> int:
    """Write a record. Returns its offset."""
    stored: list[Any] = []
    producer.produce(topic, b"value", callback=lambda *result: stored.append(result))
    assert producer.flush(WAIT_S) == 0
    [(error, message)] = stored
    assert error is None
    offset: int = message.offset()
    return offset


@pytest.mark.extended
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_the_first_user_signs_in_and_produces(guarded: LiveCluster, mechanism: str) -> None:
    assert write(Producer(settings(guarded, mechanism)), guarded.topic()) == 0


def test_a_client_signs_in_with_a_token(guarded: LiveCluster) -> None:
    now = time.time()
    claims = {"sub": "alice", "iat": now, "exp": now + 600}
    login = {
        "bootstrap.servers": guarded.bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
    }
    for algorithm in ("RS256", "ES256"):
        token = token_maker.signed(claims, alg=algorithm)
        with_token = login | {"oauth_cb": lambda _, token=token: (token, claims["exp"])}
        assert write(Producer(with_token), guarded.topic()) == 0


@pytest.mark.extended
def test_clients_sign_in_again_without_errors(guarded: LiveCluster) -> None:
    """KIP-368. Clients do that after about 90 % of a session, on the same connection."""
    errors: list[KafkaError] = []
    login = settings(guarded, MECHANISMS[0])
    producer = Producer({**login, "error_cb": errors.append, "log.connection.close": True})
    topic = guarded.topic()
    begun = time.monotonic()
    written = 0
    while time.monotonic() - begun < 1.2 * SESSION_MS / 1000:
        assert write(producer, topic) == written
        written += 1
    assert errors == []


def listed() -> dict[str, Any]:
    users = json.loads(ok("user", "ls", "-c", "sign-in", "-o", "json"))["users"]
    return {user.pop("user"): user for user in users}


def test_users_are_added_changed_and_removed(guarded: LiveCluster, tmp_path: Path) -> None:
    def password_of(user: str) -> str:
        return Path(listed()[user]["password_file"]).read_text().strip()

    result = kcluster("user", "add", "alice", "-c", "sign-in")
    assert result.returncode == 0
    first = password_of("alice")
    assert first not in result.stdout + result.stderr
    assert signs_in(guarded, "alice", first)
    (tmp_path / "new.txt").write_text("p=4,5 ß\nanother line\n")
    ok("user", "password", "alice", "--password-file", str(tmp_path / "new.txt"), "-c", "sign-in")
    assert password_of("alice") == "p=4,5 ß"
    assert signs_in(guarded, "alice", "p=4,5 ß")
    assert not signs_in(guarded, "alice", first)
    assert kcluster("user", "add", "alice", "-c", "sign-in").returncode == 1

    ok("user", "rm", "alice", "-c", "sign-in")
    assert list(listed()) == [ADMIN]
    assert not signs_in(guarded, "alice", "p=4,5 ß")
    unknown = kcluster("user", "password", "Admn", "-c", "sign-in")
    assert (unknown.returncode, "similar names: admin" in unknown.stderr) == (4, True)
    assert kcluster("user", "rm", ADMIN, "-c", "sign-in").returncode == 1


def test_the_client_of_kcluster_finds_the_password_of_a_user(guarded: LiveCluster) -> None:
    topic = guarded.topic()
    with own_client.Producer(cluster=guarded.name, user=ADMIN) as producer:
        assert producer.wait(producer.send(topic, b"value")).offset == 0
    assert "value" in ok(
        "consume", topic, "--from", "start", "-n", "1", "-c", "sign-in", "--user", ADMIN
    )


def test_other_programs_manage_users_too(guarded: LiveCluster) -> None:
    admin = AdminClient(settings(guarded, MECHANISMS[0]))
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8192)
    [future] = admin.alter_user_scram_credentials(
        [UserScramCredentialUpsertion("carol", info, b"secret")]
    ).values()
    future.result(WAIT_S)
    assert signs_in(guarded, "carol", "secret")
    described = admin.describe_user_scram_credentials(["carol"])["carol"].result(WAIT_S)
    [credential] = described.scram_credential_infos
    assert (credential.mechanism, credential.iterations) == (ScramMechanism.SCRAM_SHA_256, 8192)
    assert listed()["carol"] == {"mechanisms": ["SCRAM-SHA-256"], "password_file": None}
    for user, advice in (("carol", "user password carol -c"), ("dave", "user add dave -c")):
        assert advice in kcluster("env", "--user", user, "-c", "sign-in").stderr
    ok("user", "rm", "carol", "-c", "sign-in")


def test_adding_a_name_that_scram_refuses_gives_a_warning(guarded: LiveCluster) -> None:
    result = kcluster("user", "add", "jörg", "-c", "sign-in")
    assert (result.returncode, "authenticate only with PLAIN" in result.stderr) == (0, True)
    ok("user", "rm", "jörg", "-c", "sign-in")


def test_failures_are_events_without_the_password(guarded: LiveCluster) -> None:
    assert not signs_in(guarded, "mallory", "hunter2")
    printed = ok("events", "-c", "sign-in", "--lines", "100")
    assert (
        "mallory from 127.0.0.1 could not authenticate with SCRAM-SHA-256: there is no such"
        in printed
    )
    assert "hunter2" not in printed


@pytest.mark.long
def test_a_thousand_wrong_passwords_disturb_nobody(guarded: LiveCluster) -> None:
    producer = Producer(settings(guarded, MECHANISMS[0]))
    topic = guarded.topic()
    assert write(producer, topic) == 0
    [pid] = [state.pid for state in guarded.states() if state.id == 1]
    before = rss_bytes(pid)
    with more_descriptors(1000), contextlib.ExitStack() as stack:
        guesses = []
        for number in range(1, 1001):
            client = RawClient(guarded.bootstrap.split(",")[0])
            stack.callback(client.close)
            client.guess(ADMIN if number % 2 else f"user-{number}")
            guesses.append(client)
            if number % 100 == 0:
                assert write(producer, topic) == number // 100
        assert {guess.end() for guess in guesses} == {ErrorCode.SASL_AUTHENTICATION_FAILED}
        assert {guess.file.read() for guess in guesses} == {b""}, "they are closed"
    assert rss_bytes(pid) - before < (20 << 20)
