"""The version has the commit only where the installation knows it."""

from __future__ import annotations

import subprocess

import pytest

from kcluster import __version__
from kcluster.basics.release import describe_release

PLAIN = f"kcluster {__version__}"


def test_a_clone_has_its_commit_and_a_directory_in_another_clone_has_none(tmp_path):
    git = ["git", "-C", str(tmp_path), "-c", "user.name=a", "-c", "user.email=a@b.test"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    assert describe_release(tmp_path) == PLAIN
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message=a"], check=True)
    commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)
    assert describe_release(tmp_path) == f"{PLAIN} (commit {commit[:8]})"
    (tmp_path / "site-packages").mkdir()
    assert describe_release(tmp_path / "site-packages") == PLAIN


@pytest.mark.parametrize(
    ("record", "details"),
    [
        ('{"vcs_info": {"commit_id": "0123456789"}}', " (commit 01234567)"),
        ('{"dir_info": {}}', ""),
        ("damaged", ""),
    ],
)
def test_an_installation_from_a_git_address_has_its_commit(tmp_path, record, details):
    metadata = tmp_path / f"kcluster-{__version__}.dist-info"
    metadata.mkdir()
    (metadata / "direct_url.json").write_text(record)
    assert describe_release(tmp_path) == PLAIN + details
