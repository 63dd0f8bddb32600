"""What the tests of streams groups expect of kcluster also holds for a real broker."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compat.java.test_streams_groups import (
    test_commands_show_reset_and_delete_the_group,
    test_describe_names_a_missing_topic,
    test_kafkas_tool_lists_describes_resets_and_deletes,
    test_offline_migration_from_a_classic_group_and_back_keeps_the_offsets,
)
from tests.compat.java.word_count import BROKER_SETTINGS, WordCount, word_count
from tests.compat.kafkas.broker import Kafka, running
from tests.support.live.terminals import terminal

__all__ = [
    "terminal",
    "test_commands_show_reset_and_delete_the_group",
    "test_describe_names_a_missing_topic",
    "test_kafkas_tool_lists_describes_resets_and_deletes",
    "test_offline_migration_from_a_classic_group_and_back_keeps_the_offsets",
]

# The first test may wait for Maven.
pytestmark = [pytest.mark.compat(target="kafkas"), pytest.mark.timeout(1200)]


@pytest.fixture(scope="module", params=["4.4.0"])
def kafka(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, live_home: Path
) -> Iterator[Kafka]:
    settings = BROKER_SETTINGS | {"log.cleaner.dedupe.buffer.size": "2000000"}
    with running(request.param, tmp_path_factory.mktemp("kafka"), settings) as started:
        yield started


@pytest.fixture
def app(kafka: Kafka, tmp_path: Path) -> Iterator[WordCount]:
    with word_count(kafka.bootstrap, tmp_path) as application:
        yield application
