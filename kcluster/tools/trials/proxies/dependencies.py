"""The *dependencies* of the program: the databases and HTTP services that trials make fail.

A dependency with an address is named by its variable, as in `$DATABASE_URL`, or by that of its
host if another has its port. The program reaches it through a relay, while the commands of the user
get the real address. With `--postgres`, both reach the run's copy of the database instead, the
commands through a relay that never fails.
"""

from __future__ import annotations

import contextlib
import math
import os
import time
import urllib.parse
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics import open_files
from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.errors import InvalidInput, Unhealthy
from kcluster.tools.trials.dependency_addresses import (
    AddressError,
)
from kcluster.tools.trials.plan import RUN_NUMBER, TrialPlan
from kcluster.tools.trials.postgres.option import with_copiers
from kcluster.tools.trials.postgres.redirect import DatabaseRedirect
from kcluster.tools.trials.printing.secret_mask import SecretMask, find_secrets
from kcluster.tools.trials.program_checks.fault_points import REGISTRY, Target, TargetKind
from kcluster.tools.trials.program_checks.history import DependencyError
from kcluster.tools.trials.proxies.dependency_options import (
    Dependency,
    check_address,
    parse_option,
    with_variables,
)
from kcluster.tools.trials.proxies.http_sink import HttpSink
from kcluster.tools.trials.proxies.relay import TcpRelay
from kcluster.tools.trials.request_shapes import Protocol

if TYPE_CHECKING:
    from kcluster.tools.trials.postgres.copies import DatabaseCopier, DatabaseCopy

DATABASES_MAX: Final = 15
"""The most runs with a database of their own. Redis has the databases 0 to 15 by default."""

ERRORS_SHOWN: Final = 3
"""A history keeps so many different errors of each dependency."""

READING_CONNECTIONS: Final = 2
"""How many connections a run needs to read its copy of a database."""


def parse_dependencies(plan: TrialPlan) -> list[Dependency]:
    """Return the dependencies of `--postgres`, `--dependency` and `--http-sink`. It connects to
    none of them. Raises UsageError."""
    databases = [parse_option("--postgres", text) for text in plan.postgres]
    services = [parse_option("--dependency", text) for text in plan.dependencies]
    sinks = [parse_option("--http-sink", text) for text in plan.http_sinks]
    names = [
        name
        for dependency in (*databases, *services, *sinks)
        for name in (dependency.variable, dependency.port_variable)
    ]
    if twice := [name for name in names if name and names.count(name) > 1]:
        raise InvalidInput(
            f"${twice[0]} is named twice", "", "a variable of its own for each service"
        )
    services = [with_variables(service, names=names) for service in services]
    for service in services:
        check_address(service)
    if databases:
        databases = [with_variables(database, names=names) for database in databases]
        databases = with_copiers(databases, plan=plan, services=services)
    return [*databases, *services, *sinks]


@contextlib.contextmanager
def open_databases(
    dependencies: Iterable[Dependency], warn: Callable[[str], object]
) -> Iterator[None]:
    """Copy the databases of `--postgres`, and drop all copies after the block. `DependencyRelays`
    can be made only within the block. Raises InvalidInput."""
    with contextlib.ExitStack() as stack:
        for dependency in dependencies:
            if dependency.copier:
                stack.callback(dependency.copier.close)
                dependency.copier.open(warn)
        yield


def changed_source_tables(dependencies: Iterable[Dependency]) -> list[str]:
    """Return the tables of the real databases that may have changed within `open_databases`."""
    counted = [service.copier.writes for service in dependencies if service.copier]
    return [table for writes in counted if writes for table in writes.changed_tables]


def written_source_tables(dependencies: Iterable[Dependency]) -> list[str]:
    """Return those of `changed_source_tables` whose writes the server has counted."""
    counted = [service.copier.writes for service in dependencies if service.copier]
    return [table for writes in counted if writes for table in writes.written_tables]


