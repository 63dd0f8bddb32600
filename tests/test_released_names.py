"""Programs that were written for an earlier release still find the Python names that they use."""

from __future__ import annotations

import inspect
import pkgutil
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster import Cluster, client
from kcluster.cluster.faults import InjectedFault
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import NotFound
from kcluster.old_names.renamed import NEW_CLASS_NAMES, NEW_NAMES
from kcluster.pytest_plugin.existing_kafka import ExistingKafka
from tests.support.reference import source

RELEASED = Path(__file__).with_name("released_names.txt")


def has_member(owner: Any, name: str) -> bool:
    """Attributes that only a constructor sets are looked up in the source."""
    return hasattr(owner, name) or (inspect.isclass(owner) and name in source.members(owner))


def keywords(function: Any) -> set[str]:
    """Return the keywords that a function takes, including the keys of `**options: Unpack[...]`."""
    names = set()
    for name, parameter in inspect.signature(function).parameters.items():
        if options := re.fullmatch(r"Unpack\[(\w+)\]", str(parameter.annotation)):
            names |= set(getattr(sys.modules[function.__module__], options[1]).__annotations__)
        elif parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY):
            names.add(name)
    if function.__name__ == "__init__":
        names |= {old for old, new in NEW_NAMES.items() if new in names}
    return names


def lost_names(listing: str) -> Iterator[str]:
    for paths, members in re.findall(r"^(kcluster[^:]*):(.*(?:\n .*)*)", listing, re.MULTILINE):
        for path in paths.split():
            owner = pkgutil.resolve_name(path)
            for name, parameters in re.findall(r"(\w+)(?:\(([^)]*)\))?", members):
                if not has_member(owner, name):
                    yield f"{path}.{name}"
                elif parameters:
                    lost = set(parameters.split()) - keywords(getattr(owner, name))
                    yield from (f"{path}.{name}({parameter})" for parameter in sorted(lost))


def test_no_released_name_is_lost() -> None:
    lost = list(lost_names(RELEASED.read_text()))
    assert not lost, f"keep these working, see kcluster/old_names: {lost}"


def test_a_lost_member_or_parameter_is_noticed() -> None:
    listing = "kcluster.Cluster: bootstrap gone\n    kill(broker silent\n    gently)"
    assert list(lost_names(listing)) == ["kcluster.Cluster.gone", "kcluster.Cluster.kill(gently)"]


def test_an_old_name_is_the_same_object_as_the_new_one() -> None:
    for old, new in NEW_CLASS_NAMES.items():
        assert getattr(client, old) is getattr(client, new)
        assert old in client.__all__ and old not in dir(client)
    for admin in (client.Admin, client.AsyncAdmin):
        assert (admin.ids, admin.led) == (admin.broker_ids, admin.partitions_with_leader)
    assert InjectedFault.struck is InjectedFault.hit_count


def test_an_old_path_has_the_same_class_as_the_new_one() -> None:
    for path, new in {
        "client_core.exchange:Patience": client.Timeouts,
        "core.client.exchange:Patience": client.Timeouts,
        "client.driver:Lost": client.ConnectionLost,
        "wire.records:Record": client.Record,
    }.items():
        assert pkgutil.resolve_name(f"kcluster.{path}") is new
    for missing in ("kcluster.gone", "kcluster.core.client.gone", "kcluster.wire.plan.gone"):
        with pytest.raises(ModuleNotFoundError):
            __import__(missing)


def test_an_old_member_is_the_member_of_the_subclass() -> None:
    for cluster in (Cluster, ExistingKafka):
        assert cluster.timed_out is cluster.timeout_error is cluster._timeout_error
        assert cluster.destination is cluster.connection_arguments is cluster._connection_arguments
        assert cluster.sessions_left_s is cluster.broker_sessions_left_s is cluster._sessions_left_s
    for owner in (Cluster, client.Producer, client.AsyncConsumer):
        assert owner.forked is owner.after_fork_in_child
    image = ClusterImage()
    assert image.answers is image.responses


def test_kcluster_calls_a_method_that_a_subclass_overrides_under_its_old_name() -> None:
    class Tagged(ExistingKafka):
        def destination(self, settings: dict[str, Any]) -> dict[str, Any]:
            return {**super().destination(settings), "tag": 1}

    tagged = Tagged("localhost:1")
    expected = {"where": "localhost:1", "security": None, "tag": 1}
    assert tagged._connection_arguments({}) == expected
    assert tagged.connection_arguments({}) == expected


def test_the_wording_of_a_cluster_rewrites_options_as_arguments() -> None:
    assert Cluster.wording.text("--dir or --listen") == "directory or kcluster up --listen"
    with pytest.raises(NotFound) as caught, Cluster.wording.applied():
        raise NotFound("no --port", "try kcluster up --port 1 -X a=b.", "kcluster up --any-port")
    assert caught.value.what == "no port"
    assert caught.value.why == 'try Cluster(port=1, config={"a": "b"}).'
    assert caught.value.hint == "Cluster() without the argument port"


def test_only_a_program_that_uses_old_names_loads_their_modules() -> None:
    program = "import sys; from kcluster import Cluster; print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    loaded = set(done.stdout.split())
    assert "kcluster.cluster.cluster" in loaded
    assert not loaded & {"kcluster.old_names.moved_modules", "kcluster.old_names.cluster_wording"}
