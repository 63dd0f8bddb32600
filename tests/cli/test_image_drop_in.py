"""The target `drop-in` runs one broker, and keeps its data in the volume of a Compose file."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from kcluster.cli.image import drop_in, volumes
from kcluster.cli.image.kafka_variables import Choices, Translation
from kcluster.errors import InvalidInput

NO_CHOICES = Choices()


def paths(text: str) -> list[Path]:
    return [Path(word) for word in f"/ /proc /etc/hosts {text}".split()]


def for_one_broker(listeners: str) -> Translation:
    return drop_in.translate_for_one_broker({"KAFKA_ADVERTISED_LISTENERS": listeners}, NO_CHOICES)


@pytest.fixture
def volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory that counts as the only volume of the container."""
    (tmp_path / "volume").mkdir()
    monkeypatch.setattr(drop_in, "list_mount_points", lambda: paths(str(tmp_path / "volume")))
    monkeypatch.setattr(drop_in, "HOME_LINK", tmp_path / "links" / "home")
    monkeypatch.setattr(drop_in, "WITHOUT_VOLUME", tmp_path / "container")
    return tmp_path / "volume"


def prepare(**variables: object) -> Translation:
    given = {"KCLUSTER_HOME": drop_in.HOME_LINK, **variables}
    return drop_in.prepare({name: str(value) for name, value in given.items()}, NO_CHOICES)


@pytest.mark.parametrize(
    ("mounted", "log_dirs", "expected"),
    [
        ("/var/lib/kafka/data", "", "/var/lib/kafka/data"),
        ("/var/lib/kafka", "", "/var/lib/kafka/data"),
        ("/bitnami", "", "/bitnami/kafka/data"),
        ("/tmp /tmp/kraft-combined-logs", "", "/tmp/kraft-combined-logs"),
        ("/kafka", "", "/kafka"),
        ("/srv/b /var/lib/kafka/data", "/srv/a, /srv/b/logs", "/srv/b/logs"),
        ("/tmp /var/lib/kafka/data", "/tmp/kraft-combined-logs", "/var/lib/kafka/data"),
        ("/tmp /etc/kafka/secrets /bitnami/kafka/config", "", None),
    ],
)
def test_the_first_data_path_in_a_volume_is_chosen(
    mounted: str, log_dirs: str, expected: str | None
) -> None:
    found = volumes.data_volumes({"KAFKA_CFG_LOG_DIRS": log_dirs}, paths(mounted))
    assert next((str(volume.directory) for volume in found), None) == expected


def test_each_unused_volume_at_a_data_path_gets_one_warning() -> None:
    environment = {"KCLUSTER_HOME": "/data", "KAFKA_LOG_DIRS": "/bitnami/logs,/data/logs"}
    warnings = volumes.volume_warnings(environment, paths("/data /bitnami /project"), "dev")
    assert list(warnings) == ["the volume at /bitnami is not used, because the data is in /data."]


def test_the_link_leads_into_the_volume_also_after_a_restart(volume: Path) -> None:
    (volume / "lost+found").mkdir(mode=0)
    prepare()
    translation = prepare(KAFKA_LOG_DIRS=volume)
    assert drop_in.HOME_LINK.resolve() == volume / "kcluster"
    assert translation.ignored == {}
    (volume / "lost+found").rmdir()
    segment = volume / "kcluster/dev/broker-1/orders-0/00000000000000000000.log"
    segment.parent.mkdir(parents=True)
    segment.touch()
    assert f"in the volume at {volume}" in prepare(KAFKA_LOG_DIRS=volume).notes[0]


@pytest.mark.usefixtures("volume")
def test_the_log_says_when_no_volume_keeps_the_data() -> None:
    translation = prepare(KAFKA_LOG_DIRS="/srv/logs")
    assert "no volume is mounted" in translation.notes[0]
    assert "KAFKA_LOG_DIRS" in translation.ignored


