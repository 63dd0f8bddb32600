"""How a command connects to brokers: with the options --tls, --ca, --user, --password-file and
--client-config, which each command with --bootstrap has.

Their callbacks store the values here, since one process runs one command.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer

from kcluster import command_hints
from kcluster.cli.parameters import flag, option
from kcluster.errors import EXIT_USAGE, UsageError

if TYPE_CHECKING:
    from kcluster.client.connect import Target

_given: dict[str, Any] = {}
"""The values of the options below that this command line has."""


def _note(param: typer.CallbackParam, value: Any) -> None:
    _given.pop(str(param.name), None)
    if value:
        _given[str(param.name)] = value


def options(
    tls: bool = flag("--tls", "Encrypt connections with TLS.", callback=_note),
    ca: str | None = option(
        "--ca FILE",
        "Certificates to trust, as PEM, instead of the system's; implies --tls.",
        callback=_note,
    ),
    user: str | None = option("--user NAME", "Sign in as this user.", callback=_note),
    password_file: str | None = option(
        "--password-file FILE",
        "File with the user's password. A user that kcluster has made needs none.",
        callback=_note,
    ),
    client_config: str | None = option(
        "--client-config FILE",
        "Properties file of a Kafka client with all these settings.",
        callback=_note,
    ),
) -> None:
    """Declares the options."""


def target(cluster: str, bootstrap: str | None) -> Target:
    """The brokers at `bootstrap`, or those of `cluster` if that is None, with the given options.

    Raises UsageError when these do not go together, or a file cannot be read."""
    from kcluster.client.connect import Target

    if not _given:
        return Target(bootstrap) if bootstrap is not None else Target(cluster=cluster)
    if "client_config" in _given:
        return _from_file(cluster, bootstrap)
    from kcluster.client.security import ClientSecurity

    user, password = _given.get("user", ""), _password()
    has_tls, ca = "tls" in _given, _given.get("ca", "")
    if bootstrap is None:
        from dataclasses import replace

        from kcluster.client.local_user import local_login

        bootstrap, security = local_login(cluster, user or None, password)
        security = replace(security, has_tls=has_tls, ca=ca or security.ca)
        return Target(bootstrap, security=security)
    if user and not password:
        raise UsageError(
            "--user needs --password-file",
            "kcluster knows only the passwords of users that it has made",
            f"--user {user} --password-file FILE",
            EXIT_USAGE,
        )
    security = ClientSecurity(has_tls=has_tls, ca=ca, user=user, password=password)
    return Target(bootstrap, security=security)


def _from_file(cluster: str, bootstrap: str | None) -> Target:
    from kcluster.cli import waiting
    from kcluster.client import properties
    from kcluster.client.connect import Target

    if len(_given) > 1:
        other = next(name for name in _given if name != "client_config").replace("_", "-")
        raise UsageError(
            f"--{other} cannot be used with --client-config",
            "the file has all settings of security",
            "",
            EXIT_USAGE,
        )
    file = _given["client_config"]
    with waiting.shown():
        address, security = properties.read(Path(file))
    if bootstrap is None and command_hints.target()[:1] != ("-c",):
        bootstrap = address or _local(cluster, file)
    if bootstrap is None:
        return Target(cluster=cluster, security=security)
    return Target(bootstrap, security=security)


def _local(cluster: str, file: str) -> str:
    """The address of a cluster of this machine, for a properties file without one."""
    from kcluster.supervisor_client.find import running_cluster

    try:
        return running_cluster(cluster).bootstrap
    except UsageError as error:
        raise UsageError(
            f"{file} has no bootstrap.servers, and {error.what}",
            "the command does not know to which Kafka it has to connect",
            "-b HOST:PORT",
            error.exit_code,
        ) from None


def _password() -> str:
    """The first line of --password-file; "" without that option."""
    path = _given.get("password_file")
    if path is None:
        return ""
    if "user" not in _given:
        raise UsageError(
            "--password-file needs --user", "a password belongs to a user", "--user NAME",
            EXIT_USAGE,
        )  # fmt: skip
    from kcluster.supervisor_client.passwords import given_password

    return given_password(Path(path))
