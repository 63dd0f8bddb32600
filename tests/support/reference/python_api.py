"""Makes docs/reference/python-api.md from signatures and docstrings."""

from __future__ import annotations

import ast
import enum
import inspect
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import kcluster
from kcluster import client, errors, pytest_plugin
from kcluster.client import consumer_machines, producer_base, share_consumer_base
from kcluster.client_core import argument_types, results
from kcluster.cluster import faults, process_lookup, topic
from kcluster.observe import snapshot
from kcluster.tools.trials import report as trial_report
from kcluster.wire.bus import servers
from tests.support.reference import source
from tests.support.reference.markdown import fenced, inline, page, prose, table
from tests.support.reference.source import Member

INTRODUCTION = """\
This page has the signatures and docstrings of the public names. A release changes them only \
where users gain from it, and [Upgrading](upgrading.md) then has the step. A name that is not \
listed here may change without notice. The guides to [pytest](../guides/pytest.md) and to \
[the Python client](../guides/python-client.md) show these names in use."""

CLUSTER = (
    kcluster.Cluster,
    kcluster.Topic,
    kcluster.Partition,
    kcluster.Faults,
    kcluster.InjectedFault,
    kcluster.Chaos,
    kcluster.ClientSettings,
)
CLIENTS = (client.Producer, client.Consumer, client.ShareConsumer, client.Admin)
"""The classes whose methods get headings."""

ALIASES = {
    argument_types: (
        "TopicLike PartitionLike GroupLike BrokerLike Topics Partitions Groups Brokers ResourceName"
        " Position IsolationLevel Configs KeyOrValue Headers"
    ),
    process_lookup: "PartitionOrTopic",
    faults: "Side",
    topic: "RecordOrder",
    producer_base: "Acks CompressionName",
    consumer_machines: "GroupProtocol OffsetReset",
    share_consumer_base: "Acknowledgement",
    results: "GroupState TransactionState",
    snapshot: "Health ServerState ReplicaRole",
    trial_report: "OutcomeName",
    servers: "ProcessStateName",
}
"""The names of types that signatures use, by their modules."""

INTERNAL_NAMES = {
    "ClusterImage", "ConnectionLost", "Future", "Message", "Operation", "Pause", "ResponseReceived",
    "ReadClock", "SendRequest", "StartOperation", "Transport",
}  # fmt: skip
INTERNAL_MEMBERS = {
    "Admin.ask", "Admin.do", "Cluster.image", "CopyProblem.to_error",
    "PartitionStatus.current_replicas", "PartitionStatus.leader_replica",
}  # fmt: skip
"""kcluster's commands and tools use these names and members, and the page does not list them."""


def text() -> str:
    shown = {*CLUSTER, *CLIENTS, kcluster.run_trials}
    exported = {
        module: {
            name: getattr(module, name) for name in sorted(module._MODULES.keys() - INTERNAL_NAMES)
        }
        for module in (kcluster, client)
    }
    all_values = list(dict.fromkeys(v for names in exported.values() for v in names.values()))
    parts = [INTRODUCTION, "## pytest fixtures", *_fixtures()]

    parts += ["## Clusters", _imports("kcluster", [cls.__name__ for cls in CLUSTER])]
    for cls in CLUSTER:
        parts += _class(cls)
    member = _of_module(kcluster.run_trials.__module__)["run_trials"]
    parts += ["### run_trials", *_function("run_trials", member)]

    parts += ["## Clients", _imports("kcluster", [cls.__name__ for cls in CLIENTS])]
    for cls in CLIENTS:
        parts += _class(cls)

    parts.append("## asyncio")
    counterparts = exported[client] | exported[kcluster]
    for cls in all_values:
        if _is_class(cls) and cls.__name__.startswith("Async"):
            shown.add(cls)
            parts += _async_class(cls, counterparts[cls.__name__.removeprefix("Async")])

    failures = [value for value in all_values if _is_class(value) and issubclass(value, Exception)]
    parts += ["## Errors", *_errors(failures)]
    shown.update(failures)

    parts.append("## Types of arguments and states")
    parts.append("\n".join(_aliases()))

    for module, names in exported.items():
        parts.append(f"## Further names in {module.__name__}")
        for name, value in names.items():
            if value not in shown:
                shown.add(value)
                parts += _further(module, name, value)
    return page("Python API", *parts)


def _aliases() -> Iterator[str]:
    for module, names in ALIASES.items():
        declared = _of_module(module.__name__)
        for name in names.split():
            value = ast.unparse(declared[name].node.value).replace("'", '"')
            yield _item(f"{name} = {value}", declared[name].doc)


def _is_class(value: Any) -> bool:
    return isinstance(value, type) and value.__module__.startswith("kcluster.")


def _imports(module: str, names: Any) -> str:
    return fenced("python", f"from {module} import {', '.join(names)}")


def _of_module(module: str) -> dict[str, Member]:
    return {
        member.name: member for member in source.declared_in(source.body_of_module(module), module)
    }


def _doc(cls: type) -> str:
    """Only what the source has: `__doc__` may have been made by Python."""
    return ast.get_docstring(source.declaration(cls)) or ""


def _public(cls: type) -> dict[str, Member]:
    owner = cls.__name__.removeprefix("Async")
    return {
        name: member
        for name, member in source.members(cls).items()
        if not name.startswith("_") and f"{owner}.{name}" not in INTERNAL_MEMBERS
    }


