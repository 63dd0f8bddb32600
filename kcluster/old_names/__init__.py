"""This package keeps the Python names and import paths of earlier releases working.
tests/released_names.txt lists them all.

    renamed         the old names of classes, methods and arguments
    moved_modules   the old paths of modules
    cluster_wording the old attribute `Cluster.wording`
    overrides       calls a `flush` or `poll` that a program has overridden with an old signature

Each process imports this file, so it loads nothing else until a program uses an old path.
"""

from __future__ import annotations

import importlib

TYPE_CHECKING = False  # not imported from `typing`, which would delay the start of each process
if TYPE_CHECKING:
    from typing import Any


class MovedModuleFinder:
    """Python asks this finder last, for modules that do not exist."""

    @staticmethod
    def find_spec(name: str, *_: object, **__: object) -> Any:
        if not name.startswith("kcluster."):
            return None
        return importlib.import_module("kcluster.old_names.moved_modules").find_moved_module(name)
