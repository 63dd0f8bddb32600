"""Rules that each public signature has to keep. The cases are the methods of the exported classes,
so a new method is checked without a change here."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import inspect
import re
import sys
import typing
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Literal, NamedTuple

import pytest

import kcluster
from kcluster import TopicPartition, client
from kcluster.client.argument_checks import ArgumentChecker
from kcluster.cluster import client_options
from kcluster.cluster.copying import CopyOptions
from kcluster.observe.snapshot import BrokerStatus, PartitionStatus
from kcluster.tools.copy.request import CopyRequest
from kcluster.tools.trials.plan import TrialOptions, TrialPlan
from tests.support.pages import DOCS
from tests.support.reference import source
from tests.support.reference.python_api import INTERNAL_MEMBERS

CLIENTS = ("Producer", "Consumer", "ShareConsumer", "Admin")
HANDLES = (*CLIENTS, "Cluster", "Topic", "Partition", "Faults", "InjectedFault", "Chaos")
CLASSES = [
    getattr(kcluster, name) for name in kcluster._MODULES if name.removeprefix("Async") in HANDLES
]

ONLY_FOR_CHECKERS = {
    name: value
    for module in (
        "client",
        "client.consumer_base",
        "client.producer_base",
        "client.share_consumer_base",
        "client_core.argument_types",
    )
    for name, value in inspect.getmembers(__import__(f"kcluster.{module}", fromlist=["_"]))
    if name[0].isupper()
} | {name: getattr(kcluster, name) for name in kcluster._MODULES}
"""The names that modules import only for type checkers."""


def hints_of(owner: Any) -> dict[str, Any]:
    own_names = vars(sys.modules[owner.__module__])
    return typing.get_type_hints(owner, localns=ONLY_FOR_CHECKERS | {"client": client} | own_names)


def parameters_of(function: Callable[..., Any]) -> dict[str, Any]:
    """The type of each parameter, with the keys of `**options`."""
    function = inspect.unwrap(function)
    hints = hints_of(function)
    parameters = {}
    for name, parameter in inspect.signature(function).parameters.items():
        if parameter.kind is parameter.VAR_KEYWORD:
            assert typing.get_origin(hints[name]) is typing.Unpack, f"{function}: **{name}"
            [options] = typing.get_args(hints[name])
            parameters |= hints_of(options)
        elif name != "self" and name in hints and not name.startswith("_"):
            parameters[name] = hints[name]
    return parameters


def public_members(cls: type) -> dict[str, source.Member]:
    """The members that the source declares."""
    return {name: member for name, member in source.members(cls).items() if name[0] != "_"}


class Method(NamedTuple):
    name: str
    function: Callable[..., Any]


def methods() -> Iterator[Method]:
    yield Method("run_trials", kcluster.run_trials)
    for cls in CLASSES:
        has_constructor = cls is kcluster.Cluster or cls.__name__.removeprefix("Async") in CLIENTS
        for name in [*public_members(cls), *["__init__"] * has_constructor]:
            function = getattr(cls, name, None)
            if inspect.isfunction(function) or inspect.ismethod(function):
                yield Method(f"{cls.__name__}.{name}", function)


METHODS = list(methods())
each_method = pytest.mark.parametrize("method", METHODS, ids=lambda method: method.name)


def test_the_sweep_finds_the_methods() -> None:
    names = {method.name for method in METHODS}
    assert {"AsyncCluster.kill", "Admin.commit", "AsyncProducer.__init__", "Faults.disk"} <= names


# --- what we return, we accept

TP = TopicPartition("orders", 1)
TOPIC = kcluster.Topic(None, "orders", 2)
BROKER_STATUS = BrokerStatus(2, None, "running", "localhost", 1, "")

OBJECTS: dict[str, tuple[Any, list[Any]]] = {
    "topic": (
        "orders",
        [
            TOPIC,
            kcluster.AsyncTopic(TOPIC, None),
            client.TopicDescription("orders", "", False, []),
            client.CreatedTopic("orders", 2, 1),
        ],
    ),
    "partition": (
        TP,
        [
            TOPIC.partition(1),
            client.PartitionDescription(1, 2, 0, [], [], topic="orders"),
            PartitionStatus("orders", 1, 2, 0, [], [], []),
            client.GroupOffset("orders", 1, *[None] * 7),
        ],
    ),
    "group": (
        "billing",
        [
            client.Group("billing", "Empty", "", "", 1, []),
            client.GroupListing("billing", "Empty", "", "", 1),
        ],
    ),
    "broker": (
        2,
        [client.Broker(2, "localhost", 1), BROKER_STATUS, kcluster.RestartedBroker(2, 0, 0, 0)],
    ),
}
"""For each kind, its plain value and the objects that methods return for the same thing."""

MEANINGS = {
    "topic": "topic topics delete_topics.names topics.names topic.name create_topic.name"
    " add_partitions.name",
    "partition": "partition partitions tp leader_of follower_of followers_of partition.number"
    " offsets before commit.metadata targets assignment",
    "group": "group_id coordinator_of describe_groups.names",
    "broker": "broker brokers more to from_brokers left right assignments",
}
"""The parameters that name each kind, alone or as `method.parameter`."""

OTHER_PARAMETERS = """
    __init__.name __init__.brokers __init__.topics run_trials.topics attach.name snapshot.name
    restore.name delete_snapshot.name configs.name alter_configs.name
    acknowledgement acks group_protocol isolation_level
    advertise api at auth batch_size bootstrap_servers break_command bytes_per_s changes client_id
    cluster commit_ms config configs count delivery_timeout_ms dependencies directory entity env
    error fail_on feed file first first_id first_offset headers host http_sinks ids ignore inputs
    jobs key keys kind last last_value like_kafka linger_ms listen lookups mask max_records members
    metrics min_faults num_partitions only operation outputs password port postgres program rack
    racks rate reason registry removed repair_command replication_factor reset restart scenario
    schemas security seed signal since source start state target text throttle timeout_ms times
    timestamp_ms transaction_timeout_ms transactional_id transport trials user value version wait
