"""Says which release of kcluster this is, and from which commit, if the installation knows that."""

from __future__ import annotations

import contextlib
import json
import subprocess
from pathlib import Path
from typing import Final

import kcluster

COMMIT_CHARACTERS: Final = 8
GIT_TIMEOUT_S: Final = 5


def describe_release(root: Path = Path(kcluster.__file__).parents[1]) -> str:
    """`root` is the directory that has the package: a clone, or site-packages."""
    commit = _commit_of_clone(root) if (root / ".git").exists() else _commit_of_installation(root)
    details = f" (commit {commit[:COMMIT_CHARACTERS]})" if commit else ""
    return f"kcluster {kcluster.__version__}{details}"


def _commit_of_clone(root: Path) -> str:
    command = ["git", f"--git-dir={root / '.git'}", "rev-parse", "--verify", "HEAD"]
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        return subprocess.check_output(
            command, stderr=subprocess.DEVNULL, text=True, timeout=GIT_TIMEOUT_S
        ).strip()
    return ""


def _commit_of_installation(root: Path) -> str:
    """An installer records the commit if it was given a git address (PEP 610)."""
    file = root / f"kcluster-{kcluster.__version__}.dist-info" / "direct_url.json"
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        return str(json.loads(file.read_bytes())["vcs_info"]["commit_id"])
    return ""
