"""Runs the commands and the Python code of a page as they are written.

The blocks of a page run in their order, in one shell, with a home of their own: clusters of the
same name elsewhere are not touched. A page that does not start a cluster is given one. Blocks that
are marked `no-run` are left out.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

from tests.support import commands, forked_python
from tests.support.pages import Block, blocks


def runnable_blocks(page: Path) -> list[Block]:
    return [block for block in blocks(page) if block.runs and block.language in ("sh", "python")]


def _script(page: list[Block]) -> str:
    lines = ["set -e -o pipefail", 'eval "$(kcluster env --shell bash 2>/dev/null)" || true']
    if not any("kcluster up" in block.text for block in page):
        lines.insert(1, "kcluster up --detach --quiet")
    for block in page:
        if block.language == "python":
            lines += ['eval "$(kcluster env --shell bash)"', f"python - <<'END'\n{block.text}END"]
        else:
            assert block.language == "sh", block
            lines += ["set -x", block.text, "{ set +x; } 2>/dev/null"]
    return "\n".join(lines)


def check_blocks_run(page_blocks: list[Block], folder: Path) -> None:
    programs = folder / "bin"
    programs.mkdir()
    # In a fork, a bare `import kcluster` would also give the modules that the server has imported.
    is_bare = any("import kcluster\n" in block.text for block in page_blocks)
    python = [sys.executable] if is_bare else forked_python.python()
    for name, words in ("kcluster", commands.program()), ("python", python):
        (programs / name).write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
        (programs / name).chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{programs}:{os.environ['PATH']}",
        "KCLUSTER_HOME": str(folder / "data"),
        "XDG_CONFIG_HOME": str(folder / "config"),
        "KCLUSTER_UP_ANY_PORT": "1",
        "KCLUSTER_SIM_FAULT_MS": "500",  # tests of the simulator run whole seeds
    }
    try:
        result = subprocess.run(
            ["bash", "-c", _script(page_blocks)],
            cwd=folder,
            env=environment,
            capture_output=True,
            text=True,
            timeout=200,
            check=False,
        )
        assert result.returncode == 0, f"{result.stdout}\n{result.stderr}"
    finally:
        subprocess.run(
            [programs / "kcluster", "down", "--all", "--force"],
            env=environment,
            capture_output=True,
            check=False,
        )
