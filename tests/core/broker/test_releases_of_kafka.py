"""The APIs, features and settings of a cluster that is like a release of Apache Kafka.

The expected values are those of real brokers; `make test-kafkas` compares all of them.
"""

from __future__ import annotations

import pytest

from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS, Settings
from kcluster.config.groups import GROUP_SETTINGS
from kcluster.config.like_kafka import KAFKA_DEFAULTS, definitions_of
from kcluster.config.releases import RELEASES, parse_release
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.codec.message import decode
from kcluster.wire.messages import incremental_alter_configs as alter
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from kcluster.wire.messages.metadata import MetadataRequest
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from kcluster.wire.offered_apis import offered_apis
from tests.support.core.broker.harness import BrokerHarness
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward

HELLO = ApiVersionsRequest(client_software_name="a", client_software_version="1")
SINCE_4_2 = {"group": 1, "streams": 1, "transaction": 2}


def respond(harness, request, version):
    harness[1].send_request(request, version)
    return harness[1].answer()


def described(harness, kind, name):
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name)
    request = DescribeConfigsRequest(resources=[resource])
    [result] = respond(harness, request, 4).results
    return result.error_code or {config.name: config.value for config in result.configs}


@pytest.mark.parametrize("text", ["3.9", "3.9.1", "v3.9.0", " V3.9\r\n", "3.9.x"])
def test_a_version_names_its_release(text):
    assert parse_release(text) == (3, 9)


@pytest.mark.parametrize("text", ["", "3", "3.5", "3.90", "3.9.", "3,9", "7.6.0", "latest"])
def test_other_versions_name_none(text):
    assert parse_release(text) is None


def test_the_newest_release_offers_all_that_kcluster_has():
    assert offered_apis(RELEASES[-1]) == APIS
    assert definitions_of(RELEASES[-1]).groups == GROUP_SETTINGS


@pytest.mark.parametrize(
    ("release", "highest", "features"),
    [
        ("3.6", (9, 15, None, None), {"metadata": 14}),
        ("3.7", (10, 16, 0, None), {"metadata": 19}),
        ("3.9", (11, 17, 0, None), {"metadata": 21}),
        ("4.0", (12, 17, 1, None), {"metadata": 25, "group": 1, "transaction": 2}),
        ("4.1", (13, 18, 1, 1), {"metadata": 27, "group": 1, "transaction": 2}),
        ("4.2", (13, 18, 1, 2), {"metadata": 29, "share": 1, **SINCE_4_2}),
        ("4.3", (13, 18, 1, 2), {"metadata": 30, "share": 1, **SINCE_4_2}),
        ("4.4", (13, 18, 1, 2), {"metadata": 33, "share": 2, **SINCE_4_2}),
    ],
)
def test_api_versions_lists_what_the_release_has(release, highest, features):
    """`highest` is for Produce, Fetch, ConsumerGroupHeartbeat and ShareFetch."""
    response = respond(BrokerHarness(like_kafka=release), HELLO, 3)
    listed = {api.api_key: api.max_version for api in response.api_keys}
    assert tuple(listed.get(key) for key in (0, 1, 68, 78)) == highest
    assert features == {
        feature.name.removesuffix(".version"): feature.max_version_level
        for feature in response.finalized_features
    }


def test_a_later_version_of_api_versions_gets_the_range_in_version_0():
    harness = BrokerHarness(like_kafka="3.6")
    harness[1].send_request(HELLO, 4)
    [reply] = harness[1].replies
    response = decode(ApiVersionsResponse, bytes(reply.parts[0])[8:], 0)
    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert [(api.api_key, api.max_version) for api in response.api_keys] == [(18, 3)]


@pytest.mark.parametrize(
    ("request_", "version"),
    [(MetadataRequest(topics=[]), 13), (ConsumerGroupHeartbeatRequest(group_id="g"), 0)],
)
def test_a_request_that_the_release_lacks_closes_the_connection(request_, version):
    harness = BrokerHarness(like_kafka="3.6")
    harness[1].send_request(request_, version)
    assert (harness[1].closed, harness[1].answers()) == ([1], [])


def test_kafka_3_9_advertises_the_consumer_protocol_and_refuses_it():
    harness = BrokerHarness(like_kafka="3.9")
    response = respond(harness, ConsumerGroupHeartbeatRequest(group_id="g"), 0)
    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    [group] = respond(harness, ConsumerGroupDescribeRequest(group_ids=["g"]), 0).groups
    assert group.error_code == ErrorCode.UNSUPPORTED_VERSION


