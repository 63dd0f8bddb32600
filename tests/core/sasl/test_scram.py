"""SCRAM: who knows the password signs in, and nobody else."""

from __future__ import annotations

import base64
import hmac
import sys

import pytest

from kcluster.core.access_events import NAME_CHARACTERS
from kcluster.core.metadata.credentials import ScramCredential, ScramMechanism
from kcluster.core.sasl.mechanism_results import AuthFailure, AuthSuccess, Challenge, StepResult
from kcluster.core.sasl.plain import PasswordCheck, PlainExchange
from kcluster.core.sasl.scram import ScramExchange, derive_credential, salted_password
from tests.support.core.sasl import first_messages
from tests.support.core.sasl.scram_client import ScramClient

SHA_256, SHA_512 = ScramMechanism
SALT = base64.b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
"""Of the example in RFC 7677."""


def credential(password: str, mechanism: ScramMechanism = SHA_256) -> ScramCredential:
    salted = salted_password(password, SALT, 4096, mechanism)
    return derive_credential(salted, SALT, 4096, mechanism)


USERS = {"user": {SHA_256: credential("pencil"), SHA_512: credential("pencil", SHA_512)}}


def exchange(nonce: bytes = b"nonce", mechanism: ScramMechanism = SHA_256) -> ScramExchange:
    return ScramExchange(mechanism, USERS, "secret", nonce)


def authenticated(client: ScramClient, mechanism: ScramMechanism = SHA_256) -> StepResult:
    broker = exchange(mechanism=mechanism)
    challenge = broker.evaluate(client.first())
    assert isinstance(challenge, Challenge)
    return broker.evaluate(client.last(challenge.token))


def test_the_example_of_rfc_7677() -> None:
    broker = exchange()
    broker._nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"  # ours have other characters
    assert broker.evaluate(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO") == Challenge(
        b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    )
    assert broker.evaluate(
        b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,"
        b"p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    ) == AuthSuccess("user", b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")


@pytest.mark.parametrize("mechanism", ScramMechanism)
def test_a_client_with_the_password_authenticates_and_can_trust_the_broker(
    mechanism: ScramMechanism,
) -> None:
    client = ScramClient("user", "pencil", mechanism.sasl_name)
    response = authenticated(client, mechanism)
    assert isinstance(response, AuthSuccess)
    assert response.user == "user"
    assert client.trusts(response.token)


def test_a_wrong_password_and_an_unknown_user_look_the_same_until_the_end() -> None:
    assert authenticated(ScramClient("user", "eraser")) == AuthFailure(
        "the password is wrong", "user"
    )
    assert authenticated(ScramClient("nobody", "")) == AuthFailure(
        "there is no such user", "nobody"
    )
    challenges = [
        exchange().evaluate(ScramClient(user, "").first()) for user in ("nobody", "nobody", "user")
    ]
    assert challenges[0] == challenges[1], "the made-up salt is always the same"
    assert len(challenges[0].token) == len(challenges[2].token)


def test_the_final_nonce_must_be_that_of_the_exchange() -> None:
    """CVE-2024-56128: Kafka compared only its end."""
    client = ScramClient("user", "pencil")
    broker = exchange()
    challenge = broker.evaluate(client.first())
    assert isinstance(challenge, Challenge)
    nonce = challenge.token.decode().split(",")[0].removeprefix("r=")
    last = client.last(challenge.token, nonce=f"x{nonce}")
    assert isinstance(broker.evaluate(last), AuthFailure)


def test_secrets_are_compared_in_constant_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """CVE-2021-38153."""
    compared = []

    def compare(received: bytes, expected: bytes) -> bool:
        compared.append(expected)
        return received == expected

    monkeypatch.setattr(hmac, "compare_digest", compare)
    assert isinstance(authenticated(ScramClient("user", "pencil")), AuthSuccess)
    check = PlainExchange(USERS, "").evaluate(b"\0user\0pencil")
    assert isinstance(check, PasswordCheck)
    assert check.run() == AuthSuccess("user")
    assert compared == [USERS["user"][SHA_256].stored_key] * 2


def test_an_authorization_id_may_only_name_the_user_itself() -> None:
    """CVE-2017-12610."""
    client = ScramClient("user", "pencil")
    assert isinstance(exchange().evaluate(client.first("n,a=user,")), Challenge)
    assert isinstance(exchange().evaluate(client.first("n,a=admin,")), AuthFailure)


