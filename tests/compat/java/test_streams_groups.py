"""Kafka Streams with `group.protocol=streams` (KIP-1071), with Kafka's tool and with our commands.

`tests/compat/kafkas/test_streams_groups.py` runs the tests without faults against Apache Kafka too.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster import Cluster
from kcluster.client import Group, Tasks
from tests.compat.java import tools
from tests.compat.java.word_count import (
    BROKER_SETTINGS,
    STATEFUL,
    TASKS,
    WordCount,
    command,
    word_count,
)
from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.live.terminals import Terminal, terminal

__all__ = ["terminal"]

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(600)]

TOOL = "streams.StreamsGroupCommand"
STANDBYS = {"streams.num.standby.replicas": "1"}


@pytest.fixture(scope="module")
def ours(live_home: Path) -> Iterator[Cluster]:
    with Cluster(brokers=3, config=BROKER_SETTINGS | {"min.insync.replicas": "2"}) as cluster:
        yield cluster


@pytest.fixture
def app(ours: Cluster, tmp_path: Path) -> Iterator[WordCount]:
    with word_count(ours.bootstrap, tmp_path) as application:
        yield application


def printed(app: WordCount, *words: str) -> Any:
    return json.loads(ok(*words, "-b", app.bootstrap, "-o", "json"))


def with_standbys(app: WordCount) -> Group:
    """Wait until two processes have all tasks, and each store has a standby in the other one."""
    group = app.stable(2)
    first, second = (member.tasks or Tasks() for member in group.members)
    assert (group.type, group.processes) == ("streams", 2)
    assert sorted(first.active + second.active) == TASKS
    for own, other in (first, second), (second, first):
        assert own.standby == [task for task in other.active if task in STATEFUL]
    return group


def test_counts_are_exact_while_instances_leaders_and_the_group_coordinator_are_killed(
    ours: Cluster, app: WordCount
) -> None:
    """TXN-1, TXN-2, TXN-11."""
    app.admin.alter_configs(app.group, STANDBYS, kind="group")
    instances = [app.start(), app.start()]

    def under_load(fault: Callable[[], object]) -> None:
        """Let the fault strike while words are being counted, and wait for all counts."""
        with_standbys(app)
        app.write(300)
        app.await_counts()
        app.write(3_000)
        assert app.read(), "the application was done before the fault"
        fault()
        app.write(300)
        app.await_counts()
        ours.start()
        ours.wait_for_isr()

    def replace_instance() -> None:
        app.kill(instances.pop(0))
        app.stable(1)
        instances.append(app.start())

    def kill_coordinator_and_instance() -> None:
        """The next group coordinator has to end the session of a member that it never heard."""
        ours.kill(coordinator_of=app.group)
        replace_instance()

    under_load(replace_instance)
    for topic in app.changelog, app.repartition:
        under_load(lambda: ours.kill(leader_of=f"{topic}-0"))  # noqa: B023
    before = with_standbys(app)
    under_load(lambda: ours.kill(coordinator_of=app.group))
    after = with_standbys(app)
    assert after.coordinator != before.coordinator
    assert [member.tasks for member in after.members] == [member.tasks for member in before.members]
    under_load(kill_coordinator_and_instance)
    with_standbys(app)
    app.stop()
    assert (app.read(), app.offsets()) == (0, [9_000, 9_000])

    history = ok("why", f"group:{app.group}", "-c", ours.name)
    for words in "joined", "as the group coordinator", f"{app.lines}-", "went from":
        assert words in history


def test_test_app_finds_exactly_once(tmp_path: Path, live_home: Path) -> None:
    classes = tools.compiled(Path(__file__).with_name("WordCount.java"), tmp_path)
    lines = tmp_path / "lines"
    lines.write_text("".join(f"word{number % 7} word{number % 11}\n" for number in range(100)))

    def report(code: int, guarantee: str, *options: str) -> Any:
        settings = {"application.id": "app", "processing.guarantee": guarantee}
        done = kcluster(
            "test-app",
            "--input",
            f"lines={lines}",
            "--topic",
            "counts",
            "--expect",
            "exactly-once",
            "--jobs",
            "2",
            "-o",
            "json",
            *options,
            "--",
            *command(classes, "lines", "counts", settings),
            timeout_s=550,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout)

    trials = {trial["name"]: trial for trial in report(0, "exactly_once_v2")["trials"]}
    assert [name for name, trial in trials.items() if trial["findings"]] == []
    for name in "hold-one", "no-commit", "zombie", "first-commit":
        assert trials[name]["outcome"] == "same"
    assert report(11, "at_least_once", "--trial", "no-commit")["verdict"] == "broken"


def test_commands_show_reset_and_delete_the_group(
    app: WordCount, terminal: Callable[..., Terminal]
) -> None:
    name = app.group
    at = ("-b", app.bootstrap)
    app.admin.alter_configs(name, STANDBYS | {"streams.session.timeout.ms": "60000"}, kind="group")
    app.write(20)
    app.start()
    killed = app.start({"group.instance.id": "second"})
    app.await_counts()
    with_standbys(app)
    [listed] = [
        listing for listing in printed(app, "group", "ls")["groups"] if listing["group"] == name
    ]
    assert [listed[x] for x in ("type", "protocol", "members")] == ["streams", "sticky", 2]
    [group_description] = printed(app, "group", "describe", name)["groups"]
    assert group_description["topology"] == [
        {"id": "0", "sources": [app.lines], "repartitions": [], "changelogs": []},
        {
            "id": "1",
            "sources": [],
            "repartitions": [app.repartition],
            "changelogs": [app.changelog],
        },
    ]
    assert [
        partition["lag"]
        for partition in group_description["partitions"]
        if partition["topic"] == app.lines
    ] == [0, 0]
    assert all(partition["member"] for partition in group_description["partitions"])
    text = ok("group", "describe", name, *at)
    assert "streams group  Stable" in text and "members 2  processes 2" in text
    rows = [line.split() for line in ok("group", "members", name, *at).splitlines()[1:]]
    assert sorted(word for row in rows for word in row[5:]) == sorted(TASKS + STATEFUL)

    screen = terminal("top", *at, size=(160, 60))
    screen.until_seen(app.lines)
    screen.press("G")
    screen.until_seen(name)
    screen.press("/", name, "Enter")
    screen.until_seen("2 members in 2 processes", "protocol: streams", "standby 1_")

    assert "is active" in kcluster("group", "reset", name, "--to", "start", *at).stderr
    app.kill(killed)
    assert len(printed(app, "group", "evict", name, "second-1")["evicted"]) == 1
    assert [member.instance_id for member in app.described().members] == [None]
    app.stop()
    ok("group", "reset", name, "--topic", app.lines, "--shift", "-3", *at)
    assert (app.offsets(), app.described().type) == ([7, 7], "streams")
    ok("group", "delete", name, *at)
    assert app.described().state == "Dead"


def test_describe_names_a_missing_topic(app: WordCount) -> None:
    app.admin.delete_topics(app.lines)
    # The application ends after two heartbeat intervals without its topic.
    app.admin.alter_configs(app.group, {"streams.heartbeat.interval.ms": "5000"}, kind="group")
    app.start()
    app.until(lambda: app.described().state == "NotReady", "a group that is not ready")
    assert app.described().missing_topics == [app.lines]


def test_kafkas_tool_lists_describes_resets_and_deletes(app: WordCount) -> None:
    def tool(*words: str) -> list[list[str]]:
        text = tools.run(TOOL, "--bootstrap-server", app.bootstrap, *words)
        return [line.split() for line in text.splitlines()]

    def about_group(*words: str) -> list[list[str]]:
        return [row for row in tool("--group", app.group, *words) if app.group in row[:1]]

    app.write(20)
    app.start()
    app.await_counts()
    group = app.stable(1)
    [member] = group.members
    assert [app.group, "Stable"] in tool("--list", "--state")
    [row] = about_group("--describe", "--state")
    assert f"({group.coordinator})" in row and row[-2:] == ["Stable", "1"]
    [row] = about_group("--describe", "--members")
    assert row[1:3] == [member.member, member.process_id]
    assert " ".join(row).endswith("ACTIVE: 0:[0,1]; 1:[0,1];")
    rows = about_group("--describe", "--offsets", "--verbose")
    assert [row[3] for row in rows if row[1] == app.lines] == ["10", "10"]
    assert {row[1] for row in rows} == {app.lines, app.repartition}
    at = "--bootstrap-server", app.bootstrap, "--group", app.group
    assert "not EMPTY" in tools.refusal(TOOL, *at, "--delete")

    app.stop()
    about_group("--reset-offsets", "--input-topic", app.lines, "--to-offset", "4", "--execute")
    assert app.offsets() == [4, 4]
    about_group("--delete-offsets", "--input-topic", f"{app.lines}:0")
    assert app.offsets() == [None, 4]
    about_group("--delete", "--delete-all-internal-topics")
    assert app.described().state == "Dead"
    internal = {app.changelog, app.repartition}
    app.until(lambda: not internal & {topic.name for topic in app.admin.topics()}, "no topics")


def test_offline_migration_from_a_classic_group_and_back_keeps_the_offsets(app: WordCount) -> None:
    """An application that had lost its offsets would count the earlier lines again."""
    for run, protocol in enumerate(("classic", "streams", "classic"), 1):
        app.write(20)
        classic = {"session.timeout.ms": "6000"} if protocol == "classic" else {}
        app.start({"group.protocol": protocol, **classic})
        app.await_counts()
        assert app.stable(1).type == protocol
        app.stop()
        assert (app.read(), app.offsets()) == (0, [10 * run] * 2)


def test_the_application_goes_on_in_a_copy_of_its_topics(app: WordCount) -> None:
    app.write(20)
    app.start()
    app.await_counts()
    app.stop()
    app.write(10)
    with Cluster(1, BROKER_SETTINGS) as copy:
        topics = app.lines, app.counts, app.changelog, app.repartition
        ok("copy", "--from", app.bootstrap, "--to", copy.bootstrap, *topics)
        instance = app.start({"bootstrap.servers": copy.bootstrap})
        assert copy.wait_for_group(app.group, timeout=60).type == "streams"
        copy.wait_for_records(app.counts, 90)
        copy.wait_for_no_lag(app.group)
        counts: dict[bytes | None, list[int]] = {}
        with copy.consumer(app.counts, isolation_level="read_committed") as consumer:
            for record in consumer.read_to_end():
                counts.setdefault(record.key, []).append(int.from_bytes(record.value or b""))
        assert sum(map(len, counts.values())) == 90
        assert all(
            word_counts == list(range(1, len(word_counts) + 1)) for word_counts in counts.values()
        )
        app.kill(instance)
        copy.reset()
        assert copy.admin().groups() == []


def test_the_documented_permissions_are_enough(
    tmp_path: Path, live_home: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """Kafka's guide to the security of Streams lists them."""
    with (
        Cluster(1, BROKER_SETTINGS, auth="plain", acls=True) as cluster,
        word_count(cluster.bootstrap, tmp_path, cluster) as app,
    ):
        as_alice = cluster.add_user("alice").java
        cluster.allow("alice", "read", topic=app.lines)
        cluster.allow("alice", "write", topic=app.counts)
        cluster.allow("alice", "read", group_id=app.group)
        cluster.allow("alice", "write", transactional_id=f"{app.group}-*")
        for operation in "read", "write", "delete":
            cluster.allow("alice", operation, topic=f"{app.group}-*")
        app.write(20)
        app.start(as_alice)
        app.until(lambda: "Unauthorized to CREATE" in capfd.readouterr().err, "a warning")
        assert app.described().missing_topics == [app.changelog, app.repartition]
        history = ok("why", f"group:{app.group}", "-c", cluster.name)
        assert f"not ready: the broker has not created {app.changelog}" in history
        cluster.allow("alice", "create", topic=f"{app.group}-*")
        app.await_counts()
        metrics = ok("metrics", "--once", "-c", cluster.name)
        assert f'kafka_consumergroup_members{{consumergroup="{app.group}"}} 1' in metrics
        app.stop()
        assert app.offsets() == [10, 10]
