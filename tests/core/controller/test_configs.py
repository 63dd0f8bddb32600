"""AlterConfigs and IncrementalAlterConfigs of topics and brokers."""

from __future__ import annotations

import pytest

from kcluster.config import Settings
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.messages import alter_configs as ac
from kcluster.wire.messages import incremental_alter_configs as iac
from tests.support.core.controller.config_requests import APPEND, DELETE, SET, SUBTRACT, change
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3])
    return controller


def test_an_item_is_appended_to_the_default_list_of_a_group(controller: ControllerHarness) -> None:
    key = "streams.rack.aware.assignment.tags"
    assert (
        change(controller, (key, APPEND, "zone"), resource=GROUP_RESOURCE, name="g").error_code == 0
    )
    assert controller.image.config_overrides(GROUP_RESOURCE, "g") == {key: "zone"}


def test_topic_config_is_set_and_deleted(controller: ControllerHarness) -> None:
    assert change(controller, ("retention.ms", SET, "77")).error_code == 0
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {"retention.ms": "77"}
    assert change(controller, ("retention.ms", DELETE, None)).error_code == 0
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {}


def test_validate_only_changes_nothing(controller: ControllerHarness) -> None:
    assert change(controller, ("retention.ms", SET, "77"), validate_only=True).error_code == 0
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {}


def test_list_grows_and_shrinks_within_what_is_allowed(controller: ControllerHarness) -> None:
    assert change(controller, ("cleanup.policy", APPEND, "delete")).error_code == 0
    response = change(controller, ("cleanup.policy", APPEND, "tidy"))
    assert response.error_code == ErrorCode.INVALID_CONFIG


def test_with_an_empty_cleanup_policy_nothing_is_deleted_or_compacted(
    controller: ControllerHarness,
) -> None:
    assert change(controller, ("cleanup.policy", SUBTRACT, "delete")).error_code == 0
    overrides = controller.image.config_overrides(TOPIC_RESOURCE, "t")
    assert overrides == {"cleanup.policy": ""}
    config = Settings().log_config(overrides)
    assert not config.is_compacted and not config.applies_retention
    assert change(controller, ("cleanup.policy", APPEND, "compact")).error_code == 0
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {"cleanup.policy": "compact"}


def test_appending_to_a_setting_that_is_no_list_is_refused(controller: ControllerHarness) -> None:
    assert change(controller, ("retention.ms", APPEND, "1")).error_code == ErrorCode.INVALID_CONFIG


@pytest.mark.parametrize(
    ("key", "operation", "value", "code"),
    [
        ("no.such", SET, "1", ErrorCode.INVALID_CONFIG),
        ("retention.ms", SET, "soon", ErrorCode.INVALID_CONFIG),
        ("retention.ms", SET, None, ErrorCode.INVALID_REQUEST),
        ("retention.ms", 9, "1", ErrorCode.INVALID_REQUEST),
    ],
)
def test_bad_change_is_refused_with_a_reason(
    controller: ControllerHarness, key: str, operation: int, value: str | None, code: ErrorCode
) -> None:
    response = change(controller, ("segment.ms", SET, "9"), (key, operation, value))
    assert response.error_code == code and response.error_message
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {}, (
        "a resource changes whole or not"
    )


