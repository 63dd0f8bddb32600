"""Identifies the processes of a cluster: on the bus, in commands, and in JSON output."""

from __future__ import annotations

from collections.abc import Container
from typing import NewType

BrokerId = NewType("BrokerId", int)

SUPERVISOR = -1
"""The address of the supervisor on the bus (ZeroMQ)."""

COORDINATOR = -2
"""The address of the coordinator on the bus. The address of a broker is its id, which may be 0."""

CONTROLLER_NAMES = ("coordinator", "controller")
"""The words by which users name the process that runs the controller."""

REGISTRY = -3
"""The id that stands for the schema registry among the processes. It is no address, because the
registry is not on the bus (ZeroMQ)."""

MONITORING_CLIENT_ID = "kcluster-top"
"""The client id with which the TUI and the metrics server ask for groups and the like. A fault
affects this client only if it names it. Otherwise they could use up an application's fault."""

OUTPUT_COORDINATOR = 0
"""The id of the coordinator in JSON output, if the broker ids do not begin at 0."""


def process_name(process_id: int) -> str:
    """The name of a process: "coordinator", "broker-2", "supervisor" or "registry"."""
    names = {COORDINATOR: "coordinator", SUPERVISOR: "supervisor", REGISTRY: "registry"}
    return names.get(process_id) or f"broker-{process_id}"


def process_id_for_json(process: int, first_id: int) -> int:
    """Convert the bus address of a process to the id that JSON output shows for it.

    Brokers keep their ids, and the supervisor has -1. The coordinator has 0, or -2 if the broker
    ids begin at 0 (`first_id`)."""
    if process == COORDINATOR and first_id != 0:
        return OUTPUT_COORDINATOR
    return process


def bus_address_of_id(id: int, brokers: Container[int]) -> int:
    """Return the bus address of the process that a user names by this id. 0 is the coordinator,
    unless a broker has that id."""
    if id == OUTPUT_COORDINATOR and id not in brokers:
        return COORDINATOR
    return id
