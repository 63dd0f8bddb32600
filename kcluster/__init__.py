"""kcluster: a real, replicated, Kafka-compatible log cluster on one machine.

docs/internals/architecture.md describes the processes, the packages and the path of a produced
record.
"""

from __future__ import annotations

import importlib
import sys

from kcluster.old_names import MovedModuleFinder

TYPE_CHECKING = False  # not imported from `typing`, which would delay the start of each process
if TYPE_CHECKING:
    from typing import Any

    from kcluster.cluster import AsyncCluster, Cluster
    from kcluster.tools.trials.engine import run_trials

__version__ = "0.3.0"

__all__ = ["AsyncCluster", "Cluster", "run_trials"]


def __getattr__(name: str) -> Any:
    """Import the public classes when they are first used, so that server processes do not load
    them."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = "kcluster.tools.trials.engine" if name == "run_trials" else "kcluster.cluster"
    return getattr(importlib.import_module(module), name)


sys.meta_path.append(MovedModuleFinder)
