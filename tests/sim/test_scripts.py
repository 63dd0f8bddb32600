"""Every story in tests/scripts has the output that is written in it.

With `KCLUSTER_REWRITE=1`, the new output is written into the scripts. Read the difference before
you commit it.
"""

import os
from pathlib import Path

import pytest

from tests.support.sim.script import Script

SCRIPTS = sorted((Path(__file__).parent.parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_a_story_has_the_expected_output(path):
    before = path.read_text()
    after = Script().run(before)
    if os.environ.get("KCLUSTER_REWRITE"):
        path.write_text(after)
    else:
        assert after == before
