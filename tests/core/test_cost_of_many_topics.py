"""A request for thousands of topics does not compute or encode all settings for each (INV-21)."""

from __future__ import annotations

from collections.abc import Callable

from kcluster.config.topics import TOPIC_SETTINGS
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import encode
from kcluster.wire.messages.create_topics import CreatableTopicConfig, CreateTopicsRequest
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.core.broker.harness import BrokerHarness
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import topic
from tests.support.line_count import lines_run


def lines_for_each_setting(cost: Callable[[int], int]) -> float:
    """Return the lines that one more topic costs, divided by the number of its settings. `cost`
    gives the lines for a number of topics."""
    cost(1)  # The first request imports its handler and generates its codec.
    return (cost(30) - cost(10)) / 20 / len(TOPIC_SETTINGS)


def test_describe_configs_describes_the_defaults_once() -> None:
    def cost(count: int) -> int:
        harness = BrokerHarness(1)
        names = [f"t{number}" for number in range(count)]
        for number, name in enumerate(names):
            retention = r.ConfigChanged(TOPIC_RESOURCE, name, "retention.ms", str(number))
            harness.commit_metadata(r.TopicCreated(name, bytes([number + 1] * 16)), retention)
        resources = [DescribeConfigsResource(TOPIC_RESOURCE, name, None) for name in names]
        request = DescribeConfigsRequest(resources=resources, include_synonyms=True)
        lines = lines_run(lambda: harness[1].send_request(request, 4))
        retentions = [
            config.value
            for result in harness[1].answer().results
            for config in result.configs
            if config.name == "retention.ms"
        ]
        assert retentions == [str(number) for number in range(count)]
        return lines

    assert lines_for_each_setting(cost) < 20


def test_create_topics_describes_the_defaults_once() -> None:
    def cost(count: int) -> int:
        controller = ControllerHarness()
        controller.join(1, 2, 3)
        topics = [
            topic(f"t{number}", 1, 3, configs=[CreatableTopicConfig("retention.ms", str(number))])
            for number in range(count)
        ]
        body = encode(CreateTopicsRequest(topics=topics), 7)
        forward = bus.Forward(1, CreateTopicsRequest.KEY, 7, "test", 1000)
        lines = lines_run(lambda: controller.receive(1, forward, payload=[body]))
        assert len(controller.image.topics) == count
        return lines

    assert lines_for_each_setting(cost) < 35
