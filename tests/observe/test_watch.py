"""When a watcher of a cluster gets its updates. The supervisor is made up."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
import zmq

from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe import watch
from kcluster.observe.watch import SOON_S, ClusterWatch
from kcluster.wire.bus import control as c
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus

MINUTE_MS = 60_000


class Supervisor:
    """One that has two processes, and tells of them when the test says so."""

    def __init__(self, endpoint: str) -> None:
        self._context = zmq.Context()
        self._socket = self._context.socket(zmq.ROUTER)
        self._socket.bind(endpoint)
        self._watcher = b""
        self.broker_endpoint = ""

    def respond(self) -> None:
        """Wait for the request of a watcher."""
        while not isinstance(command := self._receive(), c.Watch):
            assert isinstance(command, c.Follow)
        self.tell("running")

    def _receive(self) -> c.Command:
        self._watcher, request = self._socket.recv_multipart()
        return msgspec.msgpack.decode(request, type=c.NumberedRequest).command

    def tell(self, state: str) -> None:
        """Send the state of broker 1."""
        processes = [
            c.ProcessInfo(bus.ProcessState(COORDINATOR, 1, "", 100, "running")),
            c.ProcessInfo(bus.ProcessState(1, 1, self.broker_endpoint, 101, state)),
        ]
        description = c.Description(
            name="dev",
            directory="/dev",
            supervisor_pid=1,
            phase="up",
            restart="no",
            options={},
            processes=processes,
        )
        response = msgspec.msgpack.encode(c.NumberedResponse(2, description))
        self._socket.send_multipart([self._watcher, response])

    def close(self) -> None:
        self._context.destroy(linger=0)


@pytest.fixture
def endpoint(tmp_path: Path) -> str:
    return f"ipc://{tmp_path}/control"


@pytest.fixture
def supervisor(endpoint: str) -> Iterator[Supervisor]:
    fake_supervisor = Supervisor(endpoint)
    yield fake_supervisor
    fake_supervisor.close()


def test_a_death_is_told_at_once_and_not_at_the_next_interval(
    endpoint: str, supervisor: Supervisor
) -> None:
    responding = threading.Thread(target=supervisor.respond)
    responding.start()
    with ClusterWatch("dev", endpoint, interval_ms=MINUTE_MS) as watching:
        states = [watching.next_update().snapshot.brokers[0].state]
        responding.join()
        times = [time.monotonic()]
        for state in ("killed", "starting"):
            supervisor.tell(state)
            states.append(watching.next_update().snapshot.brokers[0].state)
            times.append(time.monotonic())
    assert states == ["running", "killed", "starting"]
    assert times[2] - times[0] >= SOON_S, "a process that ends again and again costs little"


def answer_as_idle_broker(socket: zmq.Socket[bytes]) -> None:
    """Respond to the requests that have arrived, and push nothing."""
    while socket.poll(0):
        client, head = socket.recv_multipart()
        match bus.decode(head).message:
            case monitoring.Watch(request):
                response = monitoring.Replicas(request, 1, 1, [])
            case monitoring.DescribeLags(request):
                response = monitoring.Lags(request, {})
            case _:
                continue
        socket.send_multipart([client, bus.encode(bus.Envelope(1, 1, 0, 0, response))])


def test_a_watch_tells_an_idle_broker_from_one_that_hangs(
    endpoint: str, supervisor: Supervisor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "PROBE_S", 0.02)
    monkeypatch.setattr(watch, "RENEW_S", 60)
    supervisor.broker_endpoint = f"{endpoint}-1"
    responding = threading.Thread(target=supervisor.respond)
    responding.start()
    with (
        zmq.Context() as context,
        context.socket(zmq.ROUTER) as broker,
        ClusterWatch("dev", endpoint, interval_ms=20) as watching,
    ):
        broker.linger = 0
        broker.bind(supervisor.broker_endpoint)

        def is_silent(*, is_answering: bool) -> bool:
            if is_answering:
                answer_as_idle_broker(broker)
            return watching.next_update().snapshot.brokers[0].is_silent

        assert not all(is_silent(is_answering=True) for _ in range(100)), "the first response"
        responding.join()
        assert any(is_silent(is_answering=False) for _ in range(100))
        assert not all(is_silent(is_answering=True) for _ in range(100))
        assert not any(is_silent(is_answering=True) for _ in range(10))
