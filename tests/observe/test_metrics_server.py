"""The metrics endpoint refuses web pages of other sites."""

from __future__ import annotations

import contextlib
import http.client
import threading

import pytest
from prometheus_client import CollectorRegistry

from kcluster.observe.metrics_server import _MetricsServer


@pytest.mark.parametrize(
    ("host", "agent", "status"),
    [
        ("other.example:9404", "Mozilla/5.0", 403),
        ("localhost:9404", "Mozilla/5.0", 200),
        ("127.0.0.1:9404", "Mozilla/5.0", 200),
        ("host.docker.internal:9404", "Prometheus/3.1.0", 200),
    ],
)
def test_only_a_browser_under_a_foreign_name_is_refused(host: str, agent: str, status: int) -> None:
    with _MetricsServer("127.0.0.1", 0, CollectorRegistry()) as server:
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.server_port)) as web:
            web.request("GET", "/metrics", headers={"Host": host, "User-Agent": agent})
            with web.getresponse() as response:
                assert response.status == status
                response.read()
        thread.join()
