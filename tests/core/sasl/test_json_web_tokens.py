"""OAUTHBEARER: a token is accepted when a key of the broker has signed it, and it is for it."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from kcluster.core.sasl.json_web_tokens import TokenRules, validate_token
from kcluster.core.sasl.jwt_keys import InvalidToken, read_keys
from kcluster.core.sasl.mechanism_results import AuthFailure, AuthSuccess, Challenge
from kcluster.core.sasl.oauth import INVALID, OauthExchange
from tests.support.core.sasl import first_messages, token_cases
from tests.support.core.sasl import token_maker as maker

NOW_S = 1_800_000_000
NOW_MS = NOW_S * 1000
CLAIMS = {"sub": "alice", "exp": NOW_S + 60, "iat": NOW_S, "iss": "me", "aud": ["a", "kafka"]}
RULES = TokenRules(keys=read_keys(maker.key_set(kid="k1")), issuer="me", audience=["kafka", "b"])
UNSIGNED = f"{maker.unsigned(CLAIMS, alg='none')}."


def read(token: str, **rules: Any) -> tuple[str, int]:
    return validate_token(token, msgspec.structs.replace(RULES, **rules), NOW_MS)


def test_a_signed_token_names_the_user_and_its_end() -> None:
    for header in ({}, {"kid": "k1"}):
        assert read(maker.signed(CLAIMS, **header)) == ("alice", NOW_MS + 60_000)
    assert read(maker.signed({**CLAIMS, "name": " bob "}), user_claim="name")[0] == "bob"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"exp": NOW_S - 30}, "expired"), ({"exp": None}, "no end"), ({"exp": "x"}, "not a time"),
        ({"exp": True}, "not a time"), ({"nbf": NOW_S + 31}, "not valid yet"),
        ({"iat": None}, "when it was issued"), ({"iat": NOW_S + 61}, "ended before it was issued"),
        ({"iss": "you"}, "another issuer"), ({"iss": None}, "another issuer"),
        ({"aud": "a"}, "another audience"), ({"aud": None}, "another audience"),
        ({"sub": ""}, "names no user"), ({"sub": 1}, "names no user"),
    ],
)  # fmt: skip
def test_claims_are_checked(changes: dict[str, Any], why: str) -> None:
    with pytest.raises(InvalidToken, match=why):
        read(maker.signed({**CLAIMS, **changes}))


def test_each_token_names_the_user_that_it_names_in_kafka() -> None:
    cases = token_cases.cases(NOW_S)
    our_users = {name: token_cases.our_user(*case[:2], NOW_S) for name, case in cases.items()}
    assert our_users == {name: user for name, (_, _, user) in cases.items()}


def test_only_a_key_of_the_broker_counts() -> None:
    token = maker.signed(CLAIMS, kid="k1")
    content, _, signature = token.rpartition(".")
    forged = maker.unsigned({**CLAIMS, "sub": "admin"}, alg="RS256")
    hashed = b"\0\1\xff\0" + maker.SHA_256
    short = maker.text(maker.sign(hashed + bytes(256 - len(hashed))))
    refused = [
        f"{forged}.{signature}",
        f"{content}.",
        f"{content}.AAAA",
        f"{content}.{short}",
        maker.signed(CLAIMS, kid="k2"),
        maker.signed(CLAIMS, alg="RS512"),
        maker.signed(CLAIMS, alg="HS256"),
        maker.signed(CLAIMS, alg=["RS256"]),
        maker.signed(CLAIMS, crit=["b64"]),
    ]
    for name in refused:
        with pytest.raises(InvalidToken):
            read(name)
    with pytest.raises(InvalidToken, match="has no keys"):
        read(token, keys=[])  # CVE-2026-110985: without keys, any token was accepted


def test_unsigned_tokens_need_a_switch() -> None:
    with pytest.raises(InvalidToken, match="not signed"):
        read(UNSIGNED)
    assert read(UNSIGNED, accepts_unsigned=True)[0] == "alice"
    with pytest.raises(InvalidToken, match="says that it has none"):
        read(f"{UNSIGNED}AAAA", accepts_unsigned=True)


@pytest.mark.parametrize(
    "token", ["", "..", "a.b.c", "a.b", f"{'W' * 30_000}..", "e30.W10.", "!.!."]
)
def test_other_text_is_no_token(token: str) -> None:
    with pytest.raises(InvalidToken):
        read(token, accepts_unsigned=True)


def test_a_token_has_exactly_three_parts() -> None:
    for token in (UNSIGNED.removesuffix("."), f"{UNSIGNED}.more"):
        with pytest.raises(InvalidToken, match="not a JSON web token"):
            read(token, accepts_unsigned=True)


def test_a_token_is_valid_within_the_clock_skew_and_no_longer() -> None:
    def token(**times: int) -> str:
        return maker.signed({**CLAIMS, "iat": 0, **times}, alg="ES256")

    keys = token_cases.RULES["any"].keys
    assert read(token(nbf=NOW_S + 30), keys=keys)[0] == "alice"
    assert read(token(exp=NOW_S - 29), keys=keys)[0] == "alice"
    with pytest.raises(InvalidToken, match="expired"):
        read(token(exp=NOW_S - 30), keys=keys)


def test_a_time_that_is_too_large_is_refused_and_does_not_end_the_broker() -> None:
    token = maker.unsigned({**CLAIMS, "exp": 1e308}, alg="none")
    with pytest.raises(InvalidToken, match="exp is not a time"):
        read(f"{token}.", accepts_unsigned=True)


def first(token: str, header: str = "n,,") -> bytes:
    return f"{header}\x01auth=Bearer {token}\x01extra=value\x01\x01".encode()


def exchange() -> OauthExchange:
    return OauthExchange(RULES, NOW_MS)


def test_a_client_authenticates_with_a_token() -> None:
    token = maker.signed(CLAIMS)
    accepted = AuthSuccess("alice", ends_ms=NOW_MS + 60_000)
    assert exchange().evaluate(first(token)) == accepted
    assert exchange().evaluate(first(token, "n,a=alice,")) == accepted
    assert isinstance(exchange().evaluate(first(token, "n,a=bob,")), AuthFailure)


def test_a_client_learns_of_a_bad_token_before_the_error() -> None:
    broker = exchange()
    assert broker.evaluate(first(UNSIGNED)) == Challenge(INVALID)
    response = broker.evaluate(b"\x01")
    assert isinstance(response, AuthFailure)
    assert response.why.startswith("it is not signed")


@pytest.mark.parametrize("message", [b"", b"\x01", b"n,,", b"n,,\x01auth=Basic x\x01\x01", b"\xff"])
def test_other_messages_are_refused(message: bytes) -> None:
    assert isinstance(exchange().evaluate(message), AuthFailure)


def test_the_first_message_needs_the_form_that_kafka_accepts() -> None:
    cases = first_messages.OAUTHBEARER
    assert {
        text: exchange().evaluate(text.encode()) == Challenge(INVALID) for text in cases
    } == cases