def _fixtures() -> Iterator[str]:
    rows = []
    for name, member in _of_module(pytest_plugin.__name__).items():
        if member.is_decorated("fixture") and not name.startswith("_"):
            kind = member.annotation
            kind = kind[len("Iterator[") : -1] if kind.startswith("Iterator[") else kind
            rows.append((f"`{name}`", f"`{kind}`", inline(member.doc)))
    yield table(("fixture", "type", "what it is"), rows)

    class Parser:
        """Takes the place of pytest's parser and its group of options."""

        def getgroup(self, _: str) -> Parser:
            return self

        def addoption(self, name: str, metavar: str, help: str) -> None:
            options.append(f"- `{name} {metavar}`: {inline(help)}")

        def addini(self, name: str, help: str, default: Any = None, **_: Any) -> None:
            ending = "" if default is None else f" Default: `{default}`."
            settings.append(f"- `{name}`: {inline(help)}{ending}")

    options: list[str] = []
    settings: list[str] = []
    pytest_plugin.pytest_addoption(Parser())
    yield from ("### Options of pytest", "\n".join(options))
    yield from ("### Settings in pytest's config file", "\n".join(settings))


def _function(name: str, member: Member) -> list[str]:
    return [fenced("python", source.signature(name, member)), prose(member.doc)]


def _class(cls: type) -> Iterator[str]:
    name = cls.__name__
    yield from (f"### {name}", prose(_doc(cls)))
    if cls in (kcluster.Cluster, *CLIENTS):  # users get the others from these
        yield from _function(name, source.members(cls)["__init__"])
    public = _public(cls).values()
    if attributes := [_attribute(member) for member in public if not member.is_method]:
        yield from ("It has these attributes:", "\n".join(attributes))
    for member in public:
        if member.is_method:
            yield f"#### {name}.{member.name}"
            prefix = f"{name}." * member.is_decorated("classmethod", "staticmethod")
            yield from _function(prefix + member.name, member)


def _attribute(member: Member) -> str:
    declared = member.name + (f": {member.annotation}" if member.annotation else "")
    match member.node:
        case ast.AnnAssign(target=ast.Name(), value=ast.expr() as value):
            if not isinstance(value, ast.Call):
                declared += f" = {source.value_text(value, member.module)}"
    return _item(declared, member.doc)


def _item(code: str, doc: str) -> str:
    return f"- `{code}`: {inline(doc)}" if doc else f"- `{code}`"


def _method_item(member: Member) -> str:
    line = " ".join(source.signature(member.name, member).split())
    return _item(line.replace("( ", "(").replace(", )", ")"), member.doc)


def _async_class(cls: type, blocking: type) -> Iterator[str]:
    """Only what differs from the class for threads."""
    async_members = _public(cls)
    other = _public(blocking)

    def is_awaited(name: str) -> bool:
        function = getattr(cls, name, None)
        return any(map(inspect.iscoroutinefunction, (function, inspect.unwrap(function))))

    def names(member_names: list[str]) -> str:
        return ", ".join(f"`{name}`" for name in member_names)

    shared = [name for name in other if name in async_members]
    differences = {
        "These methods are not awaited": [
            name for name in shared if other[name].is_method and not is_awaited(name)
        ],
        "These attributes are coroutine methods here": [
            name for name in shared if not other[name].is_method and is_awaited(name)
        ],
        "It lacks": [name for name in other if name not in async_members],
    }
    sentences = [
        f"{text}: {names(member_names)}."
        for text, member_names in differences.items()
        if member_names
    ]
    if any(map(is_awaited, shared)):
        link = f"[{blocking.__name__}](#{blocking.__name__.lower()})"
        sentences.insert(0, f"It has the methods of {link} as coroutines.")
    yield from (f"### {cls.__name__}", prose(_doc(cls)), " ".join(sentences))
    yield "\n".join(
        _method_item(member) if member.is_method else _attribute(member)
        for name, member in async_members.items()
        if name not in other
    )


def _errors(exported: list[type]) -> Iterator[str]:
    yield "`kcluster` exports these exceptions."
    classes = {
        base for cls in exported for base in cls.__mro__ if issubclass(base, errors.KclusterError)
    }

    def below(cls: type) -> Iterator[tuple[str, ...]]:
        bases = ", ".join(f"`{base.__name__}`" for base in cls.__bases__)
        yield f"`{cls.__name__}`", bases, inline(_doc(cls))
        for subclass in sorted(
            classes & set(cls.__subclasses__()), key=lambda subclass: subclass.__name__
        ):
            yield from below(subclass)

    yield table(("exception", "base", "meaning"), list(below(errors.KclusterError)))


def _further(module: ModuleType, name: str, value: Any) -> Iterator[str]:
    """A result, an argument or a constant, in short."""
    yield f"### {name}"
    if not _is_class(value):
        home = module._MODULES[name]
        alias = _of_module(home)[name]
        yield from (f"`{name} = {ast.unparse(alias.node.value)}`", prose(alias.doc))
        return
    if (class_name := value.__name__) != name:
        yield f"Signatures also call this class `{class_name}`."
    if issubclass(value, enum.Enum):
        public = _public(value)
        yield prose(_doc(value))
        if any(public[member_name].doc for member_name in value.__members__):
            yield "\n".join(
                _item(member_name, public[member_name].doc) for member_name in value.__members__
            )
        else:
            yield f"Members: {', '.join(f'`{member_name}`' for member_name in value.__members__)}."
    else:
        yield prose(_doc(value))
        yield "\n".join(
            _method_item(member) if member.is_method else _attribute(member)
            for member in _public(value).values()
        )
