"""Refuses an address with which the driver might reach another server than the relay would.

Sources: "Environment Variables" and "The Connection Service File" in the manual of libpq, and
"Environment Variables" in the manual of MySQL.
"""

from __future__ import annotations

import configparser
import contextlib
import os
from pathlib import Path

from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.tools.trials.dependency_addresses.address import (
    LIBPQ,
    LOOPBACK,
    AddressError,
    DependencyAddress,
)


def default_port(address: DependencyAddress) -> int:
    """Return the port of an address that names none. Raises AddressError unless it is certain."""
    driver = address.driver
    if not driver.default_port:
        raise AddressError(
            "it has no port, and does not show for certain which one the driver would take",
            "the port in the address, or --break and --repair for a file",
        )
    # libpq follows PGPORT, for example, and Prisma does not. Both take the same URLs.
    if os.environ.get(driver.port_variable, "").strip() not in ("", str(driver.default_port)):
        raise AddressError(
            f"it has no port, so some drivers take that of {driver.port_variable}, and others"
            f" {driver.default_port}",
            "the port in the address",
        )
    if _service_of(address):
        why = "it has no port, so the driver may take that of PGSERVICE or `service`"
        raise AddressError(why, "the port in the address")
    return driver.default_port


def check_hostaddr(address: DependencyAddress) -> None:
    """Raises AddressError if libpq would connect to a `hostaddr` in place of the address's host."""
    if address.driver != LIBPQ:
        return
    harmless = ("", LOOPBACK[0]) if address.host in LOOPBACK_HOSTS else ("",)
    if os.environ.get("PGHOSTADDR", "") not in harmless:
        raise AddressError("PGHOSTADDR takes the place of its host", "unset PGHOSTADDR")
    if _hostaddr_of_service(_service_of(address)) not in harmless:
        why = "the hostaddr of its service takes the place of its host"
        raise AddressError(why, "an address without `service`, and unset PGSERVICE")


def _service_of(address: DependencyAddress) -> str:
    return address.service or (os.environ.get("PGSERVICE", "") if address.driver == LIBPQ else "")


def _hostaddr_of_service(service: str) -> str:
    if not service:
        return ""
    service_file = os.environ.get("PGSERVICEFILE") or Path.home() / ".pg_service.conf"
    system = Path(os.environ.get("PGSYSCONFDIR") or "/etc/postgresql-common", "pg_service.conf")
    services = configparser.ConfigParser(interpolation=None, strict=False, allow_no_value=True)
    with contextlib.suppress(configparser.Error, UnicodeError):  # The driver will report it.
        services.read([system, service_file])
    return services.get(service, "hostaddr", fallback="") or ""
