"""Any input of `produce` and of `kafka-console-producer`, cut into blocks at any places, stores the
same records as with an earlier release, or gets the same error."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from kcluster import Cluster
from tests.compat.previous.test_python_api import HERE, PACKAGE, run_python
from tests.support.pages import ROOT

pytestmark = [pytest.mark.compat(target="previous"), pytest.mark.timeout(1200)]

SEEDS = os.environ.get("KCLUSTER_TEST_SEEDS", "300")


def test_the_same_records_are_stored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    results = []
    with Cluster(brokers=1) as cluster:
        for package in (PACKAGE, ROOT):
            words = ["-P", HERE / "cut_inputs.py", cluster.bootstrap, "0", SEEDS]
            result = run_python(tmp_path, *words, package=package)
            assert result.returncode == 0, result.stdout[-2000:]
            results.append([json.loads(line) for line in result.stdout.splitlines()])
    released, ours = results
    assert len(ours) == int(SEEDS)
    assert {code for _, _, code, *_ in ours} > {0}, "some inputs have to be refused"
    for expected, actual in zip(released, ours, strict=True):
        assert actual == expected
