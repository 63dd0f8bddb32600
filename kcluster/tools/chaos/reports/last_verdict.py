"""Stores the last verdict, so that `kcluster chaos report` can show it again.

<data home>/.verdict.json                 the last one of all
<cluster directory>/logs/verdict.json     the last one about this cluster
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.errors import NotFound, UsageError
from kcluster.supervisor_client.cluster_file import has_cluster
from kcluster.supervisor_client.directories import cluster_directory, data_home
from kcluster.world.durable_files import replace_file

if TYPE_CHECKING:
    from kcluster.tools.chaos.reports.run_report import RunReport

FILE: Final = "verdict.json"

_is_step = False


def run_as_step() -> None:
    """Leave the stored reports alone from now on. This process is a step of a scenario, so the last
    run is that of the scenario."""
    global _is_step  # noqa: PLW0603 - such a process runs one command
    _is_step = True


def discard_report(cluster: str | None) -> None:
    """Remove the last report of all, and the one about this cluster. A run does that when it
    begins, so that an older report is not taken for its own if it ends without one."""
    if _is_step:
        return
    for path in (_report_path(None), _report_path(cluster)):
        with contextlib.suppress(OSError):  # `save_report` reports a file that cannot be changed.
            path.unlink()


def save_report(report: RunReport, cluster: str | None) -> str:
    """Store the report in place of the previous report. `cluster` is None unless the run was about
    a cluster of this machine. Returns why the report was not stored, or ""."""
    from kcluster.tools.chaos.reports.json_fields import as_json  # noqa: PLC0415 - a run begins sooner without it

    if _is_step:
        return ""
    content = msgspec.json.encode(as_json(report))
    try:
        data_home().mkdir(parents=True, exist_ok=True)
        replace_file(_report_path(None), content, durable=False)
        # A temporary cluster may have ended.
        if cluster is not None and has_cluster(cluster_directory(cluster)):
            replace_file(_report_path(cluster), content, durable=False)
    except OSError as error:
        return f"the verdict could not be stored: {error}"
    return ""


def load_report(cluster: str | None) -> RunReport:
    """Return the last report about this cluster, or about any cluster if `cluster` is None. Raises
    UsageError if there is none."""
    from kcluster.tools.chaos.reports.json_fields import from_json  # noqa: PLC0415 - as above

    path = _report_path(cluster)
    try:
        return from_json(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        where = "" if cluster is None else f" about cluster {cluster}"
        why = (
            "kcluster load, kcluster chaos run and kcluster kill-broker --check store one at their"
            " end; none has run, or the last one has failed before that or still runs"
        )
        raise NotFound(f"there is no verdict{where}", why, "kcluster load") from None
    except (OSError, msgspec.DecodeError) as error:
        raise UsageError(f"{path} cannot be read", str(error), "kcluster load") from error


def _report_path(cluster: str | None) -> Path:
    if cluster is None:
        return data_home() / f".{FILE}"
    return cluster_directory(cluster) / "logs" / FILE
