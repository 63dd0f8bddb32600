"""Makes docs/reference/events.md from the declarations of events and traces."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator
from typing import get_args

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core import group_event_texts, traces
from kcluster.observe import event_texts
from kcluster.observe.event_traces import SupervisorTrace
from kcluster.processes.datadir.journal import FILE_BYTES, LASTING_FILE_BYTES
from kcluster.wire.bus.events import LASTING_TYPES, TYPES, ClusterEvent
from tests.support.reference import source
from tests.support.reference.markdown import fenced, inline, page, table


def text() -> str:
    lasting = ", ".join(f"`{name}`" for name in TYPES if name in LASTING_TYPES)
    parts = [
        "A cluster records what happens in it as events: leader elections, ISR changes, rebalances,"
        " faults and more. [`kcluster events`](commands.md#kcluster-events) prints them, and"
        " [`Cluster.events`](python-api.md#clusterevents) returns them.",
        fenced("sh", "kcluster events --follow --type election,isr\nkcluster events -o jsonl"),
        f"A cluster keeps its newest {_kept(FILE_BYTES)} of events. It also keeps the newest"
        f" {_kept(LASTING_FILE_BYTES)} of the types {lasting}, because one crash with thousands of"
        " partitions can replace all other events. `kcluster events` and `kcluster why` say when"
        " older events are gone. Of frequent events of the types `reader`, `access` and"
        " `transaction`, only some are recorded.",
        "## Types of events",
        table(("type", "reports"), [(f"[{name}](#{name})", TYPES[name]) for name in TYPES]),
        "## Fields of an event in JSON",
        "With `-o jsonl`, each event is one line. `topic`, `partition`, `broker` and `fields` are"
        " left out where they do not apply. The further field `schema` says which number stands for"
        " the coordinator: 0 with schema 1, and -2 with schema 2, which"
        f" clusters use whose broker ids begin at 0. In `process`, {SUPERVISOR} is the supervisor.",
        table(("field", "type", "meaning"), list(_json_fields())),
        "## Kinds of events",
        "Each kind is a value of `event`. The names in parentheses are the keys of `fields`. For"
        " the types `chaos` and `process`, some keys are left out when they are false.",
    ]
    kinds = _traces_by_type()
    for name in TYPES:
        parts += [f"### {name}", "\n".join(map(_trace, kinds[name]))]
    parts += ["## Values of fields", "Some fields have one of a fixed set of texts."]
    for cls in (
        traces.ControllerCause,
        traces.MemberChangeKind,
        traces.ShareReleaseCause,
        traces.WarningKind,
    ):
        rows = [
            (f"`{getattr(cls, name)}`", inline(member.doc) or _in_words(name))
            for name, member in source.members(cls).items()
            if name.isupper()
        ]
        parts += [f"### {cls.__name__}", table(("value", "meaning"), rows)]
    return page("Events", *parts)


def _in_words(constant: str) -> str:
    return f"{constant.replace('_', ' ').capitalize()}."


def _kept(file_bytes: int) -> str:
    """A journal has a full file, and one that is being written."""
    return f"{file_bytes >> 20} to {2 * file_bytes >> 20} MiB"


def _json_fields() -> Iterator[tuple[str, ...]]:
    words = {
        "COORDINATOR": "the coordinator",
        "SUPERVISOR": "the supervisor",
        "NO_BROKER": "none",
        "TYPES": "the types above",
    }
    undocumented = {
        "incarnation": "Tells the starts of a process apart.",
        "topic": "The topic that it is about.",
        "partition": "The partition of that topic.",
    }
    members = source.members(ClusterEvent)
    for name in ClusterEvent.__struct_fields__:
        doc = members[name].doc or undocumented[name]
        for constant, word in words.items():
            doc = doc.replace(constant, word)
        yield f"`{name}`", f"`{members[name].annotation.partition('[')[0]}`", inline(doc)


def _traces_by_type() -> dict[str, list[type]]:
    """Each `case` in the modules of texts names a trace, and returns the type of its events."""
    traces_by_kind: dict[str, list[type]] = {}
    modules = [ast.parse(inspect.getsource(module)) for module in (event_texts, group_event_texts)]
    for case in (node for module in modules for node in ast.walk(module)):
        if isinstance(case, ast.match_case):
            (name,) = {
                node.value.elts[0].value
                for node in ast.walk(case)
                if isinstance(node, ast.Return) and isinstance(node.value, ast.Tuple)
            }
            traces_by_kind.setdefault(name, []).append(getattr(traces, case.pattern.cls.attr))
    assert {cls for classes in traces_by_kind.values() for cls in classes} == set(
        get_args(traces.AnyTrace)
    )
    for cls in traces.leaf_classes(SupervisorTrace):
        traces_by_kind.setdefault(cls.event_type, []).append(cls)
    return traces_by_kind


def _trace(cls: type) -> str:
    members = source.members(cls)
    names = [name for name in cls.__struct_fields__ if name not in ("topic", "partition")]
    line = f"- `{cls.__name__}`"
    if names:
        line += f" ({', '.join(f'`{name}`' for name in names)})"
    if doc := ast.get_docstring(source.declaration(cls)):
        line += f": {inline(doc)}"
    details = [f"  - `{name}`: {inline(members[name].doc)}" for name in names if members[name].doc]
    return "\n".join([line, *details])
