"""Checks that a client has lost nothing while brokers were killed."""

from __future__ import annotations

from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.killing import Writer


def assert_clean(cluster: LiveCluster, writer: Writer) -> None:
    found = killing.audit(cluster.bootstrap, writer)
    assert found.is_clean, found
    assert writer.failures == []
    assert found.read >= len(writer.acknowledged) > 0