def test_share_groups_of_kafka_4_1_are_off_until_their_feature_is_raised():
    harness = BrokerHarness(like_kafka="4.1")
    request = ShareGroupHeartbeatRequest(group_id="g", member_id="m", subscribed_topic_names=["t"])
    assert respond(harness, request, 1).error_code == ErrorCode.UNSUPPORTED_VERSION
    harness.commit_metadata(r.FeatureChanged("share.version", 1))
    assert respond(harness, request, 1).error_code == ErrorCode.NOT_COORDINATOR


@pytest.mark.parametrize(
    ("release", "kind", "name", "value", "error"),
    [
        ("3.7", TOPIC_RESOURCE, "compression.gzip.level", "5", ErrorCode.INVALID_CONFIG),
        ("3.8", TOPIC_RESOURCE, "compression.gzip.level", "5", ErrorCode.NONE),
        ("3.9", TOPIC_RESOURCE, "message.format.version", "3.0", ErrorCode.NONE),
        ("4.0", TOPIC_RESOURCE, "message.format.version", "3.0", ErrorCode.INVALID_CONFIG),
        ("4.3", TOPIC_RESOURCE, "remote.copy.lag.ms", "5", ErrorCode.INVALID_CONFIG),
        ("", TOPIC_RESOURCE, "remote.copy.lag.ms", "5", ErrorCode.NONE),
        ("3.9", GROUP_RESOURCE, "consumer.session.timeout.ms", "50000", ErrorCode.INVALID_REQUEST),
        ("4.0", GROUP_RESOURCE, "consumer.session.timeout.ms", "50000", ErrorCode.NONE),
        ("4.0", GROUP_RESOURCE, "consumer.session.timeout.ms", "9000", ErrorCode.INVALID_CONFIG),
        ("4.2", GROUP_RESOURCE, "share.delivery.count.limit", "3", ErrorCode.INVALID_CONFIG),
        ("4.3", GROUP_RESOURCE, "share.delivery.count.limit", "3", ErrorCode.NONE),
        ("4.3", GROUP_RESOURCE, "errors.deadletterqueue.topic.name", "d", ErrorCode.INVALID_CONFIG),
        ("4.4", GROUP_RESOURCE, "errors.deadletterqueue.topic.name", "d", ErrorCode.NONE),
    ],
)
def test_a_setting_is_accepted_where_the_release_accepts_it(release, kind, name, value, error):
    controller = ControllerHarness(like_kafka=release)
    controller.join(1)
    controller.make_topic("t", [1])
    config = alter.AlterableConfig(name=name, config_operation=0, value=value)
    resource = alter.AlterConfigsResource(resource_type=kind, resource_name="t", configs=[config])
    request = alter.IncrementalAlterConfigsRequest(resources=[resource])
    assert forward(controller, request, 1).responses[0].error_code == error


def test_describe_configs_has_the_settings_and_defaults_of_the_release():
    harness = BrokerHarness(like_kafka="3.6", offsets_topic_num_partitions="7")
    harness.create([1])
    [topic] = harness[1].core.image.topics
    of_topic = described(harness, TOPIC_RESOURCE, topic)
    assert of_topic["message.timestamp.after.max.ms"] == str(2**63 - 1)
    assert of_topic["message.format.version"] == "3.0-IV1"
    assert "compression.gzip.level" not in of_topic
    of_broker = described(harness, BROKER_RESOURCE, "1")
    assert of_broker["broker.session.timeout.ms"] == "9000"
    assert of_broker["offsets.topic.num.partitions"] == "7"
    assert described(harness, GROUP_RESOURCE, "g") == ErrorCode.INVALID_REQUEST


def test_logs_have_the_bounds_of_timestamps_of_the_release():
    of_3, of_4 = (Settings({"like.kafka": release}).log_config({}) for release in ("3.9", "4.0"))
    assert (of_3.timestamp_after_max_ms, of_4.timestamp_after_max_ms) == (2**63 - 1, 3_600_000)


def test_each_default_that_differs_from_kafka_is_replaced_or_kept_on_purpose():
    kept_names = {"default.replication.factor", "max.connections", "queued.max.request.bytes"}
    differing = {
        name: definition.doc
        for name, definition in BROKER_SETTINGS.items()
        if "(Kafka: " in definition.doc
    }
    assert differing.keys() == KAFKA_DEFAULTS.keys() | kept_names
    assert all(f"(Kafka: {value})" in differing[name] for name, value in KAFKA_DEFAULTS.items())
    assert not any("(Kafka: " in definition.doc for definition in TOPIC_SETTINGS.values())
