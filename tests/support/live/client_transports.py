"""The ways in which the Python client reaches a live cluster."""

from __future__ import annotations

import itertools
import time
from dataclasses import dataclass, field
from typing import Any

import pytest

from kcluster.client import Admin
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.client_core.exchange import METADATA_VERSION
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.raw_connection import connect_any
from tests.support.waiting import wait_until

WAIT_LIMIT_S = 60
"""Apache Kafka makes the topic of groups with the first of them, which takes some seconds."""

_numbers = itertools.count()


@dataclass
class Way:
    name: str
    where: dict[str, Any]
    """What our client is told."""
    bootstrap: str
    """For stock clients."""
    admin: Admin
    topics: list[str] = field(default_factory=list)

    def topic(self, num_partitions: int = 1, **configs: str) -> str:
        name = f"suite-{time.time_ns() % 10**10}-{next(_numbers)}"
        self.admin.create_topic(name, num_partitions, configs=configs)
        self.topics.append(name)
        wait_until(lambda: self._is_ready(name), "the topic has leaders")
        return name

    def wants(self, api: int) -> None:
        """Skips the test where the brokers do not serve this API."""
        with connect_any(parse_bootstrap(self.bootstrap)) as connection:
            served = connection.ask(ApiVersionsRequest(), ApiVersionsResponse, 0)
        if api not in [api_versions.api_key for api_versions in served.api_keys]:
            pytest.skip(f"the brokers do not serve API {api}")

    def _is_ready(self, name: str) -> bool:
        """As every broker says: the brokers of Apache Kafka hear of a topic one after the other."""
        for broker in self.admin.broker_ids():
            topics = self.admin.ask(
                MetadataRequest(
                    topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=False
                ),
                broker,
                METADATA_VERSION,
            ).topics
            if topics[0].error_code or not all(
                p.leader_id >= 0 and len(p.isr_nodes) == len(p.replica_nodes)
                for p in topics[0].partitions
            ):
                return False
        return True
