"""`python -m tests.support.live.counted_syncs MODULE ARGUMENT...` runs the module, and lists the
syncs of its process and of the processes that it forks.

Each sync adds a line to the file that the variable `LIST` names: `loop` or `thread`.
"""

import os
import runpy
import sys
import threading
from pathlib import Path

LIST = "KCLUSTER_TEST_SYNCS"


def note_sync(fd):
    is_in_loop = threading.current_thread() is threading.main_thread()
    with Path(os.environ[LIST]).open("a") as file:
        file.write("loop\n" if is_in_loop else "thread\n")


if __name__ == "__main__":
    os.fsync = note_sync
    os.fdatasync = note_sync
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
