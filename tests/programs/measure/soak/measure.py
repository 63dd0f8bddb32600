"""What a cluster holds of its machine at one moment, by process and by directory."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import psutil

from kcluster.world.trace_log import LOG_BYTES
from tests.programs.measure.soak.growth import Sample

MIB = 1 << 20


def of_processes(supervisor: int) -> Sample:
    """The supervisor and all that it has started. Processes of one name are added up, so that
    leftover ones are seen."""
    parent = psutil.Process(supervisor)
    sample: Sample = {}
    for process in (parent, *parent.children(recursive=True)):
        # One that ends meanwhile, as compactors do, holds nothing any more.
        with contextlib.suppress(psutil.NoSuchProcess), process.oneshot():
            figures = {
                "processes": 1,
                "memory": process.memory_full_info().uss / MIB,
                "descriptors": process.num_fds(),
                "threads": process.num_threads(),
            }
            held = sample.setdefault(process.name().removeprefix("kc-"), {})
            for name, value in figures.items():
                held[name] = held.get(name, 0) + value
    return dict(sorted(sample.items()))


def of_directories(root: Path) -> Sample:
    """Each directory of a cluster, with everything in it. Logs may grow up to their bound: of these
    only what lies beyond it counts."""
    places = sorted(path for path in root.iterdir() if path.is_dir())
    sample = {f"{path.name}/": of_directory(path) for path in places}
    beyond = [path.stat().st_size - LOG_BYTES for path in (root / "logs").iterdir()]
    sample["logs/"]["disk"] = sum(size for size in beyond if size > 0) / MIB
    return sample


def of_directory(directory: Path) -> dict[str, float]:
    files = blocks = 0
    for place, directories, names in os.walk(directory):
        files += len(directories) + len(names)
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # deleted meanwhile
                blocks += (Path(place) / name).lstat().st_blocks
    return {"files": files, "disk": blocks * 512 / MIB}
