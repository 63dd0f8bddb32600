"""Reads the options that name a dependency, and checks that a relay can stand for its address."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.errors import InvalidInput
from kcluster.tools.trials.dependency_addresses import (
    AddressError,
    DependencyAddress,
    parse_address,
    parse_host_and_port,
)
from kcluster.tools.trials.dependency_addresses.settings import HOST_WORDS
from kcluster.tools.trials.plan import RUN_NUMBER
from kcluster.tools.trials.proxies.relay import TcpRelay

if TYPE_CHECKING:
    from kcluster.tools.trials.postgres.copies import DatabaseCopier

_OPTION_VALUE: Final = re.compile(
    r"\$?(?P<variable>[A-Za-z_]\w*)(?::(?P<port>[0-9]{1,5})|:\$?(?P<port_variable>[A-Za-z_]\w*))?"
    r"(?:@(?P<host>[\w.:\[\]-]+))?"
)


class Dependency(msgspec.Struct, frozen=True, kw_only=True):
    option: str = "--dependency"
    """The option that has named it."""
    variable: str
    """The variable with its address, or with its host if there is a `port_variable`."""
    port_variable: str = ""
    variables: Mapping[str, str] = {}
    """The values of its variables; empty for `--http-sink`."""
    port: int = 0
    """The fixed port of its relay, or 0."""
    confirmed_host: str = ""
    """The host after the @ in `--postgres`."""
    copier: DatabaseCopier | None = None
    """With `--postgres`, this object makes the copy of each run."""
    aliases: tuple[Dependency, ...] = ()
    """The other variables that name the same database. They lead to the same relay."""

    @property
    def name(self) -> str:
        return f"${self.variable}"

    @property
    def is_per_run(self) -> bool:
        """Whether each run has a database of its own."""
        return any(map(RUN_NUMBER.search, self.variables.values()))

    @property
    def common_prefix(self) -> str:
        """How the variables of the host and the port both begin; empty for a single variable."""
        prefix = self.variable
        while not self.port_variable.startswith(prefix):
            prefix = prefix[:-1]
        return prefix

    def for_run(self, number: int) -> Dependency:
        """Return the dependency with {run} in its variables replaced by this number."""
        values = {name: RUN_NUMBER.sub(str(number), text) for name, text in self.variables.items()}
        return msgspec.structs.replace(self, variables=values)

    def read_address(self) -> DependencyAddress:
        """Raises AddressError."""
        if not self.port_variable:
            is_postgres = self.option == "--postgres"
            return parse_address(self.variables[self.variable], is_postgres=is_postgres)
        host = self.variables[self.variable]
        return parse_host_and_port(host, self.variables[self.port_variable])

    def variables_via(self, relay: TcpRelay) -> dict[str, str]:
        """Return the variables that lead the program to the relay."""
        address = self.read_address()
        if self.port_variable:
            variables = {self.variable: address.relay_host, self.port_variable: str(relay.port)}
        else:
            variables = {self.variable: address.via_relay(relay.port)}
        for alias in self.aliases:
            variables |= alias.variables_via(relay)
        return variables


def parse_option(option: str, text: str) -> Dependency:
    match = _OPTION_VALUE.fullmatch(text.strip())
    takes_pair = option != "--http-sink"
    if (
        not match
        or (match["port"] and not 0 < int(match["port"]) < (1 << 16))
        or (match["port_variable"] and not takes_pair)
        or (match["host"] and option != "--postgres")
    ):
        # The text is not shown, because it may be an address with a password.
        what = f"{option} takes the name of an environment variable, or NAME:PORT"
        why = "it also takes two names, as in DB_HOST:DB_PORT" if takes_pair else ""
        example = "DATABASE_URL" if option == "--postgres" else "SERVICE_URL"
        raise InvalidInput(what, why, f"{option} {example}, without a $")
    return Dependency(
        option=option,
        variable=match["variable"],
        port_variable=match["port_variable"] or "",
        port=int(match["port"] or 0),
        confirmed_host=(match["host"] or "").strip("[]"),
    )


def with_variables(dependency: Dependency, names: Collection[str]) -> Dependency:
    """Read the variables of a dependency.

    The dependency also gets the variables with {run} that begin like its own variables, such as
    DB_NAME for DB_HOST. The variables in `names` are left out, because an option has named them.
    """
    variables = {}
    for name in filter(None, (dependency.variable, dependency.port_variable)):
        variables[name] = os.environ.get(name, "").strip()
        if not variables[name]:
            what = f"the variable {name} of {dependency.option} is not set"
            hint = f"export {name}={_example_value(dependency, name)}"
            raise InvalidInput(what, "it has to have the real address", hint)
    before_last_word = dependency.variable[: dependency.variable.rfind("_") + 1]
    if prefix := dependency.common_prefix or before_last_word:
        for name, value in os.environ.items():
            if name.startswith(prefix) and name not in names and RUN_NUMBER.search(value):
                variables[name] = value
    return msgspec.structs.replace(dependency, variables=variables)


def _example_value(dependency: Dependency, name: str) -> str:
    if name == dependency.port_variable or name.upper().endswith("PORT"):
        return "5432"
    if dependency.port_variable or name.upper().endswith("HOST"):
        return "localhost"
    return "postgresql://localhost:5432/shop"


def check_address(dependency: Dependency) -> None:
    """Raises InvalidInput unless a relay can stand for the dependency."""
    dependency = dependency.for_run(1)
    option = dependency.option
    try:
        address = dependency.read_address()
    except AddressError as error:
        what = f"{dependency.name} cannot be given a proxy"
        value = dependency.variables[dependency.variable]
        is_half = re.fullmatch(r"[\w.-]+|::1", value)
        pair = _pair_with(dependency.variable)
        if is_half and pair and pair != f"{dependency.variable}:{dependency.port_variable}":
            why = "a host and a port in two variables are one dependency, and the host comes first"
            raise InvalidInput(what, why, f"{option} {pair}, once for both") from None
        if is_half and not dependency.port_variable:
            hint = (
                f"{option} HOST_VARIABLE:PORT_VARIABLE if the program reads two variables,"
                " HOST:PORT in this one, or --break and --repair for a file"
            )
            raise InvalidInput(what, "it has no port, or no host", hint) from None
        raise InvalidInput(what, str(error), error.hint) from None
    if other := _sharing_variable(dependency, address):
        raise InvalidInput(
            f"{dependency.name} cannot be given a proxy",
            f"{other} seems to share its host or its port, and would then lead to another server",
            f"both variables of {_pair_with(other)}, or unset {other}",
        )
    if address.port == dependency.port and address.host.lower() in LOOPBACK_HOSTS:
        what = f"the proxy of {dependency.name} cannot have the port of the real address"
        raise InvalidInput(what, "", "another port, also in the config file of the program")


def _sharing_variable(dependency: Dependency, address: DependencyAddress) -> str:
    """Return a variable that shares the dependency's host or port, and that the relay would
    redirect.

    Beside DB_HOST:DB_PORT, such a variable is DB_READ_HOST without a port of its own, or
    DB_READ_PORT without a host of its own.
    """
    prefix = dependency.common_prefix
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
    match = re.fullmatch(rf"(\w*?)({'|'.join(HOST_WORDS)}|PORT)", variable, re.IGNORECASE)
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
    hosts = [prefix + in_case(host) for host in HOST_WORDS]
    host = next((name for name in hosts if name in os.environ), prefix + in_case("HOST"))
    return f"{host}:{variable}"
