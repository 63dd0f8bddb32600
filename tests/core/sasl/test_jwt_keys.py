"""A signature counts when a key of the broker fits it, and the algorithm fits the key."""

from __future__ import annotations

import itertools

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from kcluster.core.sasl.jwt_keys import (
    RSA,
    InvalidToken,
    JsonWebKey,
    check_signature,
    from_base64,
    read_keys,
)
from tests.support.core.sasl import token_maker as maker

CONTENT = "header.claims"
KEY_FILE = maker.key_file(
    maker.rsa_key(kid="rsa"),
    maker.rsa_key(kid="encrypts", use="enc"),
    {"kty": "OKP", "crv": "Ed25519", "kid": "unknown"},
    {"kty": "EC", "crv": "secp256k1", "kid": "unknown, too"},
    {**maker.curve_key("ES256", kid="of another type"), "kty": "OKP"},
    *(maker.curve_key(name, kid=name, alg=name) for name in maker.CURVES),
    {**maker.curve_key("ES256", kid="off its curve"), "x": "AAAA"},
)
KEYS = read_keys(KEY_FILE)
SIGNATURE = maker.sign_on_curve(CONTENT, "ES256")


def check(signature: bytes, algorithm: str = "ES256", id: str | None = None) -> None:
    check_signature(CONTENT.encode(), signature, algorithm, id, KEYS)


def test_a_file_can_have_keys_of_all_kinds() -> None:
    """Those that sign nothing, or that nobody here understands, are left out (RFC 7517)."""
    assert [key.id for key in read_keys(KEY_FILE)] == ["rsa", *maker.CURVES, "off its curve"]


@pytest.mark.parametrize("algorithm", maker.CURVES)
def test_keys_of_elliptic_curves_check_signatures(algorithm: str) -> None:
    signature = maker.sign_on_curve(CONTENT, algorithm)
    check(signature, algorithm)
    check(signature, algorithm, id=algorithm)


@pytest.mark.parametrize(
    ("signature", "algorithm", "id", "why"),
    [
        (SIGNATURE, "ES256", "ES384", r"ES256 needs another key \(P-256\), and not one for ES384"),
        (SIGNATURE, "ES256", "rsa", r"ES256 needs another key \(P-256\), and not one for RSA"),
        (SIGNATURE, "RS256", "ES256", r"RS256 needs another key \(RSA\), and not one for ES256"),
        (SIGNATURE, "ES384", None, "its signature has 64 bytes and not 96"),
        (SIGNATURE, "RS256", None, "its signature has 64 bytes and not 256"),
        (SIGNATURE[:-1], "ES256", None, "its signature has 63 bytes and not 64"),
        (SIGNATURE + b"0", "ES256", None, "its signature has 65 bytes and not 64"),
        (b"", "ES256", None, "its signature has 0 bytes and not 64"),
        (SIGNATURE[::-1], "ES256", None, "no key of the broker fits its signature"),
        (bytes(64), "ES256", None, "no key of the broker fits"),  # CVE-2022-21449
        (SIGNATURE, "ES256", "off its curve", "no key of the broker fits"),
        (SIGNATURE, "ES256", "lost", r"no key with the id 'lost' \(kid\)"),
        (SIGNATURE, "none", None, "algorithm 'none' is not one of RS256"),
        (SIGNATURE, "es256", None, "algorithm 'es256' is not one of RS256"),
    ],
    ids=itertools.count(),  # the signatures differ from run to run, and names of tests must not
)
def test_a_refusal_says_what_does_not_fit(
    signature: bytes, algorithm: str, id: str | None, why: str
) -> None:
    with pytest.raises(InvalidToken, match=why):
        check(signature, algorithm, id)


def test_a_key_checks_only_the_algorithm_that_it_names() -> None:
    content, _, signature = maker.signed({}).rpartition(".")
    keys = read_keys(maker.key_set(alg="RS512"))
    with pytest.raises(InvalidToken, match="RS256 needs another key"):
        check_signature(content.encode(), from_base64(signature), "RS256", None, keys)


def test_a_signature_of_rsa_does_not_fit_other_content() -> None:
    signature = from_base64(maker.signed({}).rpartition(".")[2])
    with pytest.raises(InvalidToken, match="no key of the broker fits"):
        check(signature, "RS256")


@pytest.mark.parametrize("algorithm", ["RS256", "RS384", "RS512"])
def test_keys_of_rsa_check_signatures_unless_they_are_short(algorithm: str) -> None:
    hash = getattr(hashes, f"SHA{algorithm[2:]}")()

    def check_with(private: rsa.RSAPrivateKey) -> None:
        numbers = private.public_key().public_numbers()
        signature = private.sign(CONTENT.encode(), padding.PKCS1v15(), hash)
        keys = [JsonWebKey(RSA, (numbers.n, numbers.e))]
        check_signature(CONTENT.encode(), signature, algorithm, None, keys)

    check_with(rsa.generate_private_key(65537, 2048))
    with pytest.raises(InvalidToken, match="no key of the broker fits"):
        check_with(rsa.generate_private_key(65537, 1024))


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"{}",
        b'{"keys": 1}',
        b'{"keys": [1]}',
        b'{"keys": [{"kty": "RSA"}]}',
        b'{"keys": [{"kty": "RSA", "n": 1, "e": "AQAB"}]}',
    ],
)
def test_other_files_have_no_keys(data: bytes) -> None:
    with pytest.raises(ValueError, match="not a JSON web key"):
        read_keys(data)
