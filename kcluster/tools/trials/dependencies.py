"""The *dependencies* of the program: the databases and HTTP services that trials make fail.

A dependency with an address is named by its variable, as in `$DATABASE_URL`, or by that of its
host if another has its port. The program reaches it through a relay, while the commands of the user
get the real address.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import time
import urllib.parse
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

import msgspec

from kcluster.basics import open_files
from kcluster.errors import InvalidInput, Unhealthy
from kcluster.tools.trials.checker.fault_points import REGISTRY, Target, TargetKind
from kcluster.tools.trials.dependency_addresses import (
    LOCAL_HOSTS,
    AddressError,
    DependencyAddress,
    parse_address,
    parse_host_and_port,
)
from kcluster.tools.trials.http_sink import HttpSink
from kcluster.tools.trials.plan import RUN_NUMBER, TrialPlan
from kcluster.tools.trials.relay import TcpRelay
from kcluster.tools.trials.secret_mask import SecretMask, find_secrets

DATABASES_MAX: Final = 15
"""The most runs with a database of their own. Redis has the databases 0 to 15 by default."""

_OPTION_VALUE: Final = re.compile(
    r"\$?(?P<variable>[A-Za-z_]\w*)(?::(?P<port>[0-9]{1,5})|:\$?(?P<port_variable>[A-Za-z_]\w*))?"
)
_HOST_WORDS: Final = ("HOSTNAME", "HOST", "SERVER", "ADDRESS", "ADDR")
"""The words that mark the variable of a host, where the variable of its port has PORT."""


class Dependency(msgspec.Struct, frozen=True, kw_only=True):
    variable: str
    """The variable with its address, or with its host if there is a `port_variable`."""
    port_variable: str = ""
    variables: Mapping[str, str] = {}
    """The values of its variables; empty for `--http-sink`."""
    port: int = 0
    """The fixed port of its relay, or 0."""

    @property
    def name(self) -> str:
        return f"${self.variable}"

    @property
    def is_per_run(self) -> bool:
        """Whether each run has a database of its own."""
        return any(map(RUN_NUMBER.search, self.variables.values()))

    def for_run(self, number: int) -> Dependency:
        """Return the dependency with {run} in its variables replaced by this number."""
        values = {name: RUN_NUMBER.sub(str(number), text) for name, text in self.variables.items()}
        return msgspec.structs.replace(self, variables=values)

    def read_address(self) -> DependencyAddress:
        """Raises AddressError."""
        if not self.port_variable:
            return parse_address(self.variables[self.variable])
        host = self.variables[self.variable]
        return parse_host_and_port(host, self.variables[self.port_variable])

    def variables_via(self, relay: TcpRelay) -> dict[str, str]:
        """Return the variables that lead the program to the relay."""
        if not self.port_variable:
            return {self.variable: relay.address.via_relay(relay.port)}
        return {self.variable: relay.address.relay_host, self.port_variable: str(relay.port)}


def parse_dependencies(plan: TrialPlan) -> list[Dependency]:
    """Return the dependencies of `--dependency` and `--http-sink`. Raises InvalidInput."""
    services = [_parse_option("--dependency", text) for text in plan.dependencies]
    sinks = [_parse_option("--http-sink", text) for text in plan.http_sinks]
    names = [
        name
        for dependency in (*services, *sinks)
        for name in (dependency.variable, dependency.port_variable)
    ]
    if twice := [name for name in names if name and names.count(name) > 1]:
        raise InvalidInput(
            f"${twice[0]} is named twice", "", "a variable of its own for each service"
        )
    services = [_with_variables(service, names=names) for service in services]
    for service in services:
        _check_address(service)
    return [*services, *sinks]


def _parse_option(option: str, text: str) -> Dependency:
    match = _OPTION_VALUE.fullmatch(text.strip())
    takes_pair = option == "--dependency"
    if (
        not match
        or (match["port"] and not 0 < int(match["port"]) < (1 << 16))
        or (match["port_variable"] and not takes_pair)
    ):
        # The text is not shown, because it may be an address with a password.
        what = f"{option} takes the name of an environment variable, or NAME:PORT"
        why = "it also takes two names, as in DB_HOST:DB_PORT" if takes_pair else ""
        raise InvalidInput(what, why, f"{option} SERVICE_URL, without a $")
    return Dependency(
        variable=match["variable"],
        port_variable=match["port_variable"] or "",
        port=int(match["port"] or 0),
    )


def _with_variables(dependency: Dependency, names: Collection[str]) -> Dependency:
    """Read the variables of a dependency.

    The dependency also gets the variables with {run} that begin like its own variables, such as
    DB_NAME for DB_HOST. The variables in `names` are left out, because an option has named them.
    """
    variables = {}
    for name in filter(None, (dependency.variable, dependency.port_variable)):
        variables[name] = os.environ.get(name, "").strip()
        if not variables[name]:
            what = f"the variable {name} of --dependency is not set"
            hint = f"export {name}={_example_value(dependency, name)}"
            raise InvalidInput(what, "it has to have the real address", hint)
    before_last_word = dependency.variable[: dependency.variable.rfind("_") + 1]
    if prefix := _common_prefix(dependency) or before_last_word:
        for name, value in os.environ.items():
            if name.startswith(prefix) and name not in names and RUN_NUMBER.search(value):
                variables[name] = value
    return msgspec.structs.replace(dependency, variables=variables)


def _common_prefix(dependency: Dependency) -> str:
    """Return how the variables of the host and the port both begin, or "" for a single variable."""
    prefix = dependency.variable
    while not dependency.port_variable.startswith(prefix):
        prefix = prefix[:-1]
    return prefix


def _example_value(dependency: Dependency, name: str) -> str:
    if name == dependency.port_variable or name.upper().endswith("PORT"):
        return "5432"
    if dependency.port_variable or name.upper().endswith("HOST"):
        return "localhost"
    return "postgresql://localhost:5432/shop"


def _check_address(dependency: Dependency) -> None:
    """Raises InvalidInput unless a relay can stand for the dependency."""
    dependency = dependency.for_run(1)
    try:
        address = dependency.read_address()
    except AddressError as error:
        what = f"{dependency.name} cannot be given a relay"
        value = dependency.variables[dependency.variable]
        is_half = re.fullmatch(r"[\w.-]+|::1", value)
        pair = _pair_with(dependency.variable)
        if is_half and pair and pair != f"{dependency.variable}:{dependency.port_variable}":
            why = "a host and a port in two variables are one dependency, and the host comes first"
            raise InvalidInput(what, why, f"--dependency {pair}, once for both") from None
        if is_half and not dependency.port_variable:
            hint = (
                "--dependency HOST_VARIABLE:PORT_VARIABLE if the program reads two variables,"
                " HOST:PORT in this one, or --break and --repair for a file"
            )
            raise InvalidInput(what, "it has no port, or no host", hint) from None
        raise InvalidInput(what, str(error), error.hint) from None
    if other := _sharing_variable(dependency, address):
        raise InvalidInput(
            f"{dependency.name} cannot be given a relay",
            f"{other} seems to share its host or its port, and would then lead to another server",
            f"both variables of {_pair_with(other)}, or unset {other}",
        )
    if address.port == dependency.port and address.host.lower() in LOCAL_HOSTS:
        what = f"the relay of {dependency.name} cannot have the port of the real address"
        raise InvalidInput(what, "", "another port, also in the config file of the program")


def _sharing_variable(dependency: Dependency, address: DependencyAddress) -> str:
    """Return a variable that shares the dependency's host or port, and that the relay would
    redirect.

    Beside DB_HOST:DB_PORT, such a variable is DB_READ_HOST without a port of its own, or
    DB_READ_PORT without a host of its own.
    """
    prefix = _common_prefix(dependency)
    if not prefix:
        return ""
    pair = [dependency.variable, dependency.port_variable]
    for name, value in os.environ.items():
        host, _, port = _pair_with(name).partition(":")
        if name in pair or not (host and name.startswith(prefix)):
            continue
        if name == host and port not in os.environ and value not in ("", address.host):
            return name
        if name == port and host not in os.environ and address.relay_host != address.host:
            return name
    return ""


def _pair_with(variable: str) -> str:
    """Return a pair such as DB_HOST:DB_PORT for one of its halves; empty for another name."""
    match = re.fullmatch(rf"(\w*?)({'|'.join(_HOST_WORDS)}|PORT)", variable, re.IGNORECASE)
    if not match:
        return ""
    prefix, word = match.groups()
    if word.isupper():
        in_case = str.upper
    elif word.istitle():
        in_case = str.title
    else:
        in_case = str.lower
    if word.upper() != "PORT":
        return f"{variable}:{prefix}{in_case('PORT')}"
    hosts = [prefix + in_case(host) for host in _HOST_WORDS]
    host = next((name for name in hosts if name in os.environ), prefix + in_case("HOST"))
    return f"{host}:{variable}"


def unreplaced_variables(dependencies: Iterable[Dependency]) -> list[str]:
    """Return the variables that have {run}, and belong to no dependency."""
    replaced = {name for dependency in dependencies for name in dependency.variables}
    with_run = {name for name, value in os.environ.items() if RUN_NUMBER.search(value)}
    return sorted(with_run - replaced)


def make_mask(plan: TrialPlan, dependencies: Iterable[Dependency]) -> SecretMask:
    """Return the mask for the passwords in the addresses of all runs, and for other secrets."""
    numbers = range(1, max(DATABASES_MAX, plan.jobs or 0) + 1)
    addresses = []
    for dependency in dependencies:
        if not dependency.variables:
            continue
        for number in numbers:
            with contextlib.suppress(AddressError):  # {run} may make a port too large.
                addresses.append(dependency.for_run(number).read_address())
    commands = (plan.feed, plan.state, plan.reset, plan.break_command, plan.repair_command)
    return SecretMask(find_secrets(plan.program, commands), addresses)


class DependencyRelays(contextlib.ExitStack[None]):
    """The TCP relays through which one run of the program reaches its databases and HTTP services,
    and the HTTP sinks of that run."""

    def __init__(self, dependencies: Iterable[Dependency], number: int, registry_url: str) -> None:
        """Start the HTTP sinks of one run. `number` replaces the placeholder {run} in addresses."""
        super().__init__()
        self._named = {dependency.name: dependency.for_run(number) for dependency in dependencies}
        self.sinks: dict[str, HttpSink] = {}
        self._relayed: dict[str, Dependency] = {}
        """The named dependencies and the schema registry, each with its real address."""
        # A registry with another host is meant for a container, which cannot reach a relay.
        if urllib.parse.urlsplit(registry_url).hostname in LOCAL_HOSTS:
            variable = REGISTRY.removeprefix("$")
            registry = Dependency(variable=variable, variables={variable: registry_url})
            self._relayed[REGISTRY] = registry
        for name, dependency in self._named.items():
            variables = dependency.variables
            if not variables:
                sink = self.sinks[name] = self.enter_context(contextlib.closing(HttpSink()))
                variables = {dependency.variable: sink.url}
            self._relayed[name] = msgspec.structs.replace(dependency, variables=variables)
        self.relays: dict[str, TcpRelay] = {}
        """The relays of the last instance of the program."""

    @property
    def real_address_variables(self) -> dict[str, str]:
        """The variables with the real addresses."""
        return {
            name: value
            for dependency in self._relayed.values()
            for name, value in dependency.variables.items()
        }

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

    def add_relays(self) -> dict[str, str]:
        """Start the relays of a new instance, and return the variables that lead to them. Instances
        share a relay with a fixed port. Raises InvalidInput if that port is taken."""
        variables: dict[str, str] = {}
        for name, dependency in self._relayed.items():
            if not (dependency.port and name in self.relays):
                try:
                    self.relays[name] = TcpRelay(dependency.read_address(), dependency.port)
                except OSError as error:
                    what = f"the relay of {name} cannot listen on port {dependency.port}"
                    raise InvalidInput(what, os.strerror(error.errno or 0)) from None
                self.callback(self.relays[name].close)
            variables |= dependency.variables_via(self.relays[name])
        return variables

    def check_health(self) -> None:
        """Raises Unhealthy if a dependency does not work, although no trial has made it fail."""
        for name, relay in self.relays.items():
            if relay.lacks_descriptors:
                what = f"the relay of {name} has reset a connection of the program"
                raise Unhealthy(what, open_files.describe_limit(), open_files.limit_hint())
            if relay.error:
                hint = f"start the server, or correct the address in {name[1:]}"
                raise Unhealthy(f"the relay cannot connect to {name}", relay.error, hint)
        for name, sink in self.sinks.items():
            sink.check_health(name)

    def used_dependencies(self) -> Iterator[Target]:
        """Yield each dependency that the program has used. Raises Unhealthy if it has not used one
        that the user has named."""
        for name, relay in self.relays.items():
            if relay.requests:
                yield Target(TargetKind.HTTP if relay.is_http else TargetKind.TCP, name)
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
