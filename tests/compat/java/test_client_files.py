"""Java's client and ours read the same properties files."""

from __future__ import annotations

import random
import subprocess
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key, pkcs12

from kcluster.cli import main
from kcluster.client.security import properties
from kcluster.errors import UsageError
from tests.compat.java import tools
from tests.support.client.client_files import PLAIN, cases, encryption
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.timeout(300)]

Ask = Callable[[Iterable[str]], list[str]]


@pytest.fixture(scope="module")
def ask(tmp_path_factory: pytest.TempPathFactory) -> Ask:
    """Gives lines to `ClientFiles.java`, and returns its answers."""
    source = Path(__file__).with_name("ClientFiles.java")
    classes = tools.compiled(source, tmp_path_factory.mktemp("classes"))
    command = tools.java("ClientFiles", classes=classes)
    return lambda lines: subprocess.run(
        command, input="\n".join(lines), capture_output=True, text=True, check=True
    ).stdout.splitlines()


def test_java_connects_with_the_files_about_which_our_client_says_nothing(
    ask: Ask, tmp_path: Path
) -> None:
    with cases(tmp_path) as table:
        answers = ask(
            f"connect {case.saved(tmp_path / f'{number}.properties')}"
            for number, case in enumerate(table.values())
        )
    assert not {
        name: answer
        for (name, case), answer in zip(table.items(), answers, strict=True)
        if (answer == "connects") != case.java_connects
    }


def test_random_files_have_the_same_names_and_values(
    ask: Ask, caplog: pytest.LogCaptureFixture
) -> None:
    chance = random.Random(1)
    pieces = [*"ab=: \t\f#!\n\r\\\\tn", "\r\n", "\\\n", "u00fc", r"\u0085", r"\ud83d\ude00"]
    files = ["".join(chance.choices(pieces, k=chance.randint(1, 14))) for _ in range(5000)]
    answers = ask(f"parse {file.encode().hex()}" for file in files)
    for file, answer in zip(files, answers, strict=True):
        caplog.clear()
        try:
            parsed = properties.parse_properties(file.encode(), "file")
        except UsageError:  # An escaped backslash has left half of the emoji.
            assert r"\ude00" in file
            continue
        assert bool(caplog.messages) == answer.startswith("refused"), repr(file)
        if not caplog.messages:
            ours = {
                f"{name.encode().hex()}={value.encode().hex()}" for name, value in parsed.items()
            }
            # For a last line with only a backslash, Java has a setting without a name.
            named = {
                setting for setting in ours ^ set(answer.split()) if not setting.startswith("=")
            }
            assert not named, repr(file)


# --- files in the style of the manuals of vendors -------------------------------------------------

SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"

USERS = {
    "K3Y7QX2ZLM5A": "9aB+c/Dd0e1F+gh==",
    "$ConnectionString": "Endpoint=sb://127.0.0.1/;SharedAccessKeyName=all;SharedAccessKey=a+b/c=",
    "token": "x-7_Qm2",
    "reader": "2 b0ats!",
}

VENDORS = {
    "Confluent Cloud": """# An API key is the user, and its secret is the password.
bootstrap.servers={sasl}
security.protocol=SASL_SSL
sasl.jaas.config={plain} required username='K3Y7QX2ZLM5A' password='{users[K3Y7QX2ZLM5A]}';
sasl.mechanism=PLAIN
client.dns.lookup=use_all_dns_ips
session.timeout.ms=45000
acks=all
basic.auth.credentials.source=USER_INFO
""",
    "Azure Event Hubs": """bootstrap.servers={sasl}
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.jaas.config={plain} required \\
    username="$ConnectionString" \\
    password="{users[$ConnectionString]}";
request.timeout.ms=60000
""",
    "IBM Event Streams": """bootstrap.servers={sasl}
sasl.jaas.config={plain} required username="token" password="{users[token]}";
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
ssl.protocol=TLSv1.2
ssl.enabled.protocols=TLSv1.2
ssl.endpoint.identification.algorithm=HTTPS
""",
    "Yandex": """bootstrap.servers=SASL_SSL://{sasl}
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config={scram} required \\
  username="reader" \\
  password="{users[reader]}";
security.protocol=SASL_SSL
ssl.truststore.location={directory}/sasl.jks
ssl.truststore.password=hidden
""",
    "Aiven": """bootstrap.servers={mutual}
security.protocol=SSL
ssl.protocol=TLS
ssl.keystore.type=PKCS12
ssl.keystore.location={directory}/client.p12
ssl.keystore.password=hidden
ssl.key.password=hidden
ssl.truststore.location={directory}/mutual.jks
ssl.truststore.password=hidden
ssl.truststore.type=JKS
""",
}


@pytest.mark.live
def test_both_clients_connect_with_files_in_the_style_of_vendors(
    ask: Ask,
    live_home: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    mechanisms = ("PLAIN", "SCRAM-SHA-512")
    required = {"ssl.client.auth": "required"}
    with (
        closing(LiveCluster("sasl", brokers=1, has_tls=True, mechanisms=mechanisms)) as sasl,
        closing(LiveCluster("mutual", brokers=1, has_tls=True, options=required)) as mutual,
    ):
        for user, password in USERS.items():
            (file := tmp_path / "password").write_text(password)
            assert main.run(["user", "add", user, "--password-file", str(file), "-c", "sasl"]) == 0
        assert main.run(["cert", "client", "alice", "-c", "mutual"]) == 0
        alice = (mutual.directory / "security" / "clients" / "alice.pem").read_bytes()
        key: Any = load_pem_private_key(alice, None)
        (tmp_path / "client.p12").write_bytes(
            pkcs12.serialize_key_and_certificates(
                b"alice", key, x509.load_pem_x509_certificate(alice), None, encryption()
            )
        )
        for cluster in (sasl, mutual):
            # Whatever the file is called, keytool writes PKCS12.
            store = ["-keystore", tmp_path / f"{cluster.name}.jks", "-storepass", "hidden"]
            ca = cluster.directory / "security" / "ca.pem"
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", ca, *store], check=True)
        # The first three vendors have certificates that each operating system trusts.
        monkeypatch.setenv("SSL_CERT_FILE", str(sasl.directory / "security" / "ca.pem"))
        option = "-Djavax.net.ssl.trustStore"
        monkeypatch.setenv(
            "JAVA_TOOL_OPTIONS", f"{option}={tmp_path}/sasl.jks {option}Password=hidden"
        )
        values = {"sasl": sasl.bootstrap, "mutual": mutual.bootstrap, "directory": tmp_path}
        for vendor, text in VENDORS.items():
            file = tmp_path / vendor
            file.write_text(text.format(plain=PLAIN, scram=SCRAM, users=USERS, **values))
            assert main.run(["topic", "ls", "--client-config", str(file)]) == 0, vendor
        assert "Java would refuse" not in capsys.readouterr().err
        assert ask(f"connect {tmp_path / vendor}" for vendor in VENDORS) == ["connects"] * len(
            VENDORS
        )
