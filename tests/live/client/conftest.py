"""Ways to a cluster that the whole suite takes, one after the other.

zeromq   a cluster of ours by its name        tcp   the same by its address
kafka    Apache Kafka, at KCLUSTER_TEST_KAFKA (host:port); skipped where there is none
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any

import pytest

from kcluster.client import Admin
from tests.support.live.client_transports import Way


@pytest.fixture(params=["zeromq", "tcp", "kafka"])
def way(request: pytest.FixtureRequest) -> Iterator[Way]:
    name: str = request.param
    if name == "kafka":
        bootstrap = os.environ.get("KCLUSTER_TEST_KAFKA", "")
        if not bootstrap:
            pytest.skip("they need an Apache Kafka in KCLUSTER_TEST_KAFKA=HOST:PORT")
        where: dict[str, Any] = {"bootstrap_servers": bootstrap}
    else:
        cluster = request.getfixturevalue("cluster")
        bootstrap = cluster.bootstrap
        where = {"cluster": cluster.name} if name == "zeromq" else {"bootstrap_servers": bootstrap}
    with Admin(**where) as admin:
        route = Way(name, where, bootstrap, admin)
        yield route
        if route.topics:
            admin.delete_topics(*route.topics)
