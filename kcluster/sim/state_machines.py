"""Creates the state machines of simulated brokers and controllers."""

from __future__ import annotations

import itertools

from kcluster.config import Settings
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.controller.controller import ControllerCore
from kcluster.core.turn import StateMachine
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


def make_broker(arguments: StateMachineArguments) -> StateMachine:
    core = BrokerCore(
        arguments.id,
        arguments.incarnation,
        "127.0.0.1",
        FIRST_PORT + arguments.id,
        arguments.endpoint,
        arguments.files,
        Settings(arguments.settings),
        arguments.random,
        arguments.restart,
        rack_of(arguments.id) if SELECTOR in arguments.settings else None,
        stopwatch=itertools.count(1, HANDLING_NS).__next__,
        follows_silent_end=arguments.follows_silent_end,
    )
    core.context.fetch_sessions.eviction_ms = EVICTION_MS
    return core


def make_controller(arguments: StateMachineArguments) -> StateMachine:
    settings, ids = Settings(arguments.settings), range(1, arguments.brokers + 1)
    return ControllerCore(arguments.incarnation, arguments.files, settings, arguments.random, ids)
