"""The end of a program that runs in the foreground, as under `kcluster run` and `chaos run`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from contextlib import closing

import pytest

from kcluster.processes import user_programs
from kcluster.world.process_table import is_alive


@pytest.mark.parametrize("trap", ["", "trap '' TERM;"])
def test_the_children_of_a_program_end_with_it(trap: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_programs, "END_S", 0.05)
    words = ["sh", "-c", f'sh -c "{trap} echo started; exec sleep 600"; true']
    with (
        closing(user_programs.ProgramRunner()) as runner,
        runner.start(words, os.environ, in_foreground=True, stdout=subprocess.PIPE) as wrapper,
    ):
        assert os.getpgid(wrapper.pid) == os.getpgrp()
        wrapper.stdout.readline()
        assert runner.terminate(wrapper) is None
        assert wrapper.stdout.read() == b"", "the pipe ends when the child has ended"


@pytest.mark.parametrize(
    ("on_sigterm", "code"),
    [
        ("lambda *_: os._exit(1)", 1),
        ("lambda *_: os._exit(0)", 0),
        ("lambda *_: os._exit(137)", 137),
        ("lambda *_: os.kill(os.getpid(), signal.SIGUSR1)", 128 + signal.SIGUSR1),
        ("lambda *_: os._exit(143)", None),
        ("signal.SIG_DFL", None),
        ("signal.SIG_IGN", None),
    ],
)
def test_a_stopped_program_keeps_an_exit_code_that_does_not_only_name_our_signal(
    on_sigterm: str, code: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    if on_sigterm == "signal.SIG_IGN":
        monkeypatch.setattr(user_programs, "END_S", 0.05)
    script = (
        f"import os, select, signal; signal.signal(signal.SIGTERM, {on_sigterm})\n"
        "print(flush=True)\n"
        "while True: select.select([], [], [], 0.05)"
    )
    words = [sys.executable, "-c", script]
    with (
        closing(user_programs.ProgramRunner()) as runner,
        runner.start(words, os.environ, in_foreground=True, stdout=subprocess.PIPE) as program,
    ):
        program.stdout.readline()
        assert runner.terminate(program) == code


def test_a_program_that_ends_by_itself_may_leave_a_daemon() -> None:
    words = ["sh", "-c", "sleep 600 > /dev/null & echo $!; exit 3"]
    with (
        closing(user_programs.ProgramRunner()) as runner,
        runner.start(words, os.environ, in_foreground=True, stdout=subprocess.PIPE) as program,
    ):
        daemon = int(program.stdout.read())
        program.wait()
        assert runner.terminate(program) == 3
    assert is_alive(daemon)
    os.kill(daemon, signal.SIGKILL)
