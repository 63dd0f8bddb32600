"""Imitates a slow file system, such as a Windows drive in WSL.

The text of this file is appended to `kcluster/__init__.py`, because servers start without `site`.
Each later `stat` and `open` below the directory that contains kcluster then takes 6 ms.
"""


def _slow_down_files() -> None:
    import os
    import posix
    import sys
    import time

    slow_directory = __file__.rsplit("/", 2)[0]
    real_stat = posix.stat

    def wait_for(path):
        if str(path).startswith(slow_directory):
            time.sleep(0.006)

    def stat(path, **options):
        wait_for(path)
        return real_stat(path, **options)

    def on_audit_event(event, arguments):
        if event in ("open", "os.scandir", "os.listdir"):
            wait_for(arguments[0])

    # Python's import system calls `posix.stat`.
    posix.stat = stat
    os.stat = stat
    sys.addaudithook(on_audit_event)


_slow_down_files()
