"""The end of a program that still runs when its scenario is over."""

from __future__ import annotations

import subprocess

import pytest

from kcluster.tools.chaos.scenarios import program


@pytest.mark.parametrize("trap", ["", "trap '' TERM;"])
def test_the_children_of_a_program_end_with_it(trap: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(program, "END_S", 0.05)
    script = f'sh -c "{trap} echo started; exec sleep 600"; true'
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as wrapper:
        assert wrapper.stdout is not None
        wrapper.stdout.readline()
        assert program.end_program(wrapper) is None
        assert wrapper.stdout.read() == b"", "the pipe ends when the child has ended"