def count_runs_within_connections(dependencies: Iterable[Dependency]) -> dict[str, int]:
    """Return for each database of `--postgres` how many runs at once its server has connections
    for, at least one. Raises Unhealthy."""
    copiers = {service.name: service.copier for service in dependencies if service.copier}
    counts = {}
    for name, copier in copiers.items():
        # The trial `deploy` has two instances of the program.
        needed = sum(
            2 * other.peak_connection_count + READING_CONNECTIONS
            for other in copiers.values()
            if copier.source.is_served_at(other.source.host, other.source.port)
        )
        counts[name] = max(copier.count_free_connections() // needed, 1)
    return counts


def unreplaced_variables(dependencies: Iterable[Dependency]) -> list[str]:
    """Return the variables that have {run}, and belong to no dependency."""
    replaced = {name for dependency in dependencies for name in dependency.variables}
    with_run = {name for name, value in os.environ.items() if RUN_NUMBER.search(value)}
    return sorted(with_run - replaced)


def make_mask(plan: TrialPlan, dependencies: Iterable[Dependency]) -> SecretMask:
    """Return the mask for the passwords in the addresses of all runs, and for other secrets."""
    numbers = range(1, max(DATABASES_MAX, plan.jobs or 0) + 1)
    addresses = []
    passwords = set()
    for dependency in dependencies:
        addresses += [alias.read_address() for alias in dependency.aliases]
        if dependency.copier:
            passwords.add(dependency.copier.source.password)
        if not dependency.variables:
            continue
        for number in numbers:
            with contextlib.suppress(AddressError):  # {run} may make a port too large.
                addresses.append(dependency.for_run(number).read_address())
    commands = (plan.feed, plan.state, plan.reset, plan.break_command, plan.repair_command)
    return SecretMask(find_secrets(plan.program, commands) | passwords, addresses)


class DependencyRelays(contextlib.ExitStack[bool | None]):
    """The TCP relays through which one run of the program reaches its databases and HTTP services,
    and the HTTP sinks and the copies of databases of that run."""

    def __init__(self, dependencies: Iterable[Dependency], number: int, registry_url: str) -> None:
        """Start the HTTP sinks of one run, and make its copies. `number` replaces the placeholder
        {run} in addresses. Raises Unhealthy if a copy cannot be made."""
        super().__init__()
        self._named = {dependency.name: dependency.for_run(number) for dependency in dependencies}
        self.sinks: dict[str, HttpSink] = {}
        self._relayed: dict[str, Dependency] = {}
        """The named dependencies and the schema registry, each with its real address."""
        # A registry with another host is meant for a container, which cannot reach a relay.
        if urllib.parse.urlsplit(registry_url).hostname in LOOPBACK_HOSTS:
            variable = REGISTRY.removeprefix("$")
            registry = Dependency(variable=variable, variables={variable: registry_url})
            self._relayed[REGISTRY] = registry
        self.relays: dict[str, TcpRelay] = {}
        """The relays of the last instance of the program."""
        self.copies: list[DatabaseCopy] = []
        """The run's copy of each database of `--postgres`."""
        self._redirects: dict[str, DatabaseRedirect] = {}
        self.real_address_variables: dict[str, str] = {}
        """The variables for the user's commands, whose addresses no trial makes fail. For a
        database of `--postgres`, they lead to the run's copy."""
        try:
            for name, dependency in self._named.items():
                variables = dependency.variables
                if not variables:
                    self.sinks[name] = self.enter_context(contextlib.closing(HttpSink()))
                    variables = {dependency.variable: self.sinks[name].url}
                self._relayed[name] = msgspec.structs.replace(dependency, variables=variables)
            for dependency in self._relayed.values():
                self.real_address_variables |= dependency.variables
            for dependency in self._named.values():  # The copies override the real addresses.
                if dependency.copier:
                    self._add_copy(dependency, dependency.copier)
        except BaseException:
            self.close()
            raise

    def _add_copy(self, dependency: Dependency, copier: DatabaseCopier) -> None:
        copy = self.enter_context(copier.copy_for_run())
        self.copies.append(copy)
        redirect = DatabaseRedirect(database=copy.database, copy=copy.name)
        self._redirects[dependency.name] = redirect
        command_relay = TcpRelay(dependency.read_address(), 0, redirect=redirect)
        self.callback(command_relay.close)
        self.real_address_variables |= dependency.variables_via(command_relay)

    @property
    def quiet_s(self) -> float:
        """For how long the program has sent no request."""
        times_s = [relay.requested_s for relay in self.relays.values()]
        return time.monotonic() - max(times_s, default=-math.inf)

    @property
    def new_request_count(self) -> int:
        return sum(relay.new_requests for relay in self.relays.values())

    @property
    def unused_names(self) -> list[str]:
        """The dependencies that the user has named, and to which the program has sent nothing."""
        return [name for name in self._named if not self.relays[name].requests]

    @property
    def protocols(self) -> set[Protocol]:
        """The protocols of the dependencies that the user has named, as far as they are known."""
        return {protocol for name in self._named for protocol in self.relays[name].protocols}

    @property
    def server_errors(self) -> list[DependencyError]:
        """The most frequent errors of each dependency that the user has named."""
        return [
            DependencyError(dependency=name, text=text, count=count)
            for name in self._named
            for text, count in self.relays[name].server_errors.copy().most_common(ERRORS_SHOWN)
        ]

    @property
    def names_that_need_tls(self) -> list[str]:
        """The databases whose relay has declined TLS, after which the program has not gone on."""
        return [name for name, relay in self.relays.items() if relay.has_client_that_needs_tls]

    def add_relays(self) -> dict[str, str]:
        """Start the relays of a new instance, and return the variables that lead to them. Instances
        share a relay with a fixed port. Raises InvalidInput if that port is taken."""
        variables: dict[str, str] = {}
        for name, dependency in self._relayed.items():
            if not (dependency.port and name in self.relays):
                try:
                    self.relays[name] = TcpRelay(
                        dependency.read_address(),
                        dependency.port,
                        redirect=self._redirects.get(name),
                    )
                except OSError as error:
                    what = f"the proxy of {name} cannot listen on port {dependency.port}"
                    raise InvalidInput(what, os.strerror(error.errno or 0)) from None
                self.callback(_close_relay, self.relays[name], dependency.copier)
            variables |= dependency.variables_via(self.relays[name])
        return variables

    def check_health(self) -> None:
        """Raises Unhealthy if a dependency does not work, although no trial has made it fail."""
        for name, relay in self.relays.items():
            if relay.lacks_descriptors:
                what = f"the proxy of {name} has reset a connection of the program"
                raise Unhealthy(what, open_files.describe_limit(), open_files.limit_hint())
            if relay.refusal:
                what = f"the proxy of {name} has refused a connection of the program"
                raise Unhealthy(what, relay.refusal, relay.refusal_hint)
            if relay.error:
                hint = f"start the server, or correct the address in {name[1:]}"
                raise Unhealthy(f"the proxy cannot connect to {name}", relay.error, hint)
        for name, sink in self.sinks.items():
            sink.check_health(name)

    def used_dependencies(self) -> Iterator[Target]:
        """Yield each dependency that the program has used. Raises Unhealthy if it has not used one
        that the user has named."""
        for name, relay in self.relays.items():
            if relay.requests:
                yield Target(TargetKind.HTTP if relay.is_http else TargetKind.TCP, name)
            elif copier := self._relayed[name].copier:
                raise Unhealthy(
                    f"the program has sent nothing to {name} without a fault",
                    "it does not take its address from there, so it may have written to the real"
                    f" database {copier.source.name}; check that before you try again",
                    "the variables that it reads; they have to override its config and .env files",
                )
            elif port_variable := self._relayed[name].port_variable:
                raise Unhealthy(
                    f"the program has sent nothing to {name} without a fault",
                    f"it does not take the host from {name[1:]} and the port from {port_variable}",
                    f"the variables that it reads, or {name[1:]}=127.0.0.1 if its driver takes"
                    " localhost for a Unix socket, as those of MySQL do",
                )
            elif name in self._named:
                raise Unhealthy(
                    f"the program has sent nothing to {name} without a fault",
                    "it does not take the address from this variable, so no trial can make it fail",
                    f"the variable that it reads, or {name[1:]}:PORT and that port of localhost in"
                    " its config file",
                )


def _close_relay(relay: TcpRelay, copier: DatabaseCopier | None) -> None:
    relay.close()
    if copier:
        copier.note_connections(relay.peak_connection_count)