def test_a_directory_that_the_user_has_chosen_is_kept(volume: Path) -> None:
    prepare(KCLUSTER_HOME="/srv/own", KAFKA_LOG_DIRS=volume)
    assert list(volume.iterdir()) == []
    assert not drop_in.HOME_LINK.parent.exists()


@pytest.mark.parametrize(
    ("file", "cause"),
    [
        ("meta.properties", "Kafka's own files"),
        ("logs/recovery-point-offset-checkpoint", "Kafka's own files"),
        ("kafka-logs-3f2a/meta.properties", "Kafka's own files"),
        ("logs/orders-0/00000000000000000000.log", "Kafka's own files"),
        ("logs", "not a directory"),
        ("server.properties", "does not read"),
    ],
)
def test_a_refused_volume_stays_as_it_is(volume: Path, file: str, cause: str) -> None:
    (volume / file).parent.mkdir(parents=True, exist_ok=True)
    (volume / file).touch()
    before = sorted(volume.rglob("*"))
    with pytest.raises(InvalidInput) as raised:
        prepare(KAFKA_LOG_DIRS=volume / "logs")
    assert cause in raised.value.what + raised.value.why
    assert str(volume / file) in raised.value.what
    assert sorted(volume.rglob("*")) == before


def test_a_refused_variable_leaves_the_volume_empty(volume: Path) -> None:
    with pytest.raises(InvalidInput):
        prepare(KAFKA_LOG_DIRS=volume, KAFKA_NUM_PARTITIONS="many")
    assert list(volume.iterdir()) == []


@pytest.mark.parametrize(
    ("listeners", "ports"),
    [
        ("A://kafka:29092,B://localhost:9092", "127.0.0.1:9092-9094:9092-9094"),
        ("A://192.0.2.7:9092", "9092-9094:9092-9094"),
    ],
)
def test_one_broker_runs_and_the_log_has_two_lines_for_three(listeners: str, ports: str) -> None:
    translation = for_one_broker(listeners)
    assert "--brokers=1" in translation.options
    lines = [note.strip() for note in translation.notes if note.startswith(" ")]
    assert lines == ['KCLUSTER_UP_BROKERS: "3"', f"- {ports}"]


def test_adjacent_ports_get_the_reason_in_place_of_lines_that_would_fail() -> None:
    translation = for_one_broker("A://kafka:9092,B://localhost:9094")
    (note,) = translation.notes
    assert "9092 and 9094" in note
    assert translation.warnings == []


def test_a_number_of_brokers_that_the_user_has_chosen_is_left_to_up() -> None:
    for environment, choices in (
        ({}, Choices(brokers=3)),
        ({"KCLUSTER_UP_BROKERS": "x"}, NO_CHOICES),
    ):
        translation = drop_in.translate_for_one_broker(environment, choices)
        assert "--brokers=1" not in translation.options
        assert translation.notes == []


# --- a mount at /data -------------------------------------------------------------------------

CLUSTER = "kcluster/dev/cluster.json"


