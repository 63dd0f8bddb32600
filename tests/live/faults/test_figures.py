"""Each figure of `kcluster status`, the Overview and the page of groups is what clients, the files
or /proc give. `make test-advice` runs the cases side by side."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.advice.figures.run import STATES, State, sweep
from tests.support.live.terminals import Terminal, terminal

__all__ = ["terminal"]

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home")]

CASES = [
    pytest.param(
        state,
        marks=pytest.mark.extended if state == State("kill") else pytest.mark.long(target="advice"),
    )
    for state in STATES
]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("state", CASES, ids=str)
def test_each_figure_agrees_with_its_witness(
    state: State, terminal: Callable[..., Terminal]
) -> None:
    disagreements = sweep(state, terminal)
    assert not disagreements, "\n".join(disagreements)
