"""Properties files with the settings of a Kafka client, as people write and save them."""

from __future__ import annotations

import codecs
import logging
import shlex
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from kcluster.client import ClientSecurity
from kcluster.client.security import jaas, properties
from kcluster.client.security.properties import parse_properties
from kcluster.errors import UsageError
from tests.support.client.authorities import Authority

SCRAM = r"""# How alice connects
security.protocol = SASL_SSL
sasl.mechanism: SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="alice" \
    password="s=e;c\\"r\\\\et";
ssl.truststore.type=PEM
ssl.truststore.location=CA
"""
PASSWORD = 's=e;c"r\\et'


@pytest.fixture
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("settings") / "client.properties"


def read(file: Path, text: str | bytes) -> ClientSecurity:
    file.write_bytes(text.encode() if isinstance(text, str) else text)
    return properties.read_client_config(file)[1]


def why_refused(file: Path, text: str) -> str:
    with pytest.raises(UsageError) as raised:
        read(file, text)
    message = f"{raised.value.what}: {raised.value.why}"
    assert "hidden" not in message, "no message contains a secret"
    return message


def test_a_file_for_java_is_followed(file: Path) -> None:
    authority = Authority()
    ca = file.with_name("ca.pem")
    ca.write_text(authority.pem)
    text = SCRAM.replace("CA", str(ca))
    expected = ClientSecurity(
        has_tls=True, ca=authority.pem, user="alice", password=PASSWORD, mechanism="SCRAM-SHA-512"
    )
    for saved in (
        text.encode(),
        text.replace("\n", "\r\n").encode(),
        text.replace("\n", "\r").encode(),
        codecs.BOM_UTF8 + text.encode(),
        text.encode("utf-16"),
        text.replace("SASL_SSL", " sasl_ssl ").replace("SCRAM-SHA", "scram-sha").encode(),
    ):
        assert read(file, saved) == expected


def test_letters_are_read_in_the_encodings_of_editors_and_of_java() -> None:
    for saved in ("a=Zürich".encode(), "a=Zürich".encode("latin-1"), rb"a=Z\u00fcrich"):
        assert parse_properties(saved, "f") == {"a": "Zürich"}
    with pytest.raises(UsageError, match="f, line 3: the value of a ") as raised:
        parse_properties("# 5 €\n\na=5 €".encode("cp1252"), "f")
    assert "escape" in raised.value.hint


def test_keys_separators_and_escapes_are_those_of_java_util_properties() -> None:
    text = b"! no\n\n  a b\nc\\ d : e\\tf \nempty\n=x\nlong = 1 \\\n  2 \\\n\n# no \\\nlast=3\\"
    assert parse_properties(text, "f") == {
        "a": "b",
        "c d": "e\tf ",
        "empty": "",
        "": "x",
        "long": "1 2 ",
        "last": "3",
    }


@pytest.mark.parametrize(
    ("line", "expected_text"),
    [
        ("security.protocol=TLS", "security.protocol"),
        ("sasl.mechanism=GSSAPI", "sasl.mechanism"),
        ("sasl.mechanism=", "Kerberos"),
        ("sasl.client.callback.handler.class=com.example.Handler", "sasl.client.callback"),
        ("ssl.engine.factory.class=com.example.Factory", "ssl.engine.factory.class"),
        ("ssl.cipher.suites=TLS_AES_128_GCM_SHA256", "ssl.cipher.suites"),
        ("ssl.truststore.location=/does/not/exist.jks", "/does/not/exist.jks"),
        ("ssl.key.location=hidden", "librdkafka has it"),
        ("Security.Protocol=SSL", "in lowercase"),
        ("config.providers=vault", "config.providers"),
        ('sasl.jaas.config=a.Krb5LoginModule required password="hidden";', "Krb5LoginModule"),
        ('sasl.jaas.config=a.PlainLoginModule required password="hidden";', "no username"),
        ("sasl.jaas.config=a.PlainLoginModule required password=hidden/;", "semicolon"),
    ],
)
def test_a_setting_that_cannot_be_followed_is_named(
    file: Path, line: str, expected_text: str
) -> None:
    ca = file.with_name("ca.pem")
    ca.write_text("-----BEGIN CERTIFICATE-----")
    assert expected_text in why_refused(file, f"{SCRAM.replace('CA', str(ca))}\n{line}\n")


