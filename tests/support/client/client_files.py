"""Properties files of clients, and what Java does with each.

`test_client_files` gives them to our client, and `tests/compat/java/test_client_files` to Java's.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from kcluster.supervisor_client import settings_snippets
from kcluster.supervisor_client.client_settings import ClientSettings
from tests.support.client.authorities import Authority
from tests.support.client.secure_broker import SecureBroker, running, showing

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule"

LAST = "only the last of the certificates"

WORDS = ("word", "a1.b-c_d$", "_a")
"""Java takes these passwords without quotes."""
NO_WORDS = ("1st", "123", "-a", ".a", *(f"a{mark}b" for mark in "@:,+!#&%~(*"))


@dataclass(frozen=True)
class Case:
    content: str | bytes
    warning: str = ""
    """Our client connects with a warning that contains this text, and Java's does not connect."""
    error: str = ""
    """Neither client connects, and our error contains this text."""
    is_harmless: bool = False
    """Java connects in spite of the warning."""
    is_misread_by_java: bool = False
    """Our client connects without a warning, and Java's does not know the encoding."""

    @property
    def java_connects(self) -> bool:
        return self.is_harmless or not (self.warning or self.error or self.is_misread_by_java)

    def saved(self, file: Path) -> Path:
        file.write_bytes(self.content.encode() if isinstance(self.content, str) else self.content)
        return file


def encryption(*, is_old: bool = False) -> Any:
    """For a PKCS12 file with the password `hidden`."""
    builder = serialization.PrivateFormat.PKCS12.encryption_builder().kdf_rounds(200)
    if is_old:
        builder = builder.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC)
        builder = builder.hmac_hash(hashes.SHA1())
    return builder.build(b"hidden")


@contextmanager
def cases(directory: Path) -> Iterator[dict[str, Case]]:
    """The cases by what is special about them, while the brokers that they name run."""
    authority = Authority()
    issued = authority.issue()
    passwords = {f"u{word.encode().hex()}": word for word in (*WORDS, *NO_WORDS, "ü", "a😀")}
    brokers = {
        "sasl": SecureBroker(mechanisms=("PLAIN", "SCRAM-SHA-256"), passwords=passwords),
        "tls": SecureBroker(showing(issued)),
        "mutual": SecureBroker(showing(issued, authority)),
    }
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context = showing(issued)
        context.minimum_version = context.maximum_version = version
        brokers[version.name] = SecureBroker(context)
    with ExitStack() as stack:
        at = {
            name: stack.enter_context(running(broker)).address for name, broker in brokers.items()
        }
        files = _Files(directory)
        trust = f"ssl.truststore.type=PEM\nssl.truststore.location={files.of(authority.pem)}\n"

        def start(broker: str) -> str:
            return f"bootstrap.servers={at[broker]}\nsecurity.protocol=SSL\n"

        yield {
            **_sign_in(at["sasl"]),
            **_trust_stores(start("tls"), authority, files),
            **_key_stores(start("mutual") + trust, authority, files),
            **_versions(start("TLSv1_2") + trust, start("TLSv1_3") + trust),
        }


@dataclass
class _Files:
    directory: Path
    count: int = 0

    def of(self, content: str | bytes) -> Path:
        self.count += 1
        return Case(content).saved(self.directory / f"store-{self.count}")


