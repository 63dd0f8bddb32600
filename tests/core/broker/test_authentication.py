"""What a broker serves before its clients have signed in, and how they do that."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.basics.limits import LIMITS
from kcluster.core.metadata import records as r
from kcluster.core.metadata.credentials import ScramMechanism
from kcluster.core.sasl.jwt_keys import read_keys
from kcluster.core.sasl.scram import derive_credential, salted_password
from kcluster.core.traces import SignInFailed
from kcluster.core.turn import Request
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.metadata import MetadataRequest
from kcluster.wire.messages.sasl_authenticate import SaslAuthenticateRequest
from kcluster.wire.messages.sasl_handshake import SaslHandshakeRequest
from kcluster.wire.security import ANONYMOUS, Security
from tests.support.core.broker.harness import BrokerHarness, Member, produce
from tests.support.core.sasl import token_maker
from tests.support.core.sasl.scram_client import ScramClient

USERS = [
    r.ScramCredentialChanged(
        user,
        mechanism,
        derive_credential(
            salted_password(user, b"salt", 4096, mechanism), b"salt", 4096, mechanism
        ),
    )
    for user in ("alice", "bob")
    for mechanism in ScramMechanism
]
KEYS = read_keys(token_maker.key_set())
SHA_256 = "SCRAM-SHA-256"
SHA_512 = "SCRAM-SHA-512"
VERSIONS = ApiVersionsRequest(client_software_name="test", client_software_version="1")


class GuardedHarness(BrokerHarness):
    def __init__(self, **settings: str) -> None:
        super().__init__(**settings)
        self.slow_work: list[Any] = []
        """Passwords that are not checked yet."""

    def work(self) -> None:
        for event in self.slow_work:
            event.run()
            self[1].run(event)
        self.slow_work.clear()


def harness_of(*mechanisms: str, secret: str = "secret", **settings: str) -> GuardedHarness:
    """A broker with sign-in, and the users alice and bob. Their passwords are their names."""
    harness = GuardedHarness(**settings)
    for member in harness.members.values():
        member.core.state.security = Security(mechanisms=mechanisms or (SHA_256, SHA_512))
        member.core.require_authentication(
            Random(1), harness.slow_work.append, lambda: KEYS, secret
        )
    harness.create([1])
    harness.commit_metadata(*USERS)
    return harness


def user_of(member: Member, connection: int = 1) -> str:
    return member.core.context.connections.by_number[connection].user


def begin(member: Member, mechanism: str = SHA_256, version: int = 1, connection: int = 1) -> Any:
    member.send_request(SaslHandshakeRequest(mechanism=mechanism), version, connection)
    return member.answer()


def send(member: Member, token: bytes, connection: int = 1) -> None:
    member.send_request(SaslAuthenticateRequest(auth_bytes=token), 2, connection)


def authenticate(
    member: Member, user: str = "alice", password: str = "", mechanism: str = SHA_256
) -> Any:
    """Returns the last answer; None when there is none yet."""
    assert begin(member, mechanism).error_code == 0
    client = ScramClient(user, password or user, mechanism)
    send(member, client.first())
    send(member, client.last(member.answer().auth_bytes))
    responses = member.answers()
    if responses and not responses[-1].error_code:
        assert client.trusts(responses[-1].auth_bytes)
    return responses[-1] if responses else None


@pytest.mark.parametrize("mechanism", [SHA_256, SHA_512])
def test_a_client_that_has_authenticated_is_served(mechanism: str) -> None:
    member = harness_of()[1]
    member.send_request(VERSIONS, 3)
    assert member.answer().error_code == 0
    assert authenticate(member, mechanism=mechanism).session_lifetime_ms == 0
    assert user_of(member) == "alice"
    member.send_request(produce(b"value"), 9)
    member.answer()
    assert member.records() == [b"value"]


@pytest.mark.parametrize("request_", [produce(b"value"), MetadataRequest()])
def test_any_other_request_before_the_authentication_closes_the_connection(request_: Any) -> None:
    member = harness_of()[1]
    member.send_request(request_, 9)
    assert member.closed == [1]
    member.send_request(request_, 9)
    assert (member.answers(), member.records()) == ([], [])


def test_a_request_in_place_of_a_token_gets_an_error() -> None:
    """Some clients do not notice that their token was refused."""
    harness = harness_of("OAUTHBEARER")
    member = harness[1]
    begin(member, "OAUTHBEARER")
    send(member, b"n,,\x01auth=Bearer a.b.c\x01\x01")
    assert b"invalid_token" in member.answer().auth_bytes
    member.send_request(produce(b"value"), 9)
    assert (member.answers(), member.closed) == ([], [])
    harness.wait(101)
    [topic] = member.answer().responses
    assert topic.partition_responses[0].error_code == ErrorCode.ILLEGAL_SASL_STATE
    [failure] = member.traced(SignInFailed)
    assert failure.cause == "it has a part that is not base64"
    assert (member.closed, member.records()) == ([1], [])


@pytest.mark.parametrize("frame", [b"\0\0", b"\0\x12\0\x63" + bytes(16)])
def test_a_malformed_request_in_place_of_a_token_closes_the_connection(frame: bytes) -> None:
    """The second frame is an ApiVersions request of version 99."""
    member = harness_of()[1]
    begin(member)
    member.run(Request(1, memoryview(bytearray(frame))))
    assert (member.replies, member.closed) == ([], [1])


def test_a_connection_that_is_being_closed_cannot_authenticate() -> None:
    member = harness_of()[1]
    member.send_request(MetadataRequest(), 9)
    member.send_request(SaslHandshakeRequest(mechanism=SHA_256), 1)
    assert (member.replies, member.closed) == ([], [1])


def test_only_the_last_response_lifts_the_limits_for_unauthenticated_connections() -> None:
    member = harness_of()[1]
    begin(member)
    client = ScramClient("alice", "alice")
    send(member, client.first())
    assert not member.replies[0].is_authenticated
    send(member, client.last(member.answer().auth_bytes))
    assert member.replies[0].is_authenticated


def test_a_client_may_ask_for_versions_a_few_times() -> None:
    member = harness_of()[1]
    for _ in range(3):
        member.send_request(VERSIONS, 3)
    assert not member.closed
    member.send_request(VERSIONS, 3)
    assert member.closed == [1]


def test_a_failure_is_reported_late_and_does_not_tell_whether_the_user_exists() -> None:
    texts = set()
    for user in ("alice", "nobody"):
        harness = harness_of()
        member = harness[1]
        assert authenticate(member, user, "wrong") is None
        member.send_request(produce(b"value"), 9, correlation=8)
        harness.wait(99)
        assert (member.replies, member.closed) == ([], [])
        harness.wait(1)
        response = member.answer()
        assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        texts.add(response.error_message)
        assert member.closed == [1]
        assert member.records() == []
    assert len(texts) == 1


def test_an_unknown_mechanism_is_refused_with_the_known_ones() -> None:
    harness = harness_of(SHA_512)
    harness[1].send_request(SaslHandshakeRequest(mechanism=SHA_256), 1)
    harness.wait(100)
    response = harness[1].answer()
    assert response.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
    assert response.mechanisms == [SHA_512]
    assert harness[1].closed == [1]


def test_no_later_version_of_the_handshake_is_offered() -> None:
    """KAFKA-9577: Java clients before 2.5 send the latest version that the broker offers, even if
    they do not know it."""
    assert APIS[SaslHandshakeRequest.KEY].versions.high == 1


def bare(member: Member, token: bytes) -> bytes:
    """Send a token without a header. Returns the token of the broker."""
    member.run(Request(1, memoryview(bytearray(token))))
    [reply] = member.replies
    member.replies.clear()
    frame = b"".join(bytes(part) for part in reply.parts)  # type: ignore[arg-type]
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    return frame[4:]


def test_after_version_0_of_the_handshake_tokens_have_no_headers() -> None:
    harness = harness_of()
    member = harness[1]
    begin(member, version=0)
    client = ScramClient("alice", "alice")
    last = client.last(bare(member, client.first()))
    assert client.trusts(bare(member, last))
    member.send_request(produce(b"value"), 9)
    assert member.answer()
    assert member.records() == [b"value"]

    member.disconnect()
    begin(member, version=0)
    member.run(Request(1, memoryview(bytearray(b"n,,"))))
    harness.wait(100)
    assert (member.replies, member.closed) == ([], [1])


# --- PLAIN ----------------------------------------------------------------------------------


def test_a_password_in_plain_text_is_checked_outside_of_the_turn() -> None:
    harness = harness_of("PLAIN")
    member = harness[1]
    begin(member, "PLAIN")
    member.send_request(SaslAuthenticateRequest(auth_bytes=b"\0alice\0alice"), 2, correlation=8)
    member.send_request(produce(b"value"), 9, correlation=9)
    assert (member.replies, member.records()) == ([], [])
    harness.work()
    signed_in, _ = member.answers()
    assert signed_in.error_code == 0
    assert (user_of(member), member.records()) == ("alice", [b"value"])


@pytest.mark.parametrize(
    "token",
    [
        b"\0alice\0bob", b"\0nobody\0alice", b"bob\0alice\0alice", b"\0alice\0", b"\0\0alice",
        b"alice", b"\xff", b"\0alice\0alice\0",
    ],
)  # fmt: skip
def test_other_passwords_and_tokens_in_plain_text_are_refused(token: bytes) -> None:
    harness = harness_of("PLAIN")
    begin(harness[1], "PLAIN")
    send(harness[1], token)
    harness.work()
    assert harness[1].replies == []
    harness.wait(100)
    assert harness[1].answer().error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert harness[1].closed == [1]


def test_the_client_reads_what_kafka_says_of_a_wrong_password() -> None:
    """Programs look for this text."""
    harness = harness_of("PLAIN")
    begin(harness[1], "PLAIN")
    send(harness[1], b"\0alice\0bob")
    harness.work()
    harness.wait(100)
    text = "Authentication failed: Invalid username or password"
    assert harness[1].answer().error_message == text


def test_only_small_requests_wait_for_the_check() -> None:
    harness = harness_of("PLAIN")
    member = harness[1]
    begin(member, "PLAIN")
    send(member, b"\0alice\0alice")
    member.send_request(produce(bytes(LIMITS.early_request_bytes)), 9)
    assert member.closed == [1]
    member.send_request(produce(b"behind the refused one"), 9)
    harness.work()
    assert (member.replies, member.records()) == ([], [])


def test_a_client_may_leave_during_the_check() -> None:
    harness = harness_of("PLAIN")
    begin(harness[1], "PLAIN")
    send(harness[1], b"\0alice\0alice")
    harness[1].send_request(produce(b"value"), 9, correlation=8)
    harness[1].disconnect()
    harness.work()
    assert (harness[1].replies, harness[1].closed, harness[1].records()) == ([], [], [])


def test_a_request_that_has_waited_for_a_check_is_not_served_again_after_the_next() -> None:
    harness = harness_of("PLAIN", connections_max_reauth_ms="5000")
    member = harness[1]
    for value in (b"first", b"second"):
        begin(member, "PLAIN")
        send(member, b"\0alice\0alice")
        member.send_request(produce(value), 9, correlation=8)
        harness.work()
        member.answers()
    assert member.records() == [b"first", b"second"]


# --- sessions that end ----------------------------------------------------------------------


def test_a_client_authenticates_again_before_its_session_ends() -> None:
    harness = harness_of(connections_max_reauth_ms="5000")
    member = harness[1]
    assert authenticate(member).session_lifetime_ms == 5000
    for _ in range(3):
        harness.wait(4500)
        assert authenticate(member).session_lifetime_ms == 5000
        member.send_request(produce(b"value"), 9)
        member.answer()
    assert len(member.records()) == 3
    harness.wait(5001)
    member.send_request(produce(b"late"), 9)
    assert member.closed == [1]
    assert len(member.records()) == 3


def test_an_idle_client_authenticates_again_after_its_session_has_ended() -> None:
    harness = harness_of(connections_max_reauth_ms="5000")
    authenticate(harness[1])
    harness.wait(5001)
    assert authenticate(harness[1]).error_code == 0


def test_repeated_requests_end_with_the_session_too() -> None:
    harness = harness_of(connections_max_reauth_ms="5000")
    member = harness[1]
    authenticate(member)
    for _ in range(3):
        member.send_request(produce(b"value"), 9)
    assert member.core.context.connections.by_number[1].produce_templates, "the short way is open"
    harness.wait(5001)
    member.send_request(produce(b"value"), 9)
    assert (member.closed, len(member.records())) == ([1], 3)


def test_the_sessions_of_clients_that_cannot_renew_them_end_too() -> None:
    """KAFKA-9241."""
    harness = harness_of(connections_max_reauth_ms="5000")
    member = harness[1]
    begin(member, version=0)
    client = ScramClient("alice", "alice")
    bare(member, client.last(bare(member, client.first())))
    harness.wait(5001)
    member.send_request(produce(b"value"), 9)
    assert (member.closed, member.records()) == ([1], [])


def test_a_session_keeps_its_user_and_its_mechanism() -> None:
    harness = harness_of(connections_max_reauth_ms="5000")
    member = harness[1]
    authenticate(member)
    assert authenticate(member, "bob") is None
    harness.wait(100)
    assert member.answer().error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert (member.closed, user_of(member)) == ([1], "alice")

    member.disconnect()
    authenticate(member)
    member.send_request(SaslHandshakeRequest(mechanism=SHA_512), 1)
    harness.wait(100)
    assert member.answer().mechanisms == [SHA_256]


def test_a_client_cannot_authenticate_again_all_the_time_or_without_a_reason() -> None:
    harness = harness_of(connections_max_reauth_ms="5000")
    authenticate(harness[1])
    authenticate(harness[1])
    assert begin(harness[1]).error_code == ErrorCode.ILLEGAL_SASL_STATE
    harness.wait(999)
    assert begin(harness[1]).error_code == ErrorCode.ILLEGAL_SASL_STATE
    harness.wait(1)
    assert begin(harness[1]).error_code == 0

    member = harness_of()[1]
    authenticate(member)
    assert begin(member).error_code == ErrorCode.ILLEGAL_SASL_STATE


@pytest.mark.parametrize("lifetime_ms", ["0", "5000"])
def test_a_token_without_a_handshake_is_refused(lifetime_ms: str) -> None:
    member = harness_of(connections_max_reauth_ms=lifetime_ms)[1]
    authenticate(member)
    send(member, b"")
    assert member.answer().error_code == ErrorCode.ILLEGAL_SASL_STATE
    member.send_request(produce(b"value"), 9)
    assert member.records() == [b"value"]


def test_without_authentication_everybody_is_anonymous_and_sasl_is_refused() -> None:
    harness = BrokerHarness()
    assert begin(harness[1]).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert user_of(harness[1]) == ANONYMOUS


@pytest.mark.parametrize("reauth_ms", ["0", "60000"])
def test_a_session_ends_with_the_token_of_its_client(reauth_ms: str) -> None:
    """KAFKA-13848."""
    harness = harness_of("OAUTHBEARER", connections_max_reauth_ms=reauth_ms)
    member = harness[1]
    begin(member, "OAUTHBEARER")
    _, real_ms = member.clock()
    token = token_maker.signed({"sub": "alice", "iat": 0, "exp": (real_ms + 5000) / 1000})
    send(member, f"n,,\x01auth=Bearer {token}\x01\x01".encode())
    assert member.answer().session_lifetime_ms == 5000
    assert user_of(member) == "alice"
    harness.wait(5001)
    member.send_request(produce(b"value"), 9)
    assert (member.closed, member.records()) == ([1], [])


FIRST = ScramClient("alice", "alice").first()
STEPS = [
    (VERSIONS, 3),
    (produce(b"value"), 9),
    (MetadataRequest(), 9),
    *((SaslHandshakeRequest(mechanism=mechanism), 1) for mechanism in (SHA_256, "PLAIN", "GSSAPI")),
    (SaslHandshakeRequest(mechanism="PLAIN"), 0),
    *((SaslAuthenticateRequest(auth_bytes=token), 2) for token in (b"\0alice\0alice", FIRST, b"")),
    b"\0alice\0alice",
    b"\0alice\0bob",
    FIRST,
    b"n",
    99,
    5001,
    None,
]
"""Requests with their versions, frames, times to wait in ms, and None: checks that end."""


@given(st.lists(st.sampled_from(STEPS), max_size=12), st.sampled_from(["0", "5000"]))
def test_no_order_of_requests_serves_a_stranger_or_ends_the_broker(
    steps: list[Any], lifetime_ms: str
) -> None:
    harness = harness_of(SHA_256, "PLAIN", connections_max_reauth_ms=lifetime_ms)
    member = harness[1]
    for step in steps:
        match step:
            case None:
                harness.work()
            case int():
                harness.wait(step)
            case bytes():
                member.run(Request(1, memoryview(bytearray(step))))
            case request, version:
                member.send_request(request, version)
        connection = member.core.context.connections.by_number.get(1)
        if connection is None or connection.user == ANONYMOUS:
            assert member.records() == []


def test_a_token_may_be_made_after_the_handshake() -> None:
    harness = harness_of("OAUTHBEARER", sasl_oauthbearer_unsigned_tokens_enable="true")
    begin(harness[1], "OAUTHBEARER")
    harness.wait(5000)
    now_s = harness[1].clock()[1] / 1000
    token = token_maker.unsigned({"sub": "alice", "iat": now_s, "exp": now_s + 9}, alg="none")
    send(harness[1], f"n,,\x01auth=Bearer {token}.\x01\x01".encode())
    assert user_of(harness[1]) == "alice"


@pytest.mark.parametrize(("is_allowed", "user"), [("false", ANONYMOUS), ("true", "alice")])
def test_a_token_for_an_unexpected_audience_needs_a_setting(is_allowed: str, user: str) -> None:
    harness = harness_of("OAUTHBEARER", sasl_oauthbearer_allow_unverified_audience=is_allowed)
    begin(harness[1], "OAUTHBEARER")
    now_s = harness[1].clock()[1] / 1000
    token = token_maker.signed({"sub": "alice", "iat": now_s, "exp": now_s + 9, "aud": "other"})
    send(harness[1], f"n,,\x01auth=Bearer {token}\x01\x01".encode())
    assert user_of(harness[1]) == user


def test_the_limit_of_the_size_also_holds_when_a_client_authenticates_again() -> None:
    harness = harness_of(connections_max_reauth_ms="5000", sasl_server_max_receive_size="300")
    authenticate(harness[1])
    begin(harness[1])
    send(harness[1], b"n,,n=alice,r=" + b"x" * 300)
    [failure] = harness[1].traced(SignInFailed)
    assert failure.cause == "its 313 bytes are more than sasl.server.max.receive.size"


def test_the_salt_of_an_unknown_user_follows_from_the_secret() -> None:
    def salt(secret: str) -> bytes:
        member = harness_of(secret=secret)[1]
        begin(member)
        send(member, ScramClient("nobody", "").first())
        return bytes(member.answer().auth_bytes).split(b",")[1]

    assert salt("one") == salt("one") != salt("another")