@pytest.mark.parametrize(
    ("resource", "name", "code"),
    [
        (TOPIC_RESOURCE, "nix", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        (BROKER_RESOURCE, "9", ErrorCode.BROKER_ID_NOT_REGISTERED),
        (BROKER_RESOURCE, "one", ErrorCode.BROKER_ID_NOT_REGISTERED),
        pytest.param(BROKER_RESOURCE, "9" * 5000, ErrorCode.BROKER_ID_NOT_REGISTERED, id="huge"),
        (8, "x", ErrorCode.INVALID_REQUEST),
    ],
)
def test_unknown_resource_is_refused(
    controller: ControllerHarness, resource: int, name: str, code: ErrorCode
) -> None:
    response = change(controller, ("retention.ms", SET, "1"), resource=resource, name=name)
    assert response.error_code == code


def test_a_cluster_wide_setting_is_the_default_of_topics(controller: ControllerHarness) -> None:
    changes = ("min.insync.replicas", SET, "2")
    assert change(controller, changes, resource=BROKER_RESOURCE, name="").error_code == 0
    topic = controller.core.image.topics["t"]
    assert controller.core.partitions.min_isr(topic) == 2


def test_settings_for_elections_cannot_differ_between_brokers(
    controller: ControllerHarness,
) -> None:
    response = change(
        controller, ("min.insync.replicas", SET, "2"), resource=BROKER_RESOURCE, name="1"
    )
    assert response.error_code == ErrorCode.INVALID_CONFIG


@pytest.mark.parametrize("later_release", ["3.9", "4.3"])
def test_the_lowest_min_isr_of_any_broker_decides_which_replicas_are_eligible(
    later_release: str,
) -> None:
    """Broker 1 commits records alone, so a replica that leaves its ISR may lack some (INV-2)."""
    earlier = ControllerHarness(like_kafka="3.9", min_insync_replicas="2")
    earlier.join(1, 2, 3)
    own_value = ("min.insync.replicas", SET, "1")
    assert change(earlier, own_value, resource=BROKER_RESOURCE, name="1").error_code == 0

    later = ControllerHarness(
        disk=earlier.disk, incarnation=2, like_kafka=later_release, min_insync_replicas="2"
    )
    later.incarnations = dict(earlier.incarnations)
    later.join(1, 2, 3)
    later.make_topic("t", [1, 2])
    later.die(2)
    assert (later.partition().isr, later.partition().elr) == ([1], [])


def test_a_static_setting_cannot_be_changed_at_run_time(controller: ControllerHarness) -> None:
    response = change(
        controller, ("broker.session.timeout.ms", SET, "5000"), resource=BROKER_RESOURCE, name=""
    )
    assert response.error_code == ErrorCode.INVALID_REQUEST


def test_lower_min_isr_clears_the_eligible_replicas(controller: ControllerHarness) -> None:
    """KIP-966: the high watermark may now move without these replicas."""
    change(controller, ("min.insync.replicas", SET, "3"))
    controller.die(3)
    assert controller.partition().elr == [3]
    change(controller, ("min.insync.replicas", SET, "2"))
    assert controller.partition().elr == []


def test_unclean_election_switched_on_elects_at_once(controller: ControllerHarness) -> None:
    controller.alter(1, [1])
    controller.die(1)
    assert controller.partition().leader == -1
    entry = ("unclean.leader.election.enable", SET, "true")
    configs = [iac.AlterableConfig(name=entry[0], config_operation=entry[1], value=entry[2])]
    resource = iac.AlterConfigsResource(resource_type=2, resource_name="t", configs=configs)
    from kcluster.wire.bus import servers as bus
    from kcluster.wire.codec.message import encode

    request = iac.IncrementalAlterConfigsRequest(resources=[resource])
    controller.receive(2, bus.Forward(1, 44, 1, None, 1000), payload=[encode(request, 1)])
    assert controller.partition().leader == 2
    assert controller.partition().recovering


def test_alter_configs_replaces_all_that_was_there(controller: ControllerHarness) -> None:
    change(controller, ("retention.ms", SET, "77"), ("segment.ms", SET, "5"))
    configs = [ac.AlterableConfig(name="segment.ms", value="6")]
    entry = ac.AlterConfigsResource(resource_type=2, resource_name="t", configs=configs)
    (response,) = forward(controller, ac.AlterConfigsRequest(resources=[entry]), 2).responses
    assert response.error_code == 0
    assert controller.image.config_overrides(TOPIC_RESOURCE, "t") == {"segment.ms": "6"}


def test_resource_named_twice_is_refused(controller: ControllerHarness) -> None:
    configs = [ac.AlterableConfig(name="segment.ms", value="6")]
    entry = ac.AlterConfigsResource(resource_type=2, resource_name="t", configs=configs)
    response = forward(controller, ac.AlterConfigsRequest(resources=[entry, entry]), 2)
    assert {r.error_code for r in response.responses} == {ErrorCode.INVALID_REQUEST}


def test_a_policy_is_a_list_and_compaction_a_part_of_it(controller: ControllerHarness) -> None:
    assert change(controller, ("cleanup.policy", APPEND, "compact")).error_code == 0
    overrides = controller.image.config_overrides(TOPIC_RESOURCE, "t")
    assert overrides == {"cleanup.policy": "delete,compact"}
    config = Settings().log_config(overrides)
    assert config.is_compacted and config.applies_retention
    config = Settings().log_config({"cleanup.policy": "compact", "max.compaction.lag.ms": "5000"})
    assert config.is_compacted and not config.applies_retention
    assert config.segment_ms == 5000
    config = Settings({"log.cleanup.policy": "compact", "log.cleaner.min.cleanable.ratio": "0.1"})
    assert config.log_config({}).is_compacted
    assert config.log_config({}).min_cleanable_dirty_ratio == 0.1
    assert not config.log_config({"cleanup.policy": "delete"}).is_compacted
    assert change(controller, ("min.cleanable.dirty.ratio", SET, "1.5")).error_code == 40


@pytest.mark.parametrize(("resource", "name"), [(16, "metrics"), (8, "1")])
def test_resources_without_settings_are_refused_by_name(
    controller: ControllerHarness, resource: int, name: str
) -> None:
    response = change(
        controller, ("consumer.session.timeout.ms", SET, "1"), resource=resource, name=name
    )
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert "cannot be configured" in response.error_message


def test_settings_stored_by_older_versions_keep_their_meaning(
    controller: ControllerHarness,
) -> None:
    """Older versions let clients change num.partitions, and stored numbers and lists as they
    were typed."""
    image = controller.core.image
    for resource, name, key, value in (
        (BROKER_RESOURCE, "", "num.partitions", "6"),
        (TOPIC_RESOURCE, "t", "retention.ms", "1_000"),
        (TOPIC_RESOURCE, "t", "cleanup.policy", "compact, delete"),
        (TOPIC_RESOURCE, "t", "unclean.leader.election.enable", "True"),
    ):
        image.replay(r.ConfigChanged(resource, name, key, value))
    settings = Settings()
    settings.dynamic = image.config_overrides(BROKER_RESOURCE, "")
    assert settings.int("num.partitions") == 6
    config = settings.log_config(image.config_overrides(TOPIC_RESOURCE, "t"))
    assert (config.retention_ms, config.allows_unclean_election) == (1000, True)
    assert config.is_compacted and config.applies_retention
    assert change(controller, ("segment.ms", SET, "5")).error_code == 0, (
        "the topic can still be changed"
    )
    removal = ("num.partitions", DELETE, None)
    assert change(controller, removal, resource=BROKER_RESOURCE, name="").error_code == 0
    assert image.config_overrides(BROKER_RESOURCE, "") == {}