def _sign_in(address: str) -> dict[str, Case]:
    def file(password: str, password_text: str) -> str:
        return (
            f"bootstrap.servers={address}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f"sasl.jaas.config={PLAIN} required username=u{password.encode().hex()}"
            f" password={password_text};\n"
        )

    good = file("word", '"word"')
    emoji = ClientSettings(
        address, "SASL_PLAINTEXT", mechanism="PLAIN", user="u61f09f9880", password="a😀"
    )
    leftovers = (
        "security.inter.broker.protocol=SSL\nsasl.enabled.mechanisms=PLAIN,GSSAPI\n"
        "sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.username=bob\nssl.cipher.suites=none\n"
    )
    return {
        **{f"{word} without quotes": Case(file(word, word)) for word in WORDS},
        **{f"{word} without quotes": Case(file(word, word), "needs quotes") for word in NO_WORDS},
        "a no-break space": Case(good.replace("required ", "required\\u00a0"), "no-break space"),
        "a module in another package": Case(good.replace(".plain.", ".scram."), PLAIN),
        "a mechanism in small letters": Case(good.replace("=PLAIN", "=plain"), "as PLAIN"),
        # Java would take this file after another case has loaded ScramLoginModule; none does.
        "SCRAM with the module of PLAIN": Case(good.replace("=PLAIN", "=SCRAM-SHA-256"), "Scram"),
        "an emoji": Case(settings_snippets.java(emoji)),
        "half of an emoji": Case(file("a😀", r'"a\ud83d"'), error="line 4"),
        "ISO 8859-1": Case(file("ü", '"ü"').encode("latin-1")),
        "UTF-8": Case(file("ü", '"ü"'), is_misread_by_java=True),
        "UTF-16": Case(good.encode("utf-16"), is_misread_by_java=True),
        "a byte order mark": Case(f"\ufeff{good}", is_misread_by_java=True),
        "a byte order mark before a comment": Case(f"\ufeff# für uns\n{good}"),
        "a path of Windows": Case(good + r"state.dir=C:\users\me", r"line 5: Java would refuse"),
        "an escaped path of Windows": Case(good + r"state.dir=C:\\users\\me"),
        "a line continued before =": Case(good.replace("config=", "config \\\n  =")),
        "a line continued in a name": Case(good.replace("sasl.jaas", "sasl.\\\r\n  jaas")),
        "settings of brokers and of librdkafka": Case(good + leftovers),
        **{
            f"the address {servers}": Case(good.replace(address, servers.replace("A:1", address)))
            for servers in ("PLAINTEXT://A:1", "SASL_SSL://A:1 , my-listener://A:1", "://A:1")
        },
        **{
            f"the address {servers}": Case(
                good.replace(address, servers.replace("A:1", address)), error="is not an address"
            )
            for servers in ("PLAINTEXT://A:1/", "PLAINTEXT:/A:1", "SSL://127.0.0.1", "A:1,")
        },
    }


def _trust_stores(start: str, authority: Authority, files: _Files) -> dict[str, Case]:
    def stored(content: str | bytes, more: str = "ssl.truststore.type=PEM") -> str:
        return f"{start}ssl.truststore.location={files.of(content)}\n{more}\n"

    def inline(text: str, line_end: str) -> str:
        value = text.replace("\n", line_end)
        return f"{start}ssl.truststore.type=PEM\nssl.truststore.certificates={value}\n"

    def unmarked(name: bytes | None, how: Any) -> bytes:
        certificate = pkcs12.PKCS12Certificate(authority.certificate, name)
        return pkcs12.serialize_key_and_certificates(None, None, None, [certificate], how)

    def marked(how: Any) -> bytes:
        certificate = pkcs12.PKCS12Certificate(authority.certificate, b"ca")
        return pkcs12.serialize_java_truststore([certificate], how)

    ca = authority.pem
    other = Authority().issue("other").pem
    password = "ssl.truststore.password=hidden"
    no_mark = "marked as trusted"
    new = encryption()
    old = encryption(is_old=True)
    return {
        "PEM": Case(stored(ca)),
        "PEM without a type": Case(stored(ca, ""), "needs ssl.truststore.type=PEM"),
        "PEM as pem": Case(stored(ca, "ssl.truststore.type=pem"), "type=PEM"),
        "PEM with a password": Case(f"{stored(ca)}{password}", "password cannot be set"),
        "PEM with text around it": Case(stored(f"# Főtanúsítvány\n{other}€\n{ca}Ende ✓")),
        "PEM with ISO 8859-1 around it": Case(stored(f"# Zürich\n{ca}".encode("latin-1"))),
        "PEM with byte order marks": Case(stored(f"\ufeff{other}\ufeff{ca}")),
        "PEM in UTF-16": Case(stored(ca.encode("utf-16")), is_misread_by_java=True),
        "PEM that is cut short": Case(stored(ca[:200]), error="no usable CA"),
        "PEM in a file and in a setting": Case(
            f"{inline(ca, ' ')}ssl.truststore.location={files.of(ca)}", "cannot both be set"
        ),
        "a certificate in a setting": Case(inline(ca, " \\\n  ")),
        "a certificate without a type": Case(inline(ca, " ").replace("=PEM", "=JKS"), "type=PEM"),
        "a certificate without spaces": Case(inline(ca, "\\\n"), "needs a space"),
        "the last of two on one line": Case(inline(other + ca, " "), LAST, is_harmless=True),
        "the first of two on one line": Case(inline(ca + other, " "), LAST),
        "the second of three on continued lines": Case(inline(other + ca + other, " \\\n "), LAST),
        "the second of three with line ends": Case(inline(other + ca + other, "\\n\\\n  ")),
        "PKCS12": Case(stored(marked(new), f"{password}  ")),
        "PKCS12 with old encryption": Case(stored(marked(old), password)),
        "PKCS12 without encryption": Case(stored(marked(serialization.NoEncryption()), "")),
        "PKCS12 as PEM": Case(stored(marked(new)) + password, "type=PKCS12"),
        "PKCS12 without marks": Case(stored(unmarked(None, new), password), no_mark),
        "PKCS12 with names, without marks": Case(stored(unmarked(b"ca", new), password), no_mark),
        "old PKCS12 without marks": Case(stored(unmarked(None, old), password), no_mark),
        "an empty key store setting": Case(f"{stored(ca)}ssl.keystore.location=", "is empty"),
        "a password without a key store": Case(f"{stored(ca)}ssl.keystore.password=a", "without"),
        "settings of brokers with TLS": Case(
            f"{stored(ca)}ssl.client.auth=required\nssl.secure.random.implementation=SHA1PRNG\n"
            "ssl.principal.mapping.rules=DEFAULT\nssl.provider=SunJSSE\n"
        ),
    }


