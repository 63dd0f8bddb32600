"""A slow or frozen disk delays its broker, and nothing else goes wrong because of it, even under
load and with a second fault. `make test-advice` runs the cases side by side."""

from __future__ import annotations

import pytest

from tests.support.advice.slow_disks.cases import Case, all_cases
from tests.support.advice.slow_disks.run import run_case

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("case", all_cases(), ids=str)
def test_a_slow_disk_only_delays_its_broker(case: Case) -> None:
    run_case(case)
