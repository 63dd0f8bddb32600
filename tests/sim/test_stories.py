"""Every story in tests/stories has the output that is written in it.

With `KCLUSTER_REWRITE=1`, the new output is written into the stories. Read the difference before
you commit it.
"""

import os
from pathlib import Path

import pytest

from tests.support.sim.story_runner import StoryRunner

STORY_FILES = sorted((Path(__file__).parent.parent / "stories").glob("*.txt"))


@pytest.mark.parametrize("path", STORY_FILES, ids=lambda path: path.stem)
def test_a_story_has_the_expected_output(path):
    before = path.read_text()
    after = StoryRunner().run(before)
    if os.environ.get("KCLUSTER_REWRITE"):
        path.write_text(after)
    else:
        assert after == before