def _key_stores(start: str, authority: Authority, files: _Files) -> dict[str, Case]:
    def stored(content: str | bytes, more: str = "ssl.keystore.type=PEM") -> str:
        return f"{start}ssl.keystore.location={files.of(content)}\n{more}\n"

    def inline(line_end: str) -> str:
        return (
            f"{start}ssl.keystore.type=PEM\n"
            + "ssl.keystore.key="
            + key.replace("\n", line_end)
            + "\n"
            + "ssl.keystore.certificate.chain="
            + chain.replace("\n", line_end)
            + "\n"
        )

    middle = Authority(authority)
    alice = middle.issue("alice", "")
    key = alice.key_pem()
    chain = alice.pem + middle.pem
    old_key = alice.key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    store = pkcs12.serialize_key_and_certificates(
        b"alice", alice.key, alice.certificate, [middle.certificate], encryption()
    )
    password = "ssl.keystore.password=hidden\n"
    return {
        "a key with text around it": Case(
            stored(f"\ufeff{key}# für\n{alice.pem}\ufeff{middle.pem}")
        ),
        "a key without a type": Case(stored(key + chain, ""), "needs ssl.keystore.type=PEM"),
        "a key before PKCS8": Case(stored(old_key + chain.encode()), "PKCS8"),
        "a needless key password": Case(
            f"{stored(key + chain)}ssl.key.password=a", "not encrypted"
        ),
        "a chain with line ends": Case(inline("\\n")),
        "a chain on continued lines": Case(inline(" \\\n  "), LAST),
        "a key in PKCS12": Case(stored(store, f"{password}ssl.key.password=hidden")),
        "a wrong key password": Case(stored(store, f"{password}ssl.key.password=a"), "is not the"),
    }


def _versions(only_12: str, only_13: str) -> dict[str, Case]:
    cases = {}
    for line, speaks_12, speaks_13 in (
        ("ssl.enabled.protocols=TLSv1.2", True, False),
        ("ssl.enabled.protocols=TLSv1.3", False, True),
        ("ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1", True, False),
        ("ssl.enabled.protocols=TLSv1.3 , TLSv1.2,TLSv1.1", True, True),
        ("ssl.enabled.protocols=", True, True),
        ("ssl.protocol=TLS", True, True),
        ("ssl.protocol=SSL", True, True),
        ("ssl.protocol=TLSv1.3", True, True),
        ("ssl.protocol=tlsv1.2", True, False),
    ):
        cases[f"{line} and TLS 1.2"] = Case(only_12 + line, error="" if speaks_12 else "versions")
        cases[f"{line} and TLS 1.3"] = Case(only_13 + line, error="" if speaks_13 else "versions")
    return cases | {
        "an old protocol": Case(f"{only_12}ssl.protocol=TLSv1.1", "without a cipher"),
        "only old versions": Case(f"{only_12}ssl.enabled.protocols=TLSv1.1", error="has neither"),
        "a version in small letters": Case(f"{only_12}ssl.enabled.protocols=tlsv1.2", "can only"),
        "an unknown protocol": Case(f"{only_12}ssl.protocol=TLS1.2", error="ssl.protocol"),
        "versions that exclude each other": Case(
            f"{only_13}ssl.protocol=TLSv1.2\nssl.enabled.protocols=TLSv1.3", error="excludes"
        ),
    }
