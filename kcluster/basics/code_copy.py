"""Lets the processes of a cluster import kcluster from a copy that was made at the cluster's start.

Servers import most modules when they first need them. After `git pull` or a reinstall, they would
find no file, or one that does not fit the modules that they have. To import everything at the start
would cost time and memory. So the supervisor copies the source files into one file without a name,
which nobody else can change, and all its descendants keep that file open:

    source | source | ... | index: for each module, its path, its place here, and its version

While a file on disk still has the recorded version, Python loads it as usual, with its cached
bytecode. Otherwise the module is compiled from the copy.

This module imports nothing of kcluster, because a new interpreter runs it first (`bootstrap`).
"""

from __future__ import annotations

import contextlib
import marshal
import os
import sys
from collections.abc import Container, Iterator
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import CodeType

FileVersion = tuple[int, int]
"""The time of a file's last change in ns, and its size."""

Index = dict[str, tuple[str, int, FileVersion]]
"""By the name of a module: its path, the position of its source in the copy, and its version."""


class CodeCopy:
    """The copy of a package. As an entry of `sys.meta_path`, it finds the package's modules."""

    def __init__(self, fd: int, index_position: int) -> None:
        self.fd = fd
        self._index_position = index_position
        index_bytes = os.fstat(fd).st_size - index_position
        self._index: Index = marshal.loads(os.pread(fd, index_bytes, index_position))

    @classmethod
    def of_package(cls, name: str, directory: str, skipped: Container[str] = ()) -> CodeCopy:
        """Copy the modules of the package in this directory, except the subpackages whose full
        names are in `skipped`. Raises OSError."""
        index: Index = {}
        position = 0
        fd = _create_unnamed_file()
        try:
            with open(fd, "wb", buffering=1 << 16, closefd=False) as copy:
                for module, path in _list_modules(name, directory, skipped):
                    source, version = _read_file(path)
                    index[module] = (path, position, version)
                    position += copy.write(source)
                copy.write(marshal.dumps(index))
        except OSError:
            os.close(fd)
            raise
        return cls(fd, position)

    def install(self) -> None:
        """Let this process and its forks import from the copy."""
        sys.meta_path.insert(0, self)

    def bootstrap(self) -> str:
        """Return a line of Python that installs the copy in a new interpreter, which must inherit
        the descriptor `fd`."""
        _, position, (_, size) = self._index[__name__]
        return (
            f"import os, sys; module = sys.modules[{__name__!r}] = type(sys)({__name__!r});"
            f" exec(os.pread({self.fd}, {size}, {position}), vars(module));"
            f" module.CodeCopy({self.fd}, {self._index_position}).install()"
        )

    def files(self) -> list[tuple[str, FileVersion]]:
        """Return the path of each copied file, and the version that was copied."""
        return [(path, version) for path, _, version in self._index.values()]

    def find_spec(self, name: str, *_: object, **__: object) -> ModuleSpec | None:
        if name not in self._index:
            return None
        path, position, version = self._index[name]
        spec = ModuleSpec(name, _CopyLoader(name, path, self.fd, position, version), origin=path)
        spec.has_location = True
        directory, file_name = path.rsplit("/", 1)
        if file_name == "__init__.py":
            spec.submodule_search_locations = [directory]
        return spec


class _CopyLoader(SourceFileLoader):
    """Loads one module in the version that was copied."""

    def __init__(self, name: str, path: str, fd: int, position: int, version: FileVersion) -> None:
        super().__init__(name, path)
        self._fd = fd
        self._position = position
        self._version = version

    def get_code(self, fullname: str) -> CodeType | None:
        if file_version(self.path) == self._version:
            # The file may still change while it is being loaded.
            with contextlib.suppress(OSError, SyntaxError, ValueError, EOFError):
                code = super().get_code(fullname)
                if file_version(self.path) == self._version:
                    return code
        _, size = self._version
        return self.source_to_code(os.pread(self._fd, size, self._position), self.path)


def installed_copy() -> CodeCopy | None:
    """Return the copy from which this process imports. Only the processes of a cluster have one."""
    return next((finder for finder in sys.meta_path if isinstance(finder, CodeCopy)), None)


def file_version(path: str) -> FileVersion | None:
    """Return the version of a file, or None when it cannot be found."""
    try:
        status = os.stat(path)  # noqa: PTH116 - `Path` is slower
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size


def _read_file(path: str) -> tuple[bytes, FileVersion]:
    """Return the content of a file and its version, with half the system calls of `open`."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        status = os.fstat(fd)
        data = b""
        while len(data) < status.st_size and (part := os.read(fd, status.st_size)):
            data += part
    finally:
        os.close(fd)
    return data, (status.st_mtime_ns, len(data))


def _list_modules(
    package: str, directory: str, skipped: Container[str]
) -> Iterator[tuple[str, str]]:
    """Yield the name and the path of each module in a package and in its subpackages."""
    with os.scandir(directory) as entries:
        for entry in entries:
            name = entry.name.removesuffix(".py")
            if not name.isidentifier() or name == "__pycache__":
                continue
            if entry.name == "__init__.py":
                yield package, entry.path
            elif entry.name.endswith(".py"):
                yield f"{package}.{name}", entry.path
            elif entry.is_dir() and f"{package}.{name}" not in skipped:
                yield from _list_modules(f"{package}.{name}", entry.path, skipped)


def _create_unnamed_file() -> int:
    """Create a file that exists as long as a process has it open, and return its descriptor."""
    if hasattr(os, "memfd_create"):
        with contextlib.suppress(OSError):  # a sandbox may forbid it
            return int(os.memfd_create("kcluster-code"))
    import tempfile  # noqa: PLC0415 - takes 10 ms

    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())