"""
"""The other parameters that take a name or a number. `Cluster(topics=...)` describes new topics.
The `name` of configs depends on `kind`, and has a test of its own."""


def nested_types(hint: Any) -> Iterator[Any]:
    yield hint
    if typing.get_origin(hint) is not Literal:
        for argument in typing.get_args(hint):
            yield from nested_types(argument)


def meaning_of(method: Method, parameter: str) -> str | None:
    qualified = f"{method.name.rpartition('.')[2]}.{parameter}"
    for name in (qualified, parameter):
        if name in OTHER_PARAMETERS.split():
            return None
        for kind, names in MEANINGS.items():
            if name in names.split():
                return kind
    raise AssertionError(f"does {qualified} name a topic, a partition, a group or a broker?")


def converted(hint: Any, value: Any) -> str:
    """Check an argument that has this value alone, in a list, or as a key. Returns the result."""

    def function(argument): ...

    function.__annotations__ = {"argument": hint}
    checker = ArgumentChecker(function, "function", has_self=False)
    arguments = [value, [value], [[value]]]
    if "ByPartition" in str(hint):
        arguments = [{value: 1}, {value: [1]}]
    with contextlib.suppress(kcluster.ArgumentError):
        return repr(checker.convert_all((arguments[0],), {}))
    with contextlib.suppress(kcluster.ArgumentError):
        return repr(checker.convert_all((arguments[1],), {}))
    return repr(checker.convert_all((arguments[2],), {}))


@each_method
def test_each_returned_object_is_accepted_in_place_of_its_name(method: Method) -> None:
    for parameter, hint in parameters_of(method.function).items():
        takes_name = any(kind in (str, int, TopicPartition) for kind in nested_types(hint))
        if (takes_name or "ByPartition" in str(hint)) and (kind := meaning_of(method, parameter)):
            plain, objects = OBJECTS[kind]
            for returned in objects:
                assert converted(hint, returned) == converted(hint, plain), (parameter, returned)


@each_method
def test_an_object_reaches_the_checks_of_arguments(method: Method) -> None:
    """Only the checks replace an object with its name. These methods leave them to another one."""
    passes_on = r"\.(send|copy|consumer|share_consumer|leader|isr)$"
    if re.search("Object|ByPartition", str(parameters_of(method.function))):
        decorators = inspect.getsource(method.function).partition("def ")[0]
        assert "@check" in decorators or re.search(passes_on, method.name)


@pytest.mark.parametrize(
    ("cls", "names"),
    [
        (kcluster.Cluster, "kill failover stop pause restart start resume"),
        (kcluster.Cluster, "allow deny"),
        (kcluster.Cluster, "reassign cancel_reassignments"),
        (kcluster.Cluster, "snapshot restore delete_snapshot"),
        (kcluster.Consumer, "pause resume"),
    ],
)
def test_methods_that_undo_each_other_name_their_subject_alike(cls: type, names: str) -> None:
    def subject(name: str) -> list[tuple[str, Any]]:
        parameters = inspect.signature(getattr(cls, name)).parameters.values()
        return [(p.name, p.kind) for p in parameters if p.kind <= p.VAR_POSITIONAL]

    first, *others = names.split()
    assert all(subject(name) == subject(first) for name in others)


def test_each_send_takes_the_same_values() -> None:
    sends = [parameters_of(method.function) for method in METHODS if method.name.endswith(".send")]
    assert len(sends) == 4
    for name in ("value", "key", "headers", "partition", "timestamp_ms"):
        assert len({send[name] for send in sends}) == 1, name


def returned_classes() -> set[type]:
    """The classes that public methods return, and those of their public attributes."""
    found: set[type] = set()
    hints = [hints_of(inspect.unwrap(method.function)).get("return") for method in METHODS]
    hints += CLASSES
    while hints:
        for kind in nested_types(hints.pop()):
            kind = typing.get_origin(kind) or kind
            is_ours = isinstance(kind, type) and kind.__module__.startswith("kcluster.")
            if is_ours and kind not in found:
                found.add(kind)
                if kind not in CLASSES and kind is not kcluster.ClusterImage:
                    hints += [hint for name, hint in hints_of(kind).items() if name[0] != "_"]
    return found


def test_each_object_that_a_user_gets_has_a_repr_of_its_own() -> None:
    classes = returned_classes()
    assert {kcluster.Delivery, client.Transaction, BrokerStatus} <= classes
    assert not [cls for cls in classes if cls.__repr__ is object.__repr__]


# --- times to wait

SETTINGS_IN_MS = "linger_ms commit_ms delivery_timeout_ms transaction_timeout_ms timestamp_ms"

each_method_but_do = pytest.mark.parametrize(
    "method",
    [method for method in METHODS if not method.name.endswith("Admin.do")],
    ids=lambda method: method.name,
)
"""`do` keeps its released signature. Like the operations that it runs, it counts in ms."""


@each_method_but_do
def test_a_method_that_takes_a_time_to_wait_takes_timeout(method: Method) -> None:
    parameters = parameters_of(method.function)
    for name in parameters.keys() - {*SETTINGS_IN_MS.split(), "timeouts", "bytes_per_s"}:
        if re.search("timeout|_ms$|_s$", name):
            assert name in ("timeout", "timeout_ms")
            assert float in nested_types(parameters.get("timeout"))


@each_method_but_do
def test_timeout_is_in_seconds_beside_timeout_ms(method: Method) -> None:
    function = inspect.unwrap(method.function)
    if "timeout_ms" in inspect.signature(function).parameters:
        assert "@check" in inspect.getsource(function).partition("def ")[0]
        checker = ArgumentChecker(function, "method", has_self=True)
        assert checker.convert_all((), {"timeout": 1.5}) == ((), {"timeout_ms": 1500})
        assert checker.convert_all((), {"timeout": 2, "timeout_ms": 2000})[1]["timeout_ms"] == 2000
        with pytest.raises(kcluster.ArgumentError, match="different times"):
            checker.convert_all((), {"timeout": 5, "timeout_ms": 5})


# --- the types tell the truth


@each_method
def test_no_parameter_takes_anything(method: Method) -> None:
    assert Any not in parameters_of(method.function).values()


def test_no_type_checker_sees_the_getattr_of_a_module() -> None:
    for path in Path(kcluster.__file__).parent.rglob("*.py"):
        if "def __getattr__" in (text := path.read_text()):
            statements = ast.parse(text).body
            assert "__getattr__" not in [getattr(node, "name", "") for node in statements], path


@pytest.mark.parametrize("name", CLIENTS)
def test_the_options_of_a_client_are_those_of_its_constructor(name: str) -> None:
    constructor = hints_of(inspect.unwrap(getattr(client, name).__init__))
    for given_by_cluster in ("bootstrap_servers", "cluster", "topics", "return"):
        constructor.pop(given_by_cluster, None)
    options = getattr(client_options, f"{name}Options")
    assert hints_of(options) == constructor


def test_the_options_of_the_tools_are_their_fields() -> None:
    trial_fields = hints_of(TrialPlan)
    del trial_fields["program"], trial_fields["inputs"]
    assert hints_of(TrialOptions) == trial_fields
    copy_fields = {field.name for field in dataclasses.fields(CopyRequest) if field.init}
    options = hints_of(CopyOptions).keys()
    assert options - {"replication_factor"} == copy_fields - {"replicas", "topics", "follow"}


def test_each_state_that_a_user_gets_is_a_literal() -> None:
    states = {
        f"{cls.__name__}.{name}": hint
        for cls in returned_classes() - {*CLASSES, kcluster.ClusterImage}
        for name, hint in hints_of(cls).items()
        if name in ("state", "health", "role", "verdict")
    }
    assert {"ClusterSnapshot.health", "Group.state", "BrokerStatus.state"} <= states.keys()
    assert not [name for name, hint in states.items() if str in nested_types(hint)]


@pytest.mark.parametrize("cls", CLASSES, ids=lambda cls: cls.__name__)
def test_the_reference_lists_each_public_member(cls: type) -> None:
    page = (DOCS / "reference" / "python-api.md").read_text()
    names = {cls.__name__, cls.__name__.removeprefix("Async")}
    sections = [part for part in page.split("\n### ") if part.partition("\n")[0] in names]
    listed = set(re.findall(r"^(?:#### \w+\.|- `)(\w+)", "\n".join(sections), re.MULTILINE))
    unlisted = public_members(cls).keys() - listed
    assert {f"{cls.__name__.removeprefix('Async')}.{name}" for name in unlisted} <= INTERNAL_MEMBERS


def test_kcluster_exports_what_a_cluster_returns_and_all_its_errors() -> None:
    exported = {getattr(kcluster, name) for name in kcluster._MODULES}
    results = [
        hints_of(inspect.unwrap(method.function)).get("return")
        for method in METHODS
        if method.name.partition(".")[0] in ("Cluster", "AsyncCluster", "Topic", "Faults")
    ]
    errors = [value for _, value in inspect.getmembers(client, inspect.isclass)]
    wanted = {kind for hint in results for kind in nested_types(hint) if isinstance(kind, type)}
    wanted |= {error for error in errors if issubclass(error, Exception)}
    assert {cls for cls in wanted if cls.__module__.startswith("kcluster.")} <= exported
