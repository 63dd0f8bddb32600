"""Commands work under a low limit of open files, or name it as the cause."""

from __future__ import annotations

import contextlib
import json
import shlex
import subprocess
import sys

import msgspec
import pytest
import zmq

from kcluster.supervisor_client.cluster_file import read_cluster
from kcluster.supervisor_client.control import ControlClient, make_dealer
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.wire.bus.control import Describe, NumberedRequest
from tests.support.live.terminals import COMMAND

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home"), pytest.mark.timeout(480)]

COPY = """
import os
from kcluster.client import Consumer, Producer

address = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
with Consumer(address, "orders", group_id="copy") as consumer, Producer(address) as producer:
    for record in consumer:
        producer.send("copies", record.value)
        producer.flush()
"""


def run_limited(limit: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a command of kcluster after `ulimit` with these options."""
    script = f"ulimit {limit} && exec {shlex.join([*COMMAND, *words])}"
    return subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)


def test_a_program_keeps_the_users_limit_while_its_cluster_needs_more() -> None:
    result = run_limited("-Sn 40", "run", "--brokers", "1", "--", "sh", "-c", "ulimit -Sn")
    assert (result.returncode, result.stdout) == (0, "40\n"), result.stderr


def test_a_cluster_that_does_not_fit_is_refused_and_doctor_agrees() -> None:
    result = run_limited("-n 64", "run", "--", "true")
    assert result.returncode == 1
    assert "the limit of open files is 64" in result.stderr
    assert "a cluster of 3 brokers needs 98" in " ".join(
        run_limited("-n 64", "doctor").stdout.split()
    )
    result = run_limited("-n 98", "run", "--topic", "orders", "--", *COMMAND, "add-broker")
    assert "no broker was added" in result.stderr


@pytest.mark.extended
def test_a_supervisor_without_descriptors_refuses_a_connection_and_goes_on() -> None:
    up = run_limited("-n 100", "up", "-c", "few", "--brokers", "1", "--any-port", "--detach")
    assert up.returncode == 0, up.stderr
    try:
        endpoint = read_cluster(cluster_directory("few")).control_endpoint
        with ControlClient(endpoint) as first:
            first.describe()
            with contextlib.ExitStack() as stack:
                context = stack.enter_context(zmq.Context())
                for _ in range(100):
                    dealer = stack.enter_context(make_dealer(context, endpoint))
                    dealer.send(msgspec.msgpack.encode(NumberedRequest(1, Describe())))
                    if not dealer.poll(2000):
                        break
                else:
                    pytest.fail("no connection was refused")
                assert first.describe().phase == "up"
        with ControlClient(endpoint) as later:
            assert later.describe().phase == "up"
    finally:
        down = run_limited("-n 100", "down", "-c", "few")
    assert down.returncode == 0, down.stderr


@pytest.mark.long
@pytest.mark.parametrize("limit", ["-Sn 256", "-n 256"])
def test_test_app_gives_its_report_and_the_program_keeps_its_limit(
    limit, tmp_path, monkeypatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "orders").write_text("\n".join(f"order-{number}" for number in range(20)))
    (tmp_path / "service.py").write_text(COPY)
    seen = tmp_path / "seen"
    note = f"ulimit -Sn >> {shlex.quote(str(seen))}"
    program = f"{note}; exec {shlex.quote(sys.executable)} service.py"
    options = ["-i", "orders=orders", "--topic", "copies", "--trial", "deploy"]
    result = run_limited(
        limit, "test-app", "-o", "json", "--jobs", "10", *options, "--", "sh", "-c", program
    )
    assert json.loads(result.stdout)["verdict"] == "ok", result.stdout + result.stderr
    assert set(seen.read_text().split()) == {"256"}
    assert ("instead of 10" in result.stderr) == (limit == "-n 256")
