"""Runs one command of a scenario: `python -m kcluster.cli.scenario_step kill-broker 2`.

With `--check`, it changes nothing, but checks the commands that standard input has as a JSON
object: the words of each command by its text in the scenario.

The output of a command is dropped. If a command fails, this process prints its first error as the
JSON of a `Refused`, so that the scenario gets the error as a value.
"""

from __future__ import annotations

import contextlib
import gc
import os
import sys
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

from kcluster.cli import main
from kcluster.cli.framework import output
from kcluster.tools.chaos.reports import last_verdict

NEED_A_CLUSTER: Final = frozenset(
    {
        "acl",
        "add-broker",
        "clock",
        "consume",
        "elect-leaders",
        "fault",
        "group",
        "heal",
        "kill-broker",
        "load",
        "pause-broker",
        "produce",
        "quota",
        "reassign",
        "remove-broker",
        "repair",
        "restart",
        "restart-broker",
        "resume-broker",
        "snapshot",
        "start-broker",
        "stop-broker",
        "topic",
        "transaction",
        "wait",
    }
)
"""The commands that check their values, and then do nothing unless their cluster exists. The check
runs them where no cluster exists. It only parses other commands, such as `up`."""


def run_step(words: list[str]) -> None:
    gc.disable()  # See `main.main`.
    to_scenario = os.dup(1)
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    output.be_quiet_if(is_wanted=True)  # Nobody reads the notes, and some of them take time.
    last_verdict.run_as_step()
    code, place = _check_commands() if words == ["--check"] else (main.run(words), "")
    if code:
        import msgspec

        from kcluster.wire.bus.control import Refused

        error = output.first_printed_error()
        refused = Refused(
            what=f"{place}{error or f'exit code {code}'}",
            why=getattr(error, "why", ""),
            hint=getattr(error, "hint", ""),
            exit_code=code,
        )
        os.write(to_scenario, msgspec.json.encode(refused))
    os._exit(code)


def _check_commands() -> tuple[int, str]:
    """Return the exit code of the first command that is refused, and the words that name that
    command in an error. The exit code is 0 if none is refused."""
    import json
    import tempfile

    from kcluster.basics.command_hints import COMMANDS, resolve_aliases
    from kcluster.cli.framework import command_loader, parameters

    @cache
    def load_for_check(name: str) -> Any:
        root = command_loader.load_commands(name)
        for path, command in parameters.commands_in(root):
            command.invoke = partial(_invoke_without_cluster, path, command.invoke)
        return root

    with tempfile.TemporaryDirectory(prefix="kcluster-check-") as empty_home:
        os.environ["KCLUSTER_HOME"] = empty_home
        for text, words in json.load(sys.stdin).items():
            root = load_for_check(resolve_aliases(words)[0])
            # With this root under every name, `run` builds no other root, whose commands would
            # really run.
            if code := main.run(words, dict.fromkeys(["", *COMMANDS], root)):
                return code, f"{text}: "
    return 0, ""


def _invoke_without_cluster(path: str, invoke: Callable[[Any], Any], context: Any) -> None:
    """Run the command with this name, such as "fault link", until it looks for its cluster. A
    command with the address of a server does not run, because it would reach that server."""
    from kcluster.cli.framework.parameters import value_source
    from kcluster.errors import NotRunning

    addresses = ("bootstrap", "client_config", "registry")
    has_address = any(value_source(context, name) != "DEFAULT" for name in addresses)
    if path.split(maxsplit=1)[0] in NEED_A_CLUSTER and not has_address:
        with contextlib.suppress(NotRunning):
            invoke(context)


if __name__ == "__main__":
    run_step(sys.argv[1:])
