"""The secret from which brokers make up the salts of unknown users."""

from __future__ import annotations

import stat
from pathlib import Path

from kcluster.processes.servers.authentication import SECRET_BYTES, load_salt_secret


def test_a_cluster_keeps_a_secret_that_only_its_owner_can_read(tmp_path: Path) -> None:
    directory = tmp_path / "security"
    assert (
        load_salt_secret(directory)
        == load_salt_secret(directory)
        != load_salt_secret(tmp_path / "other")
    )
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert stat.S_IMODE((directory / "salts.key").stat().st_mode) == 0o600


def test_a_secret_that_a_crash_has_cut_short_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "salts.key").write_bytes(b"a")
    secret = load_salt_secret(tmp_path)
    assert len(secret) == SECRET_BYTES
    assert load_salt_secret(tmp_path) == secret
