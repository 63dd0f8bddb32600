"""The trials of `kcluster test-app` find the bug of one service, and none in the other.

pip install pytest confluent-kafka git+ADDRESS    # the address of this repository
pytest examples/shipping
"""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

import kcluster
from kcluster.errors import CheckFailed

HERE = Path(__file__).parent
INPUTS = {"orders": str(HERE / "orders.jsonl")}


def test_the_fixed_service_loses_no_order() -> None:
    kcluster.run_trials([sys.executable, str(HERE / "shipping_fixed.py")], INPUTS)


def test_the_service_with_automatic_commits_loses_orders() -> None:
    with pytest.raises(CheckFailed, match="at-least-once failed in hold-one: lost"):
        kcluster.run_trials(
            [sys.executable, str(HERE / "shipping.py")], INPUTS, trials=["hold-one"]
        )
