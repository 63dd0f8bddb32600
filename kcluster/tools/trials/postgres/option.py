"""Turns the variables of `--postgres` into one dependency for each database that they name."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kcluster.basics.extras import missing_extra_error, require_extra
from kcluster.errors import InvalidInput
from kcluster.tools.trials.plan import RUN_NUMBER, TrialPlan
from kcluster.tools.trials.postgres import other_addresses
from kcluster.tools.trials.postgres.source import (
    SourceDatabase,
    check_not_socket,
    find_source,
    is_loopback,
)
from kcluster.tools.trials.proxies.dependency_options import Dependency, check_address


def with_copiers(
    named: Sequence[Dependency], *, plan: TrialPlan, services: Sequence[Dependency]
) -> list[Dependency]:
    """Return one dependency for each database that the variables of `--postgres` name. Raises
    UsageError, also if the program could reach one of these databases in another way."""
    require_extra("postgres", "--postgres")
    try:
        from kcluster.tools.trials.postgres.copies import DatabaseCopier  # noqa: PLC0415 - an extra
    except ImportError:  # psycopg has been installed without its libpq.
        raise missing_extra_error("postgres", "--postgres") from None
    groups: dict[SourceDatabase, list[Dependency]] = {}
    for dependency in named:
        source = _find_source(dependency)
        source = next(filter(source.is_same, groups), source)
        groups.setdefault(source, []).append(dependency)
    led_variables = {name for dependency in named for name in dependency.variables}
    set_variables = {name for service in services for name in service.variables} | led_variables
    are_defaults_free = not set_variables & {"PGHOST", "PGPORT"}
    databases = []
    for source, (first, *aliases) in groups.items():
        for service in services:
            text = service.for_run(1).read_address().text
            other_addresses.check_dependency(source, service.variable, text, service.common_prefix)
        other_addresses.check_variables(source, led_variables)
        other_addresses.check_texts(source, plan.shell_words)
        port, *other_ports = {member.port for member in (first, *aliases) if member.port} or {0}
        if other_ports:
            what = f"{source.title} has one proxy, which cannot have two ports"
            raise InvalidInput(what, "", "the same port for all of its variables")
        if are_defaults_free and other_addresses.do_defaults_lead_to(source):
            are_defaults_free = False
            defaults = {"PGHOST": source.host, "PGPORT": str(source.port)}
            aliases.append(
                Dependency(variable="PGHOST", port_variable="PGPORT", variables=defaults)
            )
        variables = dict(first.variables)
        if source.is_password_from_file and len(groups) == 1:
            # The line in the password file has the server's port, and not that of the relay.
            variables["PGPASSWORD"] = source.password
        database = msgspec.structs.replace(
            first,
            variables=variables,
            port=port,
            copier=DatabaseCopier(source),
            aliases=tuple(aliases),
        )
        databases.append(database)
    return databases


def _find_source(dependency: Dependency) -> SourceDatabase:
    """Return the database of a variable of `--postgres`. Raises InvalidInput."""
    if dependency.is_per_run:
        name = next(name for name, text in dependency.variables.items() if RUN_NUMBER.search(text))
        raise InvalidInput(
            f"${name} has {{run}}, which --postgres does not replace",
            "each run gets a copy of one database",
            "the name of the database that has the schema, without {run}",
        )
    check_not_socket(dependency.variable, dependency.variables[dependency.variable])
    check_address(dependency)
    address = dependency.read_address()
    source = find_source(dependency.variable, address, dependency.common_prefix)
    is_confirmed = dependency.confirmed_host.lower() == address.host.lower()
    if not is_confirmed and (dependency.confirmed_host or not is_loopback(address.host)):
        second = dependency.port_variable or dependency.port
        written = f"{dependency.variable}:{second}" if second else dependency.variable
        place = dependency.confirmed_host or "this machine"
        raise InvalidInput(
            f"the server of {dependency.name} is {address.host}, and not {place}",
            "kcluster creates and drops databases there, and sends the password without TLS",
            f"--postgres {written}@{address.host}, if that server is meant for tests",
        )
    return source
