"""`kcluster top --web`: check the options, and serve the TUI until Ctrl-C."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import shlex
import signal
import socket
import sys

from kcluster.basics import extras, interpreter
from kcluster.basics.addresses import format_address
from kcluster.cli.framework import output
from kcluster.errors import InvalidInput, UsageError

LOOPBACK = "127.0.0.1"


def serve_web_tui(name: str, host: str | None, port: int | None, *, is_read_only: bool) -> None:
    """Serve the TUI to browsers until Ctrl-C. `name` is the cluster's name in the page title. Each
    tab runs the command line of this process again, so that all other options of `top` apply to
    it."""
    extras.require_extra("web", "--web")
    from kcluster.basics.signals import ENDING_SIGNALS
    from kcluster.tui.terminal.shutdown import ShutdownGuard
    from kcluster.tui.web.server import TuiWebServer

    host = (host or LOOPBACK).removeprefix("[").removesuffix("]")
    with open_listening_socket(host, port or 0, is_read_only=is_read_only) as listener:
        bound = ipaddress.ip_address(listener.getsockname()[0])
        port = listener.getsockname()[1]
        if bound.is_unspecified:
            host = socket.gethostname()
        words = sys.argv[1:]
        if is_read_only:
            # The option may come from a config file, which may be changed while the server runs.
            name_at = next(at for at, word in enumerate(words) if not word.startswith("-"))
            words.insert(name_at + 1, "--read-only")
        command = interpreter.python_command("kcluster.cli.main", *words)
        title = f"kcluster top: {name}"
        server = TuiWebServer(command, host, title=title, is_read_only=is_read_only)

        def print_address() -> None:
            output.print_line(f"http://{format_address(host, port)}/{server.token}")
            may = "read all records" if is_read_only else "do all that the TUI can do"
            output.note(f"open this address in a browser; whoever has it can {may}")
            if not bound.is_loopback:
                output.note("other machines can connect, and the connection is not encrypted")
            if bound.is_unspecified:
                output.note(f"if they do not know the name {host}, use an IP address in its place")
            output.note("Ctrl-C stops this server, and the cluster keeps running")

        # A signal that is ignored, as under nohup, stays ignored.
        numbers = [sig for sig in ENDING_SIGNALS if signal.getsignal(sig) is not signal.SIG_IGN]
        with ShutdownGuard(numbers, exit_code=0) as ending:
            asyncio.run(server.serve(listener, ending, print_address))


def open_listening_socket(host: str, port: int, *, is_read_only: bool) -> socket.socket:
    """Return a listening socket.

    Raises UsageError if the socket cannot be opened, or if other machines could then change the
    cluster.
    """
    try:
        infos = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        what = f"--host {host!r} is neither an IP address nor a known name"
        why = "it is an address of this machine, without a port; 0.0.0.0 stands for all of them"
        raise InvalidInput(what, why, "kcluster top --web --read-only --host 0.0.0.0") from None
    family, *_, address = min(infos, key=lambda info: info[0] != socket.AF_INET)
    if not (is_read_only or ipaddress.ip_address(address[0]).is_loopback):
        what = f"--host {host} needs --read-only"
        why = "other machines can connect to that address, and must not change the cluster"
        raise InvalidInput(what, why, f"kcluster top --web --read-only --host {shlex.quote(host)}")
    try:
        return socket.create_server(address, family=family)
    except OSError as error:
        what = f"cannot listen on {f'port {port} of ' if port else ''}{host}"
        raise UsageError(what, os.strerror(error.errno or 0), "kcluster top --web") from None