def test_names_may_have_the_characters_that_part_the_fields() -> None:
    name = "CN=a,OU=b=2C"
    users = {name: {SHA_256: credential("p")}}
    client = ScramClient(name, "p")
    broker = ScramExchange(SHA_256, users, "", b"nonce")
    challenge = broker.evaluate(client.first())
    assert isinstance(challenge, Challenge)
    response = broker.evaluate(client.last(challenge.token))
    assert isinstance(response, AuthSuccess)
    assert response.user == name


@pytest.mark.parametrize(
    "token",
    [
        b"", b"\xff", b"n,,", b"n,,n=user", b"n,,n=,r=x", b"n,,n=a=b,r=x", b"p=tls-unique,,n=a,r=x",
        b"n,,m=ext,n=user,r=x", b"n,,n=user,r=", b"n,,n=user,r=x,tokenauth=true", b"\0user\0pencil",
        b"n,,n=user,r=x" + b",a=b" * 15_000 + b",!",
    ],
)  # fmt: skip
def test_other_first_messages_are_refused(token: bytes) -> None:
    assert isinstance(exchange().evaluate(token), AuthFailure)


@pytest.mark.parametrize("proof", ["", "AAAA", "####", "A" * 60_000])
def test_other_last_messages_are_refused(proof: str) -> None:
    broker = exchange()
    challenge = broker.evaluate(ScramClient("user", "pencil").first())
    assert isinstance(challenge, Challenge)
    nonce = challenge.token.decode().split(",")[0]
    assert isinstance(broker.evaluate(f"c=biws,{nonce},p={proof}".encode()), AuthFailure)


def test_a_proof_with_additional_bytes_is_refused() -> None:
    client = ScramClient("user", "pencil")
    broker = exchange()
    unproven, proof = client.last(broker.evaluate(client.first()).token).split(b",p=")
    longer_proof = base64.b64encode(base64.b64decode(proof) + b"more")
    assert isinstance(broker.evaluate(unproven + b",p=" + longer_proof), AuthFailure)


def test_a_user_with_a_long_name_does_not_become_the_user_with_its_beginning() -> None:
    name = "x" * (NAME_CHARACTERS + 1)
    users = {name: USERS["user"]}
    client = ScramClient(name, "pencil")
    broker = ScramExchange(SHA_256, users, "", b"nonce")
    assert broker.evaluate(client.last(broker.evaluate(client.first()).token)).user == name
    check = PlainExchange(users, "").evaluate(f"\0{name}\0pencil".encode())
    assert check.run() == AuthSuccess(name)


def test_plain_refuses_an_empty_name_or_password_even_if_it_is_stored() -> None:
    users = {"": USERS["user"], "user": {SHA_256: credential("")}}
    for token in (b"\0\0pencil", b"\0user\0"):
        assert isinstance(PlainExchange(users, "").evaluate(token), AuthFailure)


def test_plain_refuses_an_unknown_user_even_if_the_password_fits() -> None:
    check = PasswordCheck("nobody", "pencil", SHA_256, USERS["user"][SHA_256], is_known=False)
    assert isinstance(check.run(), AuthFailure)


def test_the_keys_of_a_user_are_not_printed() -> None:
    shown = repr(USERS)
    assert "iterations=4096" in shown
    assert "key" not in shown
    assert "salt" not in shown


def test_a_client_that_has_not_authenticated_leaves_few_bytes_in_the_broker() -> None:
    long = "x" * 50_000
    scram = exchange()
    assert isinstance(scram.evaluate(f"n,,n={long},r={long}".encode()), Challenge)
    check = PlainExchange(USERS, "").evaluate(f"\0{long}\0{long}".encode())
    for waiting in (scram, check):
        assert sum(map(sys.getsizeof, vars(waiting).values())) < 2000


@pytest.mark.parametrize("length", [64, 65])
def test_plain_accepts_passwords_around_the_size_of_a_block(length: int) -> None:
    password = "x" * length
    users = {"user": {SHA_256: credential(password)}}
    check = PlainExchange(users, "").evaluate(f"\0user\0{password}".encode())
    assert isinstance(check, PasswordCheck)
    assert check.run() == AuthSuccess("user")


def test_the_first_message_needs_the_form_that_kafka_accepts() -> None:
    cases = first_messages.SCRAM
    responses = {text: exchange().evaluate(text.encode()) for text in cases}
    assert {text: isinstance(response, Challenge) for text, response in responses.items()} == cases
    why = "Kafka's SCRAM accepts only user names in ASCII"
    assert responses["n,,n=jörg,r=x"] == AuthFailure(why, "jörg")
