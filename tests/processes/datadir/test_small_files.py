"""A small file is replaced completely, or not at all."""

import resource
from pathlib import Path

import pytest

from kcluster.world.durable_files import replace_file


def test_the_old_file_stays_if_only_a_part_of_the_new_one_fits(tmp_path: Path) -> None:
    replace_file(path := tmp_path / "cluster.json", b"old")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (10, limits[1]))
    try:
        with pytest.raises(OSError, match="too large"):
            replace_file(path, b"longer than ten bytes")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert path.read_bytes() == b"old"
