"""How the input is divided around a fault."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.scheduling.trial_planning import InputPhases

LINES = [("in", number) for number in range(5)]


@pytest.mark.parametrize(("begin", "end", "new_end"), [(1, 3, 3), (1, 5, 4), (3, 5, 4), (4, 5, 5)])
def test_input_follows_the_repair_unless_the_fault_would_have_none(begin, end, new_end):
    phases = InputPhases(LINES[:begin], LINES[begin:end], LINES[end:]).with_later_input()
    assert phases == InputPhases(LINES[:begin], LINES[begin:new_end], LINES[new_end:])
