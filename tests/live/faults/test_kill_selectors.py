"""`kill-broker` kills the processes that its selectors name at each kill, and reports just that.

A Kafka client says which broker has which role. The process table says who died and who came back.
"""

from __future__ import annotations

import itertools
import json
import random
from collections.abc import Iterator
from typing import NamedTuple

import psutil
import pytest

from kcluster import Cluster
from kcluster.cli import main
from kcluster.cli.framework.broker_selectors import SELECTORS
from kcluster.cluster.spec import CHOICES
from kcluster.observe.failover import FailoverRunner
from kcluster.supervisor_client.process_commands import process_names
from tests.support.live import killing
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home"), pytest.mark.timeout(180)]

BROKERS = [1, 2, 3, 4]
"""One of these brokers has no replica of the partition, so it is neither leader nor follower."""
COORDINATOR = 0
SEED = 7
EXIT_INCOMPLETE = 10
WORDS = {
    "ids": "2",
    "coordinator": "--coordinator",
    "all": "--all",
    "random_one": f"--random --seed {SEED}",
    "leader_of": "--leader-of orders-0",
    "followers_of": "--followers-of orders-0",
    "coordinator_of": "--coordinator-of billing",
}


class Case(NamedTuple):
    selectors: tuple[str, ...]
    options: str
    policy: str

    def __str__(self) -> str:
        return " ".join([*self.selectors, *self.options.split(), self.policy])


def sweep() -> Iterator[Case]:
    """Each selector alone meets each option and each policy. The pairs take turns among them."""
    policies = CHOICES["restart"]
    options = ("", "--times 2", "--check")
    for shift, selector in enumerate(SELECTORS):
        for number, option in enumerate(options):
            yield Case((selector,), option, policies[(shift + number) % len(policies)])
    turns = itertools.cycle(itertools.product((*options, "--times 2 --check"), policies))
    for pair in itertools.combinations(SELECTORS, 2):
        yield Case(pair, *next(turns))


def processes_of(cluster: Cluster) -> dict[int, psutil.Process]:
    status = cluster.status()
    pids = {broker.id: broker.pid for broker in status.brokers}
    pids[COORDINATOR] = status.coordinator.pid
    return {id: psutil.Process(pid) for id, pid in pids.items() if pid}


class ExpectedKill:
    """The processes before one kill, and the ids of those that it has to end."""

    def __init__(self, cluster: Cluster, selectors: tuple[str, ...], rng: random.Random) -> None:
        group_coordinator = killing.coordinator_of(cluster.bootstrap, "billing")
        cluster.wait_for_isr()
        [partition] = killing.partitions_of(cluster.bootstrap, "orders")
        selected = {
            "ids": {2},
            "coordinator": {COORDINATOR},
            "all": set(BROKERS),
            "random_one": set(),
            "leader_of": {partition.leader_id},
            "followers_of": set(partition.replica_nodes) - {partition.leader_id},
            "coordinator_of": {group_coordinator},
        }
        self.ids = {id for name in selectors for id in selected[name]}
        others = [id for id in BROKERS if id not in self.ids]
        if "random_one" in selectors and others:
            self.ids.add(rng.choice(others))  # A seed has this meaning in each release.
        self.processes = processes_of(cluster)

    def verify(self, cluster: Cluster, *, comes_back: bool) -> None:
        died = {id for id, process in self.processes.items() if not process.is_running()}
        assert died == self.ids
        running = self.processes.keys() - (set() if comes_back else died)
        wait_until(lambda: processes_of(cluster).keys() == running, f"the processes {running}")


@pytest.mark.parametrize(
    "case",
    [
        Case(("followers_of",), "--times 2", "no"),
        Case(("coordinator_of",), "--check", "always"),
        pytest.param(Case(("followers_of", "random_one"), "", "no"), marks=pytest.mark.extended),
        pytest.param(Case(("ids",), "--check --signal TERM", "always"), marks=pytest.mark.extended),
        *(pytest.param(case, marks=pytest.mark.long, id=f"sweep {case}") for case in sweep()),
    ],
    ids=str,
)
def test_the_selected_processes_die_and_the_report_says_so(
    case: Case, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    words = " ".join([*(WORDS[name] for name in case.selectors), case.options]).split()
    comes_back = case.policy == "always" and "TERM" not in words
    config = {"auto.leader.rebalance.enable": "false", "offsets.topic.num.partitions": "1"}
    with Cluster(brokers=len(BROKERS), restart=case.policy, config=config) as cluster:
        cluster.topic("orders", num_partitions=1, replication_factor=3)
        rng = random.Random(SEED)
        kills = [ExpectedKill(cluster, case.selectors, rng)]

        def move_leader(*_: object) -> None:
            kills[-1].verify(cluster, comes_back=comes_back)
            cluster.start(COORDINATOR, *BROKERS, timeout=30)
            cluster.wait_for_isr()
            cluster.restart(killing.leader_of(cluster.bootstrap, "orders"))
            cluster.wait_for_isr()
            kills.append(ExpectedKill(cluster, case.selectors, rng))

        # This takes the place of the wait between two kills, so that the test cannot be too late.
        monkeypatch.setattr(FailoverRunner, "discard_events_until", move_leader)
        code = main.run(["kill-broker", *words, "-c", cluster.name, "-o", "json"])
        out, err = capfd.readouterr()
        assert len(kills) == (2 if "--times" in words else 1), err
        kills[-1].verify(cluster, comes_back=comes_back)

    report = json.loads(out)
    reported = [
        {step["id"] for step in kill["timeline"] if step["event"] == "died"}
        for kill in report.get("kills", [report])
    ]
    assert reported == [kill.ids for kill in kills]
    notes = report["check"]["notes"] if "--check" in words else []
    down = sorted(kills[-1].ids - {COORDINATOR})
    if "--check" in words and down and not comes_back:
        assert f"{process_names(down)} stayed down; try --restart-after 1s" in notes
        assert code == EXIT_INCOMPLETE, (notes, err)
    else:
        assert not [note for note in notes if "stayed down" in note]
        assert code == 0, (notes, err)
