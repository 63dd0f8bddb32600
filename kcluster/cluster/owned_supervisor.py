"""`OwnedSupervisor`: starts and ends the processes of a `Cluster` that belongs to this program."""

from __future__ import annotations

import warnings
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from kcluster.basics.forks import ProcessBound, watch_for_fork
from kcluster.cluster import starting
from kcluster.cluster.spec import ClusterSpec
from kcluster.cluster.user_warnings import caller_frame
from kcluster.errors import UsageError
from kcluster.processes.launch import SupervisorProcess
from kcluster.supervisor_client.option_names import start_hint, use_option_spelling


class OwnedSupervisor(ProcessBound):
    """A supervisor that this program has started, and the server of its cluster's metrics."""

    directory: Path
    """The directory of the cluster's data, which the supervisor names when the cluster is up."""

    def __init__(self, spec: ClusterSpec, metrics_port: int | None) -> None:
        """Start the cluster, and create its topics, users and so on. Raises UsageError."""
        self.metrics_url = ""
        self._spec: Final = spec
        self._created_at: Final = _caller_location()
        self._is_running = False
        self._metrics_server: Final = ExitStack()
        self._process: Final = SupervisorProcess()
        watch_for_fork(self)
        try:
            with use_option_spelling(spec.reader):
                starting.start(spec, self._process, self._on_line)
            if metrics_port is not None:
                self._serve_metrics(metrics_port)
        except BaseException:
            self.close()
            raise

    def _on_line(self, line: starting.Line) -> None:
        if line["type"] == "Running":
            raise UsageError(
                f"cluster {self._spec.name} is already running",
                f"its data is in {line['directory']}",
                start_hint(name="OTHER"),
            )
        if line["event"] == "up":
            self.directory = Path(line["text"])
            self._is_running = True

    def _serve_metrics(self, port: int) -> None:
        from kcluster.observe.metrics_server import serve_metrics  # noqa: PLC0415 - rarely needed

        server = serve_metrics(self._spec.name, port)
        self.metrics_url, _ = self._metrics_server.enter_context(server)

    def close(self) -> None:
        """End all processes, and wait until they have exited.

        In a forked child process, this does nothing."""
        if self._is_forked_copy:
            return
        if self._is_running:
            self._is_running = False
            self._metrics_server.close()
            # Data that is deleted needs no clean shutdown.
            self._process.write(b"kill" if self._spec.directory is None else b"stop")
            for _ in self._process.read_lines():
                pass
            self._process.wait()
        self._process.close()

    def warn_if_unclosed(self, cluster: object) -> None:
        """Emit a ResourceWarning about `cluster` if it still runs, as Python does for files."""
        if self._is_running and not self._is_forked_copy:
            text = (
                f"unclosed {cluster!r}, created at {self._created_at};"
                " it runs until this process exits"
            )
            warnings.warn(text, ResourceWarning, stacklevel=3, source=cluster)

    def _after_fork_in_child(self) -> None:
        super()._after_fork_in_child()
        # The supervisor ends when the last process closes this pipe, and that process must be the
        # parent.
        self._process.close()


def _caller_location() -> str:
    """Return the file and line from which the user's program has called kcluster."""
    frame = caller_frame()
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"
