"""All front ends choose the same kcluster.toml; see `tests/support/project_places.py`."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from kcluster import Cluster
from tests.support import commands, project_places
from tests.support.forked_python import python

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.timeout(300),
    pytest.mark.usefixtures("live_home"),
]

PRINT_TOPICS = "def test_topics(kcluster):\n    print(list(kcluster.image().topics))\n"


def output_of(words: list[str], directory: Path, text: str = "") -> str:
    result = subprocess.run(
        words, cwd=directory, input=text, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def topics_of_up(directory: Path) -> str:
    up = ["up", "-c", "search", "--ephemeral", "--detach", "--any-port"]
    try:
        output_of([*commands.program(), *up], directory)
        return commands.kcluster("topic", "ls", "-c", "search").stdout
    finally:
        commands.kcluster("down", "-c", "search")


def topics_of_attached_up(directory: Path) -> str:
    up = [*commands.program(), "up", "--ephemeral", "--attached"]
    return output_of(up, directory, '["topic", "ls"]\n')


def topics_of_cluster(directory: Path) -> str:
    with contextlib.chdir(directory), Cluster() as cluster:
        return " ".join(cluster.image().topics)


def topics_of_pytest(directory: Path) -> str:
    (directory / "test_topics.py").write_text(PRINT_TOPICS)
    return output_of([*python(), "-m", "pytest", "-s", "test_topics.py"], directory)


@pytest.mark.parametrize(
    "list_topics", [topics_of_up, topics_of_attached_up, topics_of_cluster, topics_of_pytest]
)
def test_each_front_end_uses_the_nearest_file(
    list_topics: Callable[[Path], str], tmp_path: Path
) -> None:
    project_places.check_each_place(tmp_path, list_topics)


def test_pytest_falls_back_to_its_root_directory(tmp_path: Path) -> None:
    project_places.write_projects(tmp_path)
    (tmp_path / "shop/pytest.ini").touch()
    (tmp_path / "shop/test_topics.py").write_text(PRINT_TOPICS)
    words = [*python(), "-m", "pytest", "-s", "../shop/test_topics.py"]
    assert project_places.topics_in(output_of(words, tmp_path / "outside")) == {"topic-of-shop"}
