"""Reads the address of a database or an HTTP service: its host, its port and its passwords.

An address often has a password, so no error here repeats any part of it.

parsing           chooses the syntax, and completes the port: begin here
address           the result, which can put a relay in the place of the server
settings          divides lists of KEYWORD=VALUE, and finds the server and the passwords in them
urls              URLs, also those of JDBC and Prisma, and the DSN of Go's MySQL driver
keyword_strings   the strings of libpq, ADO.NET, ODBC, PDO and StackExchange.Redis
oracle            Oracle's Easy Connect and connect descriptors
postgres          the database, the user and the TLS setting in an address of PostgreSQL
environment       the variables and files with which a driver would choose another server
"""

from kcluster.tools.trials.dependency_addresses.address import (
    LOOPBACK,
    AddressError,
    DependencyAddress,
)
from kcluster.tools.trials.dependency_addresses.parsing import parse_address, parse_host_and_port

__all__ = [
    "LOOPBACK",
    "AddressError",
    "DependencyAddress",
    "parse_address",
    "parse_host_and_port",
]
