"""The fault and wait methods refuse a wrong argument with an error that names it."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import Any

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.cluster.faults import Faults
from kcluster.cluster.process_control import KillOptions
from kcluster.cluster.process_lookup import RoleSelector
from kcluster.errors import ArgumentError, InvalidInput

pytestmark = pytest.mark.live

METHODS = [
    "kill",
    "failover",
    "pause",
    "stop",
    "restart",
    "start",
    "resume",
    "heal",
    "evict",
    "chaos",
    *(name for name in dir(Cluster) if name.startswith("wait_for_")),
    *(f"fault.{name}" for name in vars(Faults) if name[0] != "_"),
    "repair",
    "restore",
    "rolling_restart",
]

OPTIONS = {"options": KillOptions, "role": RoleSelector}


def wrong_calls(method: Callable[..., Any]) -> Iterator[tuple[str, list[Any], dict[str, Any]]]:
    """Yield the name of each argument, and the arguments of a call in which that one is wrong."""
    for position, (name, parameter) in enumerate(inspect.signature(method).parameters.items()):
        if parameter.kind is parameter.VAR_POSITIONAL:
            first = "billing" if method.__name__ == "evict" else 1
            yield name, [*[first] * position, object()], {}
        elif parameter.kind is parameter.VAR_KEYWORD:
            for option in OPTIONS[name].__annotations__:
                yield option, [], {option: object()}
        else:
            yield name, [], {name: object()}


def test_each_argument_of_each_method_is_checked(cluster: Cluster) -> None:
    with AsyncCluster.of(cluster) as same:
        for path in METHODS:
            method = attrgetter(path)(cluster)
            for name, positional, keywords in wrong_calls(method):
                message = f"{method.__name__}: {name} must be"
                with pytest.raises(ArgumentError, match=message):
                    method(*positional, **keywords)
                with pytest.raises(ArgumentError, match=message):
                    asyncio.run(attrgetter(path)(same)(*positional, **keywords))


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda cluster: cluster.kill(1, silnt=True), "no argument silnt; .* silent"),
        (lambda cluster: cluster.stop(1, timeout=-1), "timeout must not be negative"),
        (lambda cluster: cluster.pause(1, duration=float("inf")), "duration must be at most"),
        (lambda cluster: cluster.fault.link(1, 2, delay=float("nan")), "delay must be a number"),
        (lambda cluster: cluster.topic("orders").records(1, float("nan")), "timeout must be a"),
        (lambda cluster: cluster.wait_for_isr(timeout=float("nan")), "timeout must be a number"),
        (lambda cluster: cluster.fault.link(1, 2, rate=10**30), "rate must fit into 64 bits"),
        (lambda cluster: cluster.fault.disk(1, 10**30, full=True), "brokers must fit into 64"),
        (lambda cluster: cluster.kill(10**30), "broker must fit into 64 bits"),
        (lambda cluster: cluster.evict("billing", []), "members must not be an empty list"),
        (lambda cluster: cluster.rolling_restart([]), "brokers must not be an empty list"),
        (lambda cluster: cluster.fault.disk([], full=True), "must not be an empty list"),
        (lambda cluster: cluster.fault.clients(iter(())), "must not be an empty list"),
        (lambda cluster: cluster.heal([]), "must not be an empty list"),
        (lambda cluster: cluster.clean_up([]), "must not be an empty list"),
        (lambda cluster: cluster.reassign([], balance=True), "must not be an empty list"),
        (lambda cluster: cluster.cancel_reassignments([]), "must not be an empty list"),
        (lambda cluster: cluster.wait_for_records("orders", -1), "count must not be negative"),
        (lambda cluster: cluster.wait_for_group("billing", -1), "members must not be negative"),
        (lambda cluster: cluster.topic("orders").records("1"), "count must be int or None"),
        (lambda cluster: cluster.fault.request(close=True).wait("1"), "count must be int"),
    ],
)
def test_a_wrong_value_is_refused_before_a_broker_is_touched(
    cluster: Cluster, call: Callable[[Cluster], object], message: str
) -> None:
    with pytest.raises(ArgumentError, match=message):
        call(cluster)
    assert {broker.state for broker in cluster.status().brokers} == {"running"}


def test_stop_without_arguments_names_close(cluster: Cluster) -> None:
    with pytest.raises(ArgumentError, match="leader_of") as caught:
        cluster.stop()
    assert caught.value.hint.startswith("close()")


def test_an_empty_list_is_accepted_where_it_selects_nothing(cluster: Cluster) -> None:
    nothing: Any = []
    cluster._own_admin.delete_topics(nothing)
    assert cluster.kill(2, nothing) == 2


def test_an_error_of_kill_names_arguments_and_not_options(cluster: Cluster) -> None:
    with pytest.raises(InvalidInput, match="unknown value for wait: banana"):
        cluster.kill(1, wait="banana")
    with pytest.raises(InvalidInput, match="power_loss and signal cannot"):
        cluster.kill(1, power_loss=True, signal="TERM")


def test_an_option_that_is_none_counts_as_not_given(cluster: Cluster) -> None:
    assert cluster.kill(2, leader_of=None, controller=None, restart_after=None, timeout=None) == 2
