"""After any faults, the steps that `kcluster status` prints mend the cluster, and what it says of
reads and writes is true. `make test-advice` runs the cases side by side."""

from __future__ import annotations

import pytest

from tests.support.advice.cases import Case, all_cases
from tests.support.advice.run import run_case

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("case", all_cases(), ids=str)
@pytest.mark.expects_traceback("DiskError: .*metadata log")
def test_status_leads_back(case: Case) -> None:
    run_case(case)
