"""In a project that has installed the wheel, type checkers accept the manual and the examples, and
find typical mistakes."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import sysconfig
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.pages import PAGES, ROOT, blocks

pytestmark = pytest.mark.timeout(600)

PREAMBLE = """\
import re

import kcluster
from kcluster import Admin, AsyncCluster, Cluster, Consumer, NewTopic, Producer, Topic, client


async def use(
    cluster: Cluster, orders: Topic, producer: Producer, consumer: Consumer, admin: Admin,
    same: AsyncCluster,
) -> None:
"""

MISTAKES = """\
from kcluster import Clustr
from kcluster.client import Prodcer
from kcluster.cluster import Topics
kcluster.Consumr
cluster.producer(akcs="all")
cluster.producer(acks=None)
cluster.producer(compression_type="zip")
cluster.consumer("orders", groupid="billing")
cluster.consumer("orders", auto_offset_reset="beginning")
cluster.consumer("orders", isolation_level=1)
cluster.share_consumer("jobs", group_id="workers", acknowledgement=True)
cluster.admin(timeout="5")
cluster.topic("orders", num_partitions="3")
cluster.copy(source="dev", lats=10)
cluster.kill(leader="orders-0")
cluster.kill(orders)
cluster.wait_for_group()
cluster.consumer("orders", group="billing")
admin.commit(group_id="billing")
cluster.wait_for_group(orders)
cluster.wait_for_records(orders.partition(0), 1)
print(cluster.status().health == "healthy")
print(cluster.status().brokers[0].state == "up")
print(admin.describe_group("billing").state == "stable")
print(cluster.status().faults[0].kind == "network")
orders.records(order="time")
orders.send(17)
orders.send("book", headers={"attempt": 1})
producer.flush(timeout_ms=5)
consumer.poll(timeout=1).values()
AsyncCluster(broker=3)
same.producer(akcs="all")
(await same.topic("orders")).send("book").offset
kcluster.run_trials(["app"], {"in": "orders.jsonl"}, trial=["refuse"])
"""

WORKING_LINES = """\
orders.send("book", headers={"trace": "a"}, partition=orders.partition(0))
orders.send({"id": 1}, key="anna", headers=[("trace", "a"), ("empty", None)])
producer.send(orders, ["book"], headers={"trace": b"a"})
producer.close(timeout=5)
cluster.producer(client_id="shop", compression_type=None, batch_size=0, acks=1)
cluster.consumer(re.compile("a.*"), group_id="b", auto_offset_reset="latest")
cluster.consumer([orders, "invoices"], group_id="billing", enable_auto_commit=False, start="end")
cluster.topic("orders", num_partitions=3, replication_factor=1)
cluster.start(cluster.kill(leader_of=orders.partition(0)), 2)
cluster.kill(cluster.status().brokers[0])
cluster.wait_for_no_lag(cluster.wait_for_group("billing"), topics=orders)
cluster.heal(cluster.fault.active())
consumer.poll(timeout=0.5, max_records=1)
consumer.seek(("orders", 0), 7)
consumer.commit({orders.partition(0): 1}, timeout=5)
consumer.commit(consumer.positions(), timeout=5)
admin.create_topics([NewTopic("a", num_partitions=1, configs={"retention.ms": 1000})])
admin.delete_topics(["a", "b"])
admin.offsets(admin.topics(orders)[0].partitions)
assert cluster.status().health == "ok"
await (await same.topic("orders", num_partitions=3)).records(order="offset")
AsyncCluster(3, tls=True)
cluster.wait_for_group(group_id="billing")
await same.wait_for_no_lag(group_id="billing")
cluster.restore(name="monday")
admin.commit(group_id="billing", offsets=consumer.positions())
described: client.TopicDescription = admin.topics()[0]
cluster.producer(acks=int(input()), compression_type="zstd")
cluster.consumer("orders", isolation_level=input(), group_protocol=input())
cluster.share_consumer("jobs", group_id="workers", acknowledgement=input())
orders.records(isolation_level=input())
"""

WITHOUT_OUR_API = ("screenshots", "spark")
"""These examples are a tool for maintainers, and a program that needs only PySpark."""

Errors = dict[tuple[str, int], str]
"""The messages of a checker by file name and line."""


def write_function(path: Path, lines: str) -> None:
    """Each line has a branch of its own, so that one that cannot pass hides no later line."""
    branches = [f"    if input():\n        {line}\n" for line in lines.splitlines()]
    path.write_text(PREAMBLE + "".join(branches))


def with_typed_fixtures(code: str) -> str:
    """Annotate the fixtures, without which a checker would accept any use of them."""
    fixture = r"(def \w+\((?:[^)]*, )?kcluster(?:_session|_fresh)?)(?=[,)])"
    return re.sub(fixture, r'\1: "_Cluster"', code) + "\nfrom kcluster import Cluster as _Cluster\n"


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the files to check, and an environment that has the wheel."""
    folder = tmp_path_factory.mktemp("project")
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / ".venv"], check=True)
    [packages] = folder.glob(".venv/lib/*/site-packages")
    [wheel] = folder.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(packages)
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))

    write_function(folder / "mistakes.py", MISTAKES)
    write_function(folder / "working.py", WORKING_LINES)
    for page in PAGES:
        is_code = page.name != "python-api.md"  # Its blocks are signatures.
        for number, block in enumerate(blocks(page)):
            if block.language == "python" and is_code:
                name = f"{page.parent.name}_{page.stem}_{number}".replace("-", "_")
                (folder / f"{name}.py").write_text(with_typed_fixtures(block.text))
    for example in ROOT.glob("examples/*/*.py"):
        if example.parent.name not in WITHOUT_OUR_API:
            (folder / example.name).write_text(with_typed_fixtures(example.read_text()))
    return folder


