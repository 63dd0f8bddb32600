"""Tries whether a client can authenticate."""

from __future__ import annotations

from kcluster.errors import ErrorCode
from tests.support.live.clusters import LiveCluster
from tests.support.live.raw_authentication import RawClient


def signs_in(cluster: LiveCluster, user: str, password: str) -> bool:
    client = RawClient(cluster.bootstrap.split(",")[0])
    client.begin(user, password)
    error = client.end()
    client.close()
    assert error in (ErrorCode.NONE, ErrorCode.SASL_AUTHENTICATION_FAILED)
    return not error
