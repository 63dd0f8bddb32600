"""Toy servers without data, for tests of the supervisor. They report that they are ready, and stop.

    python -m tests.support.processes.toy      runs a supervisor with toy servers

The file `misbehave` in the data directory of a toy changes its behaviour:

exit 3     exits with this code at its start
deaf       ignores Stop
slow       is never ready
refuse     fails at its start with an error message
recovers   recovers logs for five seconds
stalls     begins to recover logs and makes no progress
failing    reports once that one of its logs has failed
doomed     renames the file to `doomed`, and exits when that is deleted
unforkable crashes, unless it is a new interpreter
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.traces import LogOffline
from kcluster.core.turn import DiskOperation, Event, MessageReceived, Turn
from kcluster.errors import UsageError
from kcluster.processes.servers.server import ServerArguments, ServerRuntime, server_main
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus


class ToyCore:
    def __init__(self, runtime: ServerRuntime, arguments: ServerArguments, manner: str) -> None:
        self.runtime = runtime
        self.arguments = arguments
        self.manner = manner
        self.has_stopped = False

    def start(self, turn: Turn) -> None:
        if self.manner == "refuse":
            raise UsageError("the toy does not want to")
        if self.manner in ("recovers", "stalls"):
            for done in range(1, 11 if self.manner == "recovers" else 3):
                time.sleep(0.5)
                told = bus.Recovering(self.arguments.id, self.arguments.incarnation, done, 10)
                self.runtime.send_to_supervisor(told)
        if self.manner == "failing":
            (Path(self.arguments.data_dir) / "misbehave").unlink()
            turn.trace(LogOffline("orders", 0, "Input/output error"))
        if self.manner not in ("slow", "stalls"):
            turn.send(SUPERVISOR, bus.Ready(self.arguments.id, self.arguments.incarnation))

    def handle(self, event: Event, turn: Turn) -> None:
        if isinstance(event, MessageReceived):
            if isinstance(event.message, bus.Stop):
                self.has_stopped = self.manner != "deaf"
            elif isinstance(event.message, monitoring.DescribeImage):
                image = monitoring.Image(event.message.request, 0)
                turn.send(event.source, image, [b"\x90"])
            else:
                turn.trace(event.message)

    def after_writes(self, turn: Turn) -> None:
        pass

    def on_disk_failure(self, turn: Turn, operation: DiskOperation, errno: int) -> None:
        raise AssertionError(errno)


def run(arguments: ServerArguments) -> int:
    path = Path(arguments.data_dir) / "misbehave"
    manner = path.read_text().strip() if path.exists() else ""
    if manner.startswith("exit"):
        print("the toy is about to exit", file=sys.stderr, flush=True)
        os._exit(int(manner.split()[1]))
    if manner == "unforkable" and len(sys.argv) == 1:
        os.abort()
    if manner == "doomed":
        doomed = path.rename(path.with_name("doomed"))
        while doomed.exists():
            time.sleep(0.005)
        os._exit(3)
    runtime = ServerRuntime(arguments)
    core = ToyCore(runtime, arguments, manner)
    return runtime.run(core, begin=core.start, stall_limit_ms=0)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        server_main(run)
    from kcluster.processes import __main__
    from kcluster.processes.servers import zygote

    for server in zygote.ENTRIES:
        zygote.ENTRIES[server] = "tests.support.processes.toy"
    sys.exit(__main__.main())
