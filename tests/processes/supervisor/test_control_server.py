"""The timer with which the supervisor sends its status to watchers."""

from __future__ import annotations

import contextlib
from unittest.mock import Mock

import msgspec
import zmq

from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.supervisor.control_server import ControlServer
from kcluster.wire.bus import control as c

DEADLINE_MS = 20_000


def test_a_renewal_during_a_status_update_starts_no_second_timer(workdir: Workdir) -> None:
    loop = Mock(time=lambda: 0.0)
    commands = Mock(describe=lambda: "the status")
    with (
        contextlib.closing(ControlServer(workdir.control_endpoint(), commands, loop)) as server,
        zmq.Context() as context,
        context.socket(zmq.DEALER) as watcher,
    ):
        watcher.linger = 0
        watcher.connect(server.endpoint)
        [callback] = loop.call_soon.call_args.args  # It reads the first request.
        for _ in range(3):
            watcher.send(msgspec.msgpack.encode(c.NumberedRequest(1, c.Watch())))
            assert server._socket.poll(DEADLINE_MS)
            loop.call_later.reset_mock()
            callback()
            loop.call_later.assert_called_once()
            _, callback = loop.call_later.call_args.args
