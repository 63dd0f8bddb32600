"""Programs that were written for an earlier release still find the Python names that they use."""

from __future__ import annotations

import inspect
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kcluster import client
from kcluster.client_core.old_names import NEW_CLASS_NAMES, NEW_NAMES
from kcluster.cluster.faults import InjectedFault
from tests.support.reference import source

RELEASED = Path(__file__).with_name("released_names.txt")


def has_member(owner: Any, name: str) -> bool:
    """Attributes that only a constructor sets are looked up in the source."""
    return hasattr(owner, name) or (inspect.isclass(owner) and name in source.members(owner))


def keywords(function: Any) -> set[str]:
    """The names under which a function takes arguments, with those of `**options: Unpack[...]`."""
    names = set()
    for name, parameter in inspect.signature(function).parameters.items():
        if options := re.fullmatch(r"Unpack\[(\w+)\]", str(parameter.annotation)):
            names |= {*getattr(sys.modules[function.__module__], options[1]).__annotations__}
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
    assert not lost, f"keep these working, see client_core/old_names.py: {lost}"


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
