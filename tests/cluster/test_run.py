"""`kcluster run`: a program gets a cluster of its own, which ends with it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.cli.main import run
from kcluster.supervisor_client.directories import list_recorded_clusters
from kcluster.world import process_table
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

KCLUSTER = (sys.executable, "-m", "kcluster.cli.main")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    yield
    assert list_recorded_clusters() == []


@pytest.mark.extended
def test_a_program_finds_its_cluster_and_breaks_it(capfd: pytest.CaptureFixture[str]) -> None:
    script = (
        'test "$BROKERS" = "$KAFKA_BOOTSTRAP_SERVERS" && kcluster topic ls -o json'
        ' && test "$ONE" = "${BROKERS%%,*}" && test "$URL" = "kafka://$ONE"'
        " && kcluster kill-broker 0 >&2; kcluster status >&2; exit 7"
    )
    options = ["-n", "2", "--first-id", "0", "--topic", "orders:3", "--env", "BROKERS"]
    options += ["--env", "ONE={broker}", "--env", "URL=kafka://{host}:{port}"]
    assert run(["run", *options, "--", "sh", "-c", script]) == 7
    out, err = capfd.readouterr()
    assert '"topic":"orders","partitions":3' in out
    assert "broker 0 was killed" in err


@pytest.mark.extended
def test_a_program_finds_its_login_and_the_certificates(capfd: pytest.CaptureFixture[str]) -> None:
    script = (
        'kcluster consume orders --exit -b "$KAFKA_BOOTSTRAP_SERVERS" --ca "$KAFKA_SSL_CA_LOCATION"'
        ' --user "$KAFKA_SASL_USERNAME" --password-file "$KCLUSTER_HOME/password"'
    )
    script = f'printenv KAFKA_SASL_PASSWORD > "$KCLUSTER_HOME/password" && {script}'
    options = ["-n1", "--tls", "--auth", "scram", "--acls", "--topic", "orders"]
    assert run(["run", *options, "--", "sh", "-c", script]) == 0, capfd.readouterr().err


def test_all_words_after_the_program_are_its_own(capfd: pytest.CaptureFixture[str]) -> None:
    script = "import sys; print(sys.argv[1:])"
    for separator in ([], ["--"]):
        words = ["run", "-n1", *separator, sys.executable, "-c", script, "--debug", "-h", "-c", "x"]
        assert run(words) == 0
        assert capfd.readouterr().out == "['--debug', '-h', '-c', 'x']\n"


def test_a_program_that_does_not_exist_starts_no_cluster(
    capfd: pytest.CaptureFixture[str],
) -> None:
    assert run(["run", "--", "no-such-program"]) == 127
    assert capfd.readouterr().err.splitlines()[0] == "error: cannot run no-such-program"


WAITING = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(9))
print(os.getpid(), flush=True)
for _ in range(600):  # If a signal comes just before a sleep, Python handles it only afterwards.
    time.sleep(0.1)
"""


@pytest.mark.extended
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_ends_the_program_and_the_cluster(number: signal.Signals) -> None:
    command = [*KCLUSTER, "run", "-n1", "-q", "--", sys.executable, "-c", WAITING]

    def ignore_children() -> None:
        """Some programs do, and their children inherit it."""
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)

    with subprocess.Popen(
        command,
        stdout=subprocess.PIPE,
        text=True,
        preexec_fn=ignore_children,  # noqa: PLW1509
    ) as started:
        assert started.stdout is not None
        program = int(started.stdout.readline())
        [(_, directory)] = list_recorded_clusters()
        os.kill(started.pid, number)
        assert started.wait() == (9 if number == signal.SIGTERM else -9)
        wait_until(lambda: not directory.exists(), "the directory is deleted")
        wait_until(lambda: not process_table.is_alive(program), "the program has exited")
