"""Runs one command of a scenario: `python -m kcluster.cli.scenario_step kill-broker 2`.

With `--check`, it runs nothing, but parses the commands that standard input has as a JSON list of
lists of words.

The output of a command is dropped. If one fails, this process prints its first error as the JSON of
a `Refused`, so that the scenario gets the error as a value.
"""

from __future__ import annotations

import gc
import os
import sys

from kcluster.cli import main


def run_step(words: list[str]) -> None:
    gc.disable()  # See `main.main`.
    to_scenario = os.dup(1)
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    code, place = _check_syntax() if words == ["--check"] else (main.run(words), "")
    if code:
        import msgspec

        from kcluster.cli.framework import output
        from kcluster.wire.bus.control import Refused

        error = output.first_printed_error()
        hint = getattr(error, "hint", "")
        refused = Refused(f"{place}{error or f'exit code {code}'}", hint=hint, exit_code=code)
        os.write(to_scenario, msgspec.json.encode(refused))
    os._exit(code)


def _check_syntax() -> tuple[int, str]:
    """Return the exit code of the first command that cannot be parsed, and the words that name that
    command in an error. The exit code is 0 if all can be parsed."""
    import functools
    import json

    from kcluster.basics.command_hints import COMMANDS
    from kcluster.cli.framework import command_loader, parameters

    load_commands = functools.cache(command_loader.load_commands)
    for words in json.load(sys.stdin):
        root = load_commands(*words[:1])
        for _, command in parameters.commands_in(root):
            command.invoke = lambda context: None
        # With this root under every name, `run` builds none whose commands would really run.
        if code := main.run(words, dict.fromkeys(["", *COMMANDS], root)):
            return code, f"{' '.join(words)}: "
    return 0, ""


if __name__ == "__main__":
    run_step(sys.argv[1:])
