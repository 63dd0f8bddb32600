"""Copies of objects in forked child processes are told so, however the child was forked."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import ctypes, os, sys
from kcluster.basics.forks import ProcessBound, watch_for_fork

class Client(ProcessBound):
    pass

client = Client()
watch_for_fork(client)
child = {fork}()
if child:
    assert not client._is_forked_copy
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
os._exit(7 if client._is_forked_copy else 1)
"""


@pytest.mark.parametrize("fork", ["os.fork", "ctypes.CDLL(None).fork"])
def test_a_copy_in_a_forked_process_knows_it(fork: str) -> None:
    """A server in C, such as uWSGI, calls `fork` without Python's hooks."""
    assert (
        subprocess.run([sys.executable, "-c", PROGRAM.format(fork=fork)], check=False).returncode
        == 7
    )
