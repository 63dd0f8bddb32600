"""The supervisor's control server: its timer for watchers, and its shutdown."""

from __future__ import annotations

import asyncio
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


def test_a_command_may_end_after_the_server_is_closed(workdir: Workdir) -> None:
    async def close_during_a_command(client: zmq.Socket) -> None:
        loop = asyncio.get_running_loop()
        started = loop.create_future()
        response = loop.create_future()

        async def execute(command: c.Command) -> c.Response:
            started.set_result(asyncio.current_task())
            return await response

        server = ControlServer(workdir.control_endpoint(), Mock(execute=execute), loop)
        with contextlib.closing(server):
            client.connect(server.endpoint)
            client.send(msgspec.msgpack.encode(c.NumberedRequest(1, c.Heal())))
            task = await asyncio.wait_for(started, DEADLINE_MS / 1000)
        response.set_result(c.Done([]))
        await asyncio.wait([task])
        assert task.exception() is None

    with zmq.Context() as context, context.socket(zmq.DEALER) as client:
        client.linger = 0
        asyncio.run(close_during_a_command(client))