def test_a_file_without_settings_is_refused(file: Path) -> None:
    for text in ("", "# security.protocol=SSL\n"):
        assert "has no settings" in why_refused(file, text)


def test_other_settings_are_left_out_with_a_warning(
    file: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING):
        security = read(file, "bootstrap.servers=a:1\nacks=all\ngroup.id=billing\nssl.protocol=TLS")
    assert security == ClientSecurity()
    [record] = caplog.records
    assert record.getMessage().endswith("not acks, group.id")


def test_a_token_comes_from_a_file(file: Path) -> None:
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin"
    text = f"""security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.login.callback.handler.class={module}CallbackHandler
sasl.jaas.config={module}Module required extension_logicalCluster="lkc-1";
sasl.oauthbearer.token.endpoint.url="""
    security = read(file, f"{text}file:///tmp/my%20token")
    assert security == ClientSecurity(
        token_file="/tmp/my token", token_extensions=(("logicalCluster", "lkc-1"),)
    )
    unsigned = text.replace('="lkc-1"', '="" unsecuredLoginStringClaim_sub="alice"')
    assert "no unsigned tokens" in why_refused(file, f"{unsigned}file:///tmp/token")
    assert "only from a file" in why_refused(file, f"{text}https://login.example.com/token")


def test_certificates_and_keys_come_from_pem_and_pkcs12(file: Path) -> None:
    authority = Authority()
    alice = authority.issue("alice", "")
    encryption = serialization.BestAvailableEncryption(b"hidden")
    store = file.with_name("alice.p12")
    store.write_bytes(
        pkcs12.serialize_key_and_certificates(
            b"alice", alice.key, alice.certificate, [authority.certificate], encryption
        )
    )
    trust = file.with_name("trust.p12")
    trust.write_bytes(
        pkcs12.serialize_java_truststore(
            [pkcs12.PKCS12Certificate(authority.certificate, b"ca")], encryption
        )
    )
    security = read(
        file,
        f"security.protocol=SSL\nssl.keystore.location={store}\nssl.keystore.password=hidden\n"
        f"ssl.truststore.location={trust}\nssl.truststore.password=hidden\n",
    )
    assert security.ca == authority.pem
    assert security.certificate == alice.key_pem() + alice.pem + authority.pem
    in_one_line = authority.pem.replace("\n", " ")
    inline = read(file, f"security.protocol=ssl\nssl.truststore.certificates={in_one_line}")
    assert inline.ca.split() == authority.pem.split()
    wrong = f"security.protocol=SSL\nssl.truststore.location={trust}\n"
    assert "its password is wrong" in why_refused(file, wrong)
    trust.write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    assert "JKS" in why_refused(file, wrong)


def test_the_advice_for_a_jks_store_can_be_pasted_into_a_shell(file: Path) -> None:
    store = file.with_name("Bob's $tore.jks")
    store.write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    with pytest.raises(UsageError) as raised:
        read(file, f"security.protocol=SSL\nssl.truststore.location={store}")
    assert shlex.split(raised.value.hint)[3:6] == [str(store), "-destkeystore", "Bob's $tore.p12"]


def test_the_values_of_jaas_may_have_quotes_comments_and_escapes() -> None:
    login = jaas.parse(
        'a.B /* no */ REQUIRED one=\'x;"=/\' two="\\101\\n\\q" three=4; // no', print
    )
    assert login == jaas.LoginModuleConfig("a.B", {"one": 'x;"=/', "two": "A\nq", "three": "4"})


def test_a_comment_of_jaas_that_is_not_closed_takes_the_rest_of_the_text() -> None:
    """Java's StreamTokenizer ends there too."""
    assert jaas.parse("a.B required; /* no\nmore", print) == jaas.LoginModuleConfig("a.B", {})
    with pytest.raises(ValueError, match="does not end with a semicolon"):
        jaas.parse("a.B required /* no\none=1;", print)