def run(folder: Path, *command: str | Path) -> str:
    environment = {"PATH": sysconfig.get_path("scripts"), "HOME": str(folder)}
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


def mypy(folder: Path) -> Errors:
    options = ["--check-untyped-defs", "--strict-equality", "--python-executable=.venv/bin/python"]
    output = run(folder, sys.executable, "-m", "mypy", *options, *folder.glob("*.py"))
    found = re.findall(r"^(\S+?):(\d+): error: (.*)", output, re.MULTILINE)
    return {(Path(file).name, int(line)): message for file, line, message in found}


def pyright(folder: Path) -> Errors:
    tools = folder / ".pyright"
    subprocess.run([sys.executable, "-m", "venv", tools], check=True)
    subprocess.run([tools / "bin/pip", "install", "--quiet", "pyright[nodejs]"], check=True)
    config = {"venvPath": ".", "venv": ".venv", "reportUnnecessaryComparison": "error"}
    (folder / "pyrightconfig.json").write_text(json.dumps(config))
    output = run(folder, tools / "bin/pyright", "--outputjson", "--pythonpath", ".venv/bin/python")
    return {
        (Path(found["file"]).name, found["range"]["start"]["line"] + 1): found["message"]
        for found in json.loads(output)["generalDiagnostics"]
        if found["severity"] == "error"
    }


@pytest.mark.parametrize(
    "checker",
    [
        pytest.param(mypy, marks=pytest.mark.extended),
        pytest.param(pyright, marks=pytest.mark.compat(target="environments")),
    ],
)
def test_a_checker_finds_each_mistake_and_nothing_else(
    project: Path, checker: Callable[[Path], Errors]
) -> None:
    errors = checker(project)
    lines = (project / "mistakes.py").read_text().splitlines()
    found = {lines[line - 1].strip() for file, line in errors if file == "mistakes.py"}
    assert set(MISTAKES.splitlines()) ^ found == set()
    wrong = [f"{place}: {text}" for place, text in errors.items() if place[0] != "mistakes.py"]
    assert not wrong, "\n".join(wrong)
