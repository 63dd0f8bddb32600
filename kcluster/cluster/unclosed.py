"""Warns of a `Cluster` that a program has forgotten to close, as Python does for files."""

from __future__ import annotations

import warnings

from kcluster.cluster.user_warnings import caller_frame


def caller_location() -> str:
    """Return the file and line from which the user's program has called kcluster."""
    frame = caller_frame()
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


def warn_unclosed(cluster: object, created_at: str) -> None:
    """Emit a ResourceWarning for an unclosed cluster. `created_at` is where it was created."""
    text = f"unclosed {cluster!r}, created at {created_at}; it runs until this process exits"
    warnings.warn(text, ResourceWarning, stacklevel=3, source=cluster)
