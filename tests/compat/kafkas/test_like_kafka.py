"""A cluster with `like_kafka` beside a real broker of that release, both with their defaults."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.client import Admin, TopicPartition
from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS, Definition
from kcluster.config.groups import GROUP_SETTINGS
from kcluster.errors import ApiError
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from tests.compat.java import tools
from tests.compat.kafkas.broker import BROKER_ID, ONE_BROKER, Kafka, running, until

pytestmark = [pytest.mark.kafkas, pytest.mark.timeout(1200)]  # The first test may wait for Maven.

RELEASES = ["3.6.2", "3.9.1", "4.3.1"]
TOPIC = "orders"
SOURCE = Path(__file__).with_name("NewConsumers.java")

OWN_VALUES = {
    *ONE_BROKER,
    "default.replication.factor",
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "listener.security.protocol.map",
    "listeners",
    "log.dirs",
    "process.roles",
    "max.connections",
    "queued.max.request.bytes",
}
"""The settings of brokers that may differ: replication factors, the addresses and roles of
processes, and two bounds of a broker's memory."""

OWN_VALUES_BEFORE_4 = {
    "group.consumer.assignors",
    "group.share.partition.max.record.locks",
    "sasl.oauthbearer.expected.audience",
    *(name for name, setting in BROKER_SETTINGS.items() if setting.no_effect),
}
"""These keep the defaults of Kafka 4.3. The first two belong to groups that Kafka 3 does not have,
and the third is null there in place of an empty list."""

SAMPLES = {"boolean": "false", "int": "2000000", "long": "2000000", "string": "3.0"}
"""Values for the settings that have no default. The only such string is message.format.version."""


@dataclass
class Pair:
    kafka: Kafka
    real: Admin
    like: Admin
    like_bootstrap: str


@pytest.fixture(scope="module", params=RELEASES)
def pair(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, live_home: Path
) -> Iterator[Pair]:
    with (
        running(request.param, tmp_path_factory.mktemp("kafka"), {}) as kafka,
        Cluster(brokers=1, like_kafka=request.param.rpartition(".")[0]) as cluster,
        Admin(kafka.bootstrap) as real,
        Admin(cluster.bootstrap) as like,
    ):
        real.create_topic(TOPIC)
        like.create_topic(TOPIC)
        until(lambda: real.led([TopicPartition(TOPIC, 0)]), "the leader")
        yield Pair(kafka, real, like, cluster.bootstrap)


@pytest.fixture(scope="module")
def all_offers(live_home: Path) -> set[str]:
    """The APIs and features of a cluster without the option."""
    with Cluster(brokers=1) as cluster, Admin(cluster.bootstrap) as admin:
        return set(offers(admin))


def assert_alike(real: Mapping[str, object], like: Mapping[str, object]) -> None:
    differences = [
        f"{name}: Kafka {real.get(name, 'lacks it')}, kcluster {like.get(name, 'lacks it')}"
        for name in sorted({*real, *like})
        if real.get(name, ...) != like.get(name, ...)
    ]
    if differences:
        pytest.fail("\n".join(differences), pytrace=False)


def offers(admin: Admin) -> dict[str, int]:
    """The highest version of each API and feature, and the finalized level of each feature."""
    said: ApiVersionsResponse = admin.ask(ApiVersionsRequest("kcluster", "1"))
    return {
        **{f"API {x.api_key}": x.max_version for x in said.api_keys},
        **{f"supported {x.name}": x.max_version for x in said.supported_features},
        **{f"finalized {x.name}": x.max_version_level for x in said.finalized_features},
    }


def test_apis_and_features_have_the_highest_versions_of_the_release(
    pair: Pair, all_offers: set[str]
) -> None:
    real = {name: version for name, version in offers(pair.real).items() if name in all_offers}
    assert_alike(real, offers(pair.like))


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tools.compiled(SOURCE, tmp_path_factory.mktemp("classes"))


@pytest.mark.parametrize("kind", ["consumer", "share"])
def test_the_new_consumers_of_java_succeed_or_fail_alike(
    pair: Pair, classes: Path, kind: str
) -> None:
    def outcome(bootstrap: str) -> str:
        command = tools.java(SOURCE.stem, bootstrap, TOPIC, kind, classes=classes)
        return subprocess.check_output(command, text=True, timeout=180).strip()

    expected = "read" if pair.kafka.is_at_least(4) else "UnsupportedVersionException"
    assert (outcome(pair.kafka.bootstrap), outcome(pair.like_bootstrap)) == (expected, expected)


def verdicts(admin: Admin, kind: str, settings: Mapping[str, Definition]) -> dict[str, str]:
    """`accepted` or the name of the error, for a usual value and for those around each bound."""
    found = {}
    for name, setting in settings.items():
        usual = SAMPLES[setting.kind.name.lower()] if setting.default is None else setting.default
        bounds = [bound for bound in (setting.low, setting.high) if bound is not None]
        for value in usual, *(str(bound + step) for bound in bounds for step in (-1, 0, 1)):
            try:
                admin.alter_configs(TOPIC, {name: value}, kind=kind, validate_only=True)
                found[f"{name}={value}"] = "accepted"
            except ApiError as error:
                found[f"{name}={value}"] = error.code.name
    return found


@pytest.mark.parametrize("kind", ["topic", "group"])
def test_settings_are_accepted_or_refused_alike(pair: Pair, kind: str) -> None:
    settings = TOPIC_SETTINGS if kind == "topic" else GROUP_SETTINGS
    real = verdicts(pair.real, kind, settings)
    assert ("accepted" in real.values()) == (kind == "topic" or pair.kafka.is_at_least(4))
    like = verdicts(pair.like, kind, settings)
    if kind == "topic" and not pair.kafka.is_at_least(4):
        # Bounds are those of Kafka 4.3. Kafka 3 accepts smaller segments (KIP-1030).
        del real["segment.bytes=1048575"], like["segment.bytes=1048575"]
    assert_alike(real, like)


def values(admin: Admin, name: str, kind: str) -> dict[str, str | None]:
    return {each.name: each.value for each in admin.configs(name, kind)}


def test_a_topic_lists_the_settings_and_defaults_of_the_release(pair: Pair) -> None:
    real, like = (values(admin, TOPIC, "topic") for admin in (pair.real, pair.like))
    assert_alike(real, like)


def test_a_broker_has_the_defaults_of_the_release(pair: Pair) -> None:
    real, like = (values(admin, str(BROKER_ID), "broker") for admin in (pair.real, pair.like))
    names = (real.keys() & like.keys()) - OWN_VALUES
    if not pair.kafka.is_at_least(4):
        names -= OWN_VALUES_BEFORE_4
    assert len(names) > 50
    assert_alike({x: real[x] for x in names}, {x: like[x] for x in names})
