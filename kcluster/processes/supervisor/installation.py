"""Notices when the Python packages from which a cluster was started are changed or deleted.

The cluster goes on with its copy of kcluster (`basics/code_copy.py`). Other packages have native
libraries, which cannot be loaded from such a copy. Servers import several of them only at their
first use, because they need much memory. So a server fails when such a package has been deleted,
and `status` and `doctor` have to name that cause.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

import kcluster
from kcluster.basics import clock
from kcluster.basics.code_copy import FileVersion, file_version, installed_copy
from kcluster.wire.bus.control import PackageChanges

SERVER_PACKAGES: Final = (
    "backports.zstd", "cramjam", "cryptography", "fastcrc", "msgspec", "platformdirs", "psutil",
    "re2", "zmq",
)  # fmt: skip
"""The packages that servers import."""

REGISTRY_PACKAGES: Final = ("google.protobuf", "grpc_tools", "jsonschema")
"""The further packages that the schema registry imports."""

CHECK_AGAIN_MS: Final = 1000
"""A check takes some milliseconds, so its result is used for this long."""


class InstallationWatch:
    """Compares the installed packages with those of the time when it was created."""

    def __init__(self, *, has_registry: bool) -> None:
        names = SERVER_PACKAGES + REGISTRY_PACKAGES if has_registry else SERVER_PACKAGES
        paths = {name: _find_package(name) for name in names}
        self._copy = installed_copy()
        if self._copy is None:
            paths["kcluster"] = kcluster.__file__
        self._files: dict[str, tuple[str, FileVersion | None]] = {
            name: (path, file_version(path)) for name, path in paths.items() if path is not None
        }
        """By the name of a package: one of its files, and the first version of that file."""
        self._changes = PackageChanges()
        self._checked_ms = clock.monotonic_ms()

    def changes(self) -> PackageChanges:
        if clock.monotonic_ms() - self._checked_ms >= CHECK_AGAIN_MS:
            self._changes = self._check()
            self._checked_ms = clock.monotonic_ms()
        return self._changes

    def _check(self) -> PackageChanges:
        changed = ["kcluster"] if self._copy is not None and self._copy.is_outdated() else []
        missing = []
        for name, (path, first_version) in self._files.items():
            version = file_version(path)
            if version is None:
                missing.append(name)
            elif version != first_version:
                changed.append(name)
        return PackageChanges(changed=changed, missing=missing)


def _find_package(name: str) -> str | None:
    """Return the path of a package's `__init__.py` without importing the package, or None."""
    candidates = (Path(directory, *name.split("."), "__init__.py") for directory in sys.path)
    return next((str(path) for path in candidates if file_version(str(path))), None)
