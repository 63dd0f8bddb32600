"""Reads JSON web tokens, and checks who has signed them.

    <header>.<claims>.<signature>     each in base64

Kafka has one validator for signed tokens and another for unsigned ones, and their rules differ.

Sources: RFC 7515 (JWS), RFC 7519 (JWT); KIP-768, `BrokerJwtValidator` and `JwtConsumer` of jose4j
for signed tokens; `OAuthBearerUnsecuredValidatorCallbackHandler` for unsigned ones.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from kcluster.config.values import BLANKS, LONG_MAX
from kcluster.core.sasl.jwt_keys import InvalidToken, JsonWebKey, check_signature, from_base64

LATEST_END_MS: Final = 1 << 42
"""A time in the year 2109. Later expiry times are lowered to this time, because Java's clients
count the length of a session in nanoseconds, with 64 bits."""


class TokenRules(msgspec.Struct, frozen=True, kw_only=True):
    """Which tokens are accepted. Only `accepts_unsigned` and `user_claim` concern unsigned ones."""

    keys: Sequence[JsonWebKey] = ()
    accepts_unsigned: bool = False
    issuer: str = ""
    """The issuer that a token must have; empty for any."""
    audience: Sequence[str] = ()
    """A token must name one of these audiences. Without any, `ignores_audience` decides."""
    ignores_audience: bool = False
    """Whether a token may name any audience if `audience` is empty. Otherwise it must name none."""
    user_claim: str = "sub"
    scope_claim: str = "scope"
    skew_ms: int = 30_000
    """By how much the clocks may differ."""


def validate_token(token: str, rules: TokenRules, now_ms: int) -> tuple[str, int]:
    """Validate a JSON web token. Return its user, and the real time in ms at which it expires.
    Raises InvalidToken."""
    parts = token.split(".")
    if len(parts) != 3:
        raise InvalidToken("it is not a JSON web token")
    header = _decode_json_part(parts[0])
    claims = _decode_json_part(parts[1])
    algorithm = header.get("alg")
    if algorithm == "none":
        if not rules.accepts_unsigned:
            raise InvalidToken("it is not signed, see sasl.oauthbearer.unsigned.tokens.enable")
        if parts[2]:
            raise InvalidToken("it has a signature, and says that it has none")
        user, ends_ms = _validate_unsigned(claims, rules.user_claim, now_ms)
    else:
        if header.get("crit"):
            raise InvalidToken("its header has extensions")
        if str(header.get("cty")).lower() in ("jwt", "application/jwt"):
            raise InvalidToken("its header says that it contains another token (cty)")
        content = token.rpartition(".")[0].encode()
        signature = from_base64(parts[2])
        check_signature(content, signature, str(algorithm), header.get("kid"), rules.keys)
        for part in parts[:2]:
            _decode_json_part(part, has_unique_names=True)
        user, ends_ms = _validate_signed(claims, rules, now_ms)
    return user, min(ends_ms, LATEST_END_MS)


def user_of_token(token: str, user_claim: str) -> str:
    """The user in a token that a broker has accepted."""
    return str(_decode_json_part(token.split(".")[1])[user_claim]).strip(BLANKS)


def _validate_unsigned(claims: dict[str, Any], user_claim: str, now_ms: int) -> tuple[str, int]:
    """Validate the claims of an unsigned token, and return its user and its expiry time in ms.
    Kafka allows no clock skew here, and ignores `nbf`, `iss` and `aud`."""
    ends_ms = _claim_time_ms(claims, "exp")
    issued_ms = _claim_time_ms(claims, "iat")
    if ends_ms is None:
        raise InvalidToken("it has no end (exp)")
    if ends_ms <= now_ms:
        raise InvalidToken("it has expired")
    if issued_ms is None and "iat" in claims:
        raise InvalidToken("iat is not a time")
    if issued_ms is not None and issued_ms > now_ms:
        raise InvalidToken("it was issued in the future (iat)")
    if type(claims.get("scope")) in (int, float):
        raise InvalidToken("its scope is a number (scope)")
    user = claims.get(user_claim)
    if not isinstance(user, str) or not user.strip(BLANKS):
        raise InvalidToken(f"it names no user ({user_claim})")
    return user, ends_ms


def _validate_signed(claims: dict[str, Any], rules: TokenRules, now_ms: int) -> tuple[str, int]:
    ends_ms = _check_times(claims, rules.skew_ms, now_ms)
    if rules.issuer and claims.get("iss") != rules.issuer:
        raise InvalidToken("it has another issuer (iss)")
    if rules.audience or not rules.ignores_audience:
        _check_audience(claims.get("aud"), rules.audience)
    _check_scopes(claims.get(rules.scope_claim), rules.scope_claim)
    user = claims.get(rules.user_claim)
    if not isinstance(user, str) or not user.strip(BLANKS):
        raise InvalidToken(f"it names no user ({rules.user_claim})")
    for name in ("iss", "sub", "jti"):
        if not isinstance(claims.get(name), str | None):
            raise InvalidToken(f"{name} is not text")
    return user.strip(BLANKS), ends_ms


def _check_times(claims: dict[str, Any], skew_ms: int, now_ms: int) -> int:
    """Check the `exp`, `iat` and `nbf` claims of a signed token, and return its expiry time in ms.
    Fractions of seconds are dropped, as in jose4j."""
    ends_ms, issued_ms, begins_ms = (
        None if (ms := _claim_time_ms(claims, name)) is None else ms - ms % 1000
        for name in ("exp", "iat", "nbf")
    )
    if ends_ms is None:
        raise InvalidToken("it has no end (exp)")
    if issued_ms is None or issued_ms < 0:
        raise InvalidToken("it does not say when it was issued (iat)")
    if ends_ms + skew_ms <= now_ms:
        raise InvalidToken("it has expired")
    if issued_ms > ends_ms:
        raise InvalidToken("it ended before it was issued (iat)")
    if begins_ms is not None and begins_ms - skew_ms > now_ms:
        raise InvalidToken("it is not valid yet (nbf)")
    if begins_ms is not None and begins_ms > ends_ms:
        raise InvalidToken("it ends before it becomes valid (nbf)")
    return ends_ms


def _check_audience(claim: object, expected: Sequence[str]) -> None:
    if not expected:
        if claim is not None:
            raise InvalidToken(
                "it names an audience (aud), and sasl.oauthbearer.expected.audience is not set"
            )
        return
    audiences = claim if isinstance(claim, list) else [claim]
    if not all(isinstance(audience, str | None) for audience in audiences):
        raise InvalidToken("aud is not text")
    if not any(audience in audiences for audience in expected):
        raise InvalidToken("it is for another audience (aud)")


def _check_scopes(claim: object, name: str) -> None:
    """Raise InvalidToken if a scope is empty, is not a string, or occurs twice. Kafka takes a
    string as one scope, and ignores a claim that is neither a string nor a list."""
    if not isinstance(claim, str | list):
        return
    scopes = [claim] if isinstance(claim, str) else claim
    if not all(isinstance(scope, str) and scope.strip(BLANKS) for scope in scopes):
        raise InvalidToken(f"it has a scope that is empty or not text ({name})")
    if len({scope.strip(BLANKS) for scope in scopes}) < len(scopes):
        raise InvalidToken(f"it has the same scope twice ({name})")


def _check_unique_json_keys(members: list[tuple[str, object]]) -> None:
    if len(dict(members)) < len(members):
        raise InvalidToken("its JSON has the same name twice in one object")


def _claim_time_ms(claims: dict[str, Any], name: str) -> int | None:
    seconds = claims.get(name)
    if seconds is None:
        return None
    if type(seconds) not in (int, float) or abs(seconds) * 1000 > LONG_MAX:
        raise InvalidToken(f"{name} is not a time")
    return int(seconds * 1000)


def _decode_json_part(part: str, *, has_unique_names: bool = False) -> dict[str, Any]:
    data = from_base64(part)
    try:
        if has_unique_names:  # msgspec does not notice a repeated name
            json.loads(data, object_pairs_hook=_check_unique_json_keys)
        return msgspec.json.decode(data, type=dict[str, Any])
    except msgspec.MsgspecError, ValueError, RecursionError:
        raise InvalidToken("it is not a JSON web token") from None
