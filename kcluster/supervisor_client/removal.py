"""Removes the directory of an ephemeral cluster whose supervisor was killed."""

from __future__ import annotations

import contextlib
from typing import Final

from kcluster.basics import clock
from kcluster.supervisor_client.deletion import DeletionPermit

PAUSES_S: Final = (0.01, 0.02, 0.04, 0.08, 0.16)
"""The backoff times between attempts to remove a directory."""

REMOVED_LAST: Final = ("cluster.json", "lock")
"""If a removal is killed, these files show the next start that it may go on. That start would also
take a directory without a lock file for one that is still in use."""


def remove_cluster_directory(permit: DeletionPermit) -> None:
    """Remove the directory with all files.

    An attempt can fail, because a server that is just being killed may still create files."""
    from kcluster.world.disk import delete_tree  # noqa: PLC0415, TID251 - rare, and with a permit

    directory = permit.directory
    for pause_s in PAUSES_S:
        with contextlib.suppress(OSError):
            for path in directory.iterdir():
                if path.name not in REMOVED_LAST:
                    delete_tree(str(path))
            for name in REMOVED_LAST:
                (directory / name).unlink(missing_ok=True)
            delete_tree(str(directory))
        if not directory.exists():
            return
        clock.sleep(pause_s)