@pytest.fixture
def data(volume: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory that counts as a mount at /data. `volume` is used if a variable names it."""
    data = volume.with_name("data")
    data.mkdir()
    monkeypatch.setattr(drop_in, "list_mount_points", lambda: paths(f"{volume} {data}"))
    monkeypatch.setattr(volumes, "SHARED_PATH", str(data))
    monkeypatch.setattr(volumes, "DATA_PATHS", (*volumes.DATA_PATHS[:-1], str(data)))
    return data


def create(directory: Path, names: str) -> None:
    """Create files, and directories for the names that end with a slash."""
    for name in names.split():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).mkdir() if name.endswith("/") else (directory / name).touch()


def start(**variables: object) -> tuple[Path, list[str]]:
    """Return the data path that a start uses, and its warnings about volumes."""
    prepare(**variables)
    given = {"KCLUSTER_HOME": drop_in.HOME_LINK, **variables}
    environment = {name: str(value) for name, value in given.items()}
    warnings = volumes.volume_warnings(environment, drop_in.list_mount_points(), "dev")
    return drop_in.HOME_LINK.resolve().parent, list(warnings)


def test_data_is_the_last_data_path() -> None:
    assert volumes.DATA_PATHS[-1] == volumes.SHARED_PATH == "/data"


@pytest.mark.parametrize("log_dirs", ["", "/srv/logs"])
@pytest.mark.parametrize(
    "names",
    [
        "",
        "lost+found/",
        "kcluster/",
        CLUSTER,
        f"{CLUSTER} orders.csv",
        "kcluster/other/cluster.json orders.csv",
        "kcluster/dev/broker-1/ orders.csv",
        "kcluster/dev/snapshots/ orders.csv",
    ],
)
def test_data_is_used_if_it_is_empty_or_has_a_cluster(
    data: Path, names: str, log_dirs: str
) -> None:
    create(data, names)
    assert start(KAFKA_LOG_DIRS=log_dirs)[0] == data


@pytest.mark.parametrize("log_dirs", ["", "/srv/logs"])
@pytest.mark.parametrize(
    "names",
    ["orders.csv", ".env", "input/", "lost+found/ a", "kcluster", "kcluster/docs/index.md a"],
)
def test_data_with_other_files_is_left_alone(data: Path, names: str, log_dirs: str) -> None:
    create(data, names)
    before = sorted(data.rglob("*"))
    warning = f"the mount at {data} has other files, so it is left alone and keeps no data."
    assert start(KAFKA_LOG_DIRS=log_dirs) == (drop_in.WITHOUT_VOLUME, [warning])
    assert "outside any volume" in prepare().notes[0]
    assert sorted(data.rglob("*")) == before


def test_a_file_that_is_mounted_at_data_is_left_alone(data: Path) -> None:
    data.rmdir()
    data.touch()
    assert start()[0] == drop_in.WITHOUT_VOLUME


@pytest.mark.parametrize("below", ["", "logs"])
def test_data_with_other_files_is_used_if_a_variable_names_it(data: Path, below: str) -> None:
    create(data, "orders.csv")
    assert start(KAFKA_LOG_DIRS=data / below) == (data / below, [])


def test_a_cluster_in_data_opens_unless_the_named_volume_has_one(data: Path, volume: Path) -> None:
    assert start(KAFKA_LOG_DIRS=volume)[0] == volume
    create(data, f"{CLUSTER} orders.csv")
    unused = "the volume at {} is not used, because the data is in {}/kcluster."
    assert start(KAFKA_LOG_DIRS=volume) == (data, [unused.format(volume, data)])
    create(volume, CLUSTER)
    assert start(KAFKA_LOG_DIRS=volume) == (volume, [unused.format(data, volume)])


def test_a_restarted_container_keeps_its_cluster_when_data_has_become_empty(data: Path) -> None:
    create(drop_in.WITHOUT_VOLUME, CLUSTER)
    assert start()[0] == drop_in.WITHOUT_VOLUME
    assert list(data.iterdir()) == []


@pytest.mark.parametrize("hidden", ["", "kcluster", "kcluster/dev"])
def test_no_new_cluster_replaces_one_that_cannot_be_read(
    data: Path, hidden: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error is injected, because root can read a directory of any mode."""

    def refusing(function: Callable[[Path], object]) -> Callable[[Path], object]:
        def call(path: Path) -> object:
            if Path(path).is_relative_to(data / hidden):
                raise PermissionError(path)
            return function(path)

        return call

    create(data, "orders.csv" if hidden == "" else f"{CLUSTER} orders.csv")
    with monkeypatch.context() as patches:
        patches.setattr(os, "scandir", refusing(os.scandir))
        patches.setattr(Path, "iterdir", refusing(Path.iterdir))
        mounted = [volumes.Volume(data, data)]
        assert volumes.choose_volume(mounted, drop_in.WITHOUT_VOLUME) == mounted[0]


def test_the_files_of_kafka_in_data_are_refused(data: Path) -> None:
    create(data, "meta.properties")
    with pytest.raises(InvalidInput, match="Kafka's own files"):
        prepare()
