"""Creates the state machines of simulated brokers and controllers."""

from __future__ import annotations

import itertools

from kcluster.config import Settings
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.controller.controller import ControllerCore
from kcluster.sim.cluster import StateMachineArguments

FIRST_PORT = 19092
HANDLING_NS = 100_000
"""How long each request takes, for the quota of request time."""
EVICTION_MS = 300
"""After this time a fetch session may be evicted. No simulation lasts for Kafka's two minutes."""

SELECTOR = "replica.selector.class"
RACKS = ("red", "blue")
"""The racks of the brokers, assigned round-robin, in clusters where consumers read from
followers."""


def rack_of(broker_id: int) -> str:
    return RACKS[broker_id % len(RACKS)]


def make_broker(arguments: StateMachineArguments) -> BrokerCore:
    core = BrokerCore(
        broker_id=arguments.id,
        incarnation=arguments.incarnation,
        host="127.0.0.1",
        port=FIRST_PORT + arguments.id,
        endpoint=arguments.endpoint,
        files=arguments.files,
        settings=Settings(arguments.settings),
        random=arguments.random,
        restart=arguments.restart,
        rack=rack_of(arguments.id) if SELECTOR in arguments.settings else None,
        stopwatch=itertools.count(1, HANDLING_NS).__next__,
        follows_silent_end=arguments.follows_silent_end,
    )
    core.context.fetch_sessions.eviction_ms = EVICTION_MS
    return core


def make_controller(arguments: StateMachineArguments) -> ControllerCore:
    return ControllerCore(
        incarnation=arguments.incarnation,
        files=arguments.files,
        settings=Settings(arguments.settings),
        random=arguments.random,
        expected_brokers=range(1, arguments.brokers + 1),
        applied_offset=arguments.applied_offset,
    )
