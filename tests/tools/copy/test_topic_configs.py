"""The settings of a topic during a copy and afterwards, and those that a target refuses."""

from __future__ import annotations

from kcluster.client_core.results import Config
from kcluster.errors import ApiError, ErrorCode
from kcluster.tools.copy import topic_configs
from kcluster.tools.copy.topics import _try_settings

DEFAULTS = topic_configs.OPEN | {
    "retention.ms": "604800000",
    "message.timestamp.after.max.ms": "3600000",
    "max.message.bytes": "1048588",
    "min.insync.replicas": "2",
}


def config(name: str, value: str, source: str) -> Config:
    return Config(name, value, source, is_read_only=False, is_sensitive=False, documentation=None)


def test_a_default_of_the_source_is_copied_if_programs_depend_on_it_and_the_target_differs() -> (
    None
):
    source = [
        config("retention.ms", "1000", "start"),
        config("cleanup.policy", "delete", "default"),
        config("min.insync.replicas", "1", "default"),
        config("segment.ms", "5", "topic"),
        config("leader.replication.throttled.replicas", "0:1", "topic"),
    ]
    assert topic_configs.final_settings(source, DEFAULTS, {}) == {
        "retention.ms": "1000",
        "segment.ms": "5",
    }
    assert (
        topic_configs.final_settings(source, DEFAULTS, {"retention.ms": "-1"})["retention.ms"]
        == "-1"
    )


def test_during_a_copy_a_topic_takes_and_keeps_every_record() -> None:
    last = {
        "cleanup.policy": "compact",
        "message.timestamp.type": "LogAppendTime",
        "message.timestamp.before.max.ms": "5",
        "max.message.bytes": "100",
        "segment.ms": "5",
    }
    in_effect = DEFAULTS | topic_configs.settings_during_copy(last, DEFAULTS, {})
    assert in_effect == DEFAULTS | topic_configs.OPEN | {"segment.ms": "5"}


def test_only_the_settings_that_a_target_refuses_are_left_out() -> None:
    attempts = []

    def attempt(values: dict[str, str]) -> None:
        attempts.append(values)
        if "unknown" in values:
            raise ApiError(ErrorCode.POLICY_VIOLATION, "not here")

    assert list(_try_settings({"a": "1", "unknown": "2", "b": "3"}, attempt)) == ["unknown"]
    assert attempts[-1] == {"a": "1", "b": "3"}
    attempts.clear()
    assert _try_settings({"a": "1", "b": "3"}, attempt) == {}
    assert len(attempts) == 1
