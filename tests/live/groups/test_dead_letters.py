"""Dead-letter topics of share groups with real brokers: what commands say, and kills."""

from __future__ import annotations

import json
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics.partitions import SHARE_STATE_TOPIC
from kcluster.client import Admin, Producer, ShareConsumer
from kcluster.config.groups import DEAD_LETTER_TOPIC
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.dead_letters import EXCEEDED, give_dead_letter_topic, letters_in
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(300)]

KILLS = 12
BETWEEN_KILLS = 30


@pytest.fixture
def cluster(live_home: Path) -> Iterator[LiveCluster]:
    """It has one share coordinator, and no events of other tests use up their rate limit."""
    cluster = LiveCluster("letters", options={"share.coordinator.state.topic.num.partitions": "1"})
    yield cluster
    cluster.close()


@pytest.mark.extended
def test_commands_say_where_a_record_went(cluster: LiveCluster) -> None:
    give_dead_letter_topic(cluster, cluster.topic("jobs"))
    with Producer(cluster.bootstrap) as producer:
        producer.send("jobs", "poison")
    with ShareConsumer(cluster.bootstrap, "jobs", group_id="jobs") as member:
        member.reject(next(iter(member)))
    went = "offset 0 written to dlq.jobs-0 offset 0"
    at = ("-c", cluster.name)
    wait_until(lambda: went in ok("why", "group:jobs", *at))
    assert f"jobs-0 {went}" in ok("group", "describe", "jobs", *at)
    [group] = json.loads(ok("group", "describe", "jobs", *at, "-o", "json"))["groups"]
    [letters] = group["dead_letters"]
    assert (letters["to_topic"], letters["to_offset"], letters["failure"]) == ("dlq.jobs", 0, "")
    for topic, why in ("dlq.jobs", ""), ("dlq.no", "it does not exist"), ("jobs", "its name"):
        result = kcluster("group", "config", "other", "-X", f"{DEAD_LETTER_TOPIC}={topic}", *at)
        assert result.returncode == 0
        assert (f"will be lost, because {why}" in result.stderr) == bool(why), result.stderr


@pytest.mark.long
def test_each_record_at_its_delivery_limit_gets_a_letter_while_leaders_are_killed(
    cluster: LiveCluster,
) -> None:
    """SHR-13. The leaders of the records, of the letters and of the state die in turns, while a
    member releases single records for the last time."""
    letters = give_dead_letter_topic(cluster, cluster.topic("jobs"))
    with (
        Admin(cluster.bootstrap) as admin,
        Producer(cluster.bootstrap) as producer,
        ShareConsumer(cluster.bootstrap, "jobs", group_id="jobs", max_records=1) as member,
    ):

        def release() -> int:
            """Release the next record. Returns its delivery count, or 0 if there is none."""
            for record in member.poll(100):
                member.release(record)
                member.commit()
                return record.delivery_count
            return 0

        for kill in range(KILLS):
            for number in range(BETWEEN_KILLS):
                producer.send("jobs", str(kill * BETWEEN_KILLS + number))
            producer.flush()
            wait_until(lambda: release() == 2)
            victim = cluster.leader(["jobs", letters, SHARE_STATE_TOPIC][kill % 3])
            killer = threading.Thread(target=cluster.kill, args=[victim])
            killer.start()
            while release() or admin.describe_groups(["jobs"])[0].partitions[0].lag != 0:
                pass
            killer.join()
            cluster.heal()
    dead_letters = letters_in(cluster, letters)
    print(f"letters by how often they were written: {Counter(dead_letters.values())}")
    assert dead_letters.keys() == {
        (at, str(at), 2, EXCEEDED) for at in range(KILLS * BETWEEN_KILLS)
    }
