"""Which changes of broker configs can delete records."""

import pytest

from kcluster.config.deletion import deleting_changes


@pytest.mark.parametrize(
    ("config", "value", "reported"),
    [
        ("log.retention.ms", "-1", "log.retention.ms"),
        ("log.retention.hours", "169", "log.retention.ms"),
        ("KAFKA_LOG_RETENTION_MINUTES", "-1", "log.retention.ms"),
        ("log.cleanup.policy", "compact", "log.cleanup.policy"),
        ("log.cleanup.policy", "", "log.cleanup.policy"),
        ("log.cleaner.enable", "false", "log.cleaner.enable"),
        ("log.cleaner.delete.retention.ms", "86400001", "log.cleaner.delete.retention.ms"),
        ("log.cleaner.min.compaction.lag.ms", "1", "log.cleaner.min.compaction.lag.ms"),
        ("offsets.retention.minutes", "10081", "offsets.retention.minutes"),
    ],
)
def test_dropping_a_config_that_keeps_more_than_its_default_deletes(config, value, reported):
    assert [change.name for change in deleting_changes({config: value}, {})] == [reported]


@pytest.mark.parametrize(
    ("config", "value"),
    [
        ("log.retention.hours", "168"),
        ("log.retention.ms", "60000"),
        ("log.retention.bytes", "1000000"),
        ("log.cleanup.policy", "compact, delete"),
        ("log.cleaner.enable", "true"),
        ("num.partitions", "9"),
    ],
)
def test_dropping_any_other_config_deletes_nothing(config, value):
    assert deleting_changes({config: value}, {}) == []


def test_a_topic_without_a_policy_keeps_all_records():
    assert deleting_changes({}, {"log.cleanup.policy": ""}) == []
