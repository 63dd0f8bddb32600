"""How a command connects to brokers: with the options --tls, --ca, --user, --password-file and
--client-config, which each command with --bootstrap has.

Their callbacks store the values here, since one process runs one command. A saved name, as in
`-c prod`, stands for an address together with such values.
"""

from __future__ import annotations

from collections.abc import Mapping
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


def address(context: typer.Context, bootstrap: str | None) -> str | None:
    """Callback of --bootstrap: without that option, the address that is saved under the name of -c,
    if there is one."""
    from kcluster.supervisor_client.saved import read_saved

    saved = read_saved(context.params["cluster"]) if bootstrap is None else None
    if saved is None:
        return bootstrap
    command_hints.remember_saved()
    return saved.bootstrap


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
    return _target(cluster, bootstrap, _values(cluster))


def external(cluster: str, bootstrap: str | None, save_as: str | None) -> tuple[str, Target | None]:
    """For commands that show a local cluster in more detail than any other: what to call the
    cluster, and its `target` unless it is the local one. `save_as` is the value of --save."""
    if bootstrap is None and command_hints.is_local():
        if _given or save_as is not None:
            name = next(iter(_given), "save").replace("_", "-")
            why = "a cluster of this machine has a name, and is shown without a sign-in"
            raise UsageError(f"--{name} needs --bootstrap", why, "-b HOST:PORT", EXIT_USAGE)
        return cluster, None
    to = target(cluster, bootstrap)
    if save_as is not None:
        _save(save_as, cluster, to)
    return save_as or (cluster if command_hints.is_saved() else str(to.where).split(",")[0]), to


def saved_target(name: str) -> Target | None:
    """The cluster that is saved under this name, with its own sign-in. None for other names."""
    from kcluster.supervisor_client.saved import read_saved

    saved = read_saved(name)
    return None if saved is None else _target(name, saved.bootstrap, _saved_values(name))


def _save(name: str, cluster: str, to: Target) -> None:
    """Save the address and the options under a name, if they let us connect."""
    import msgspec

    from kcluster.cli import output
    from kcluster.processes.small_files import replace_file
    from kcluster.supervisor_client import find, saved

    if find.has_cluster(find.locate(name)) or find.is_data_missing(name) or name == "dev":
        why = "it is that of a cluster of this machine, or the default one"
        raise UsageError(f"the name {name} is taken", why, "kcluster ls", EXIT_USAGE)
    to.reach().close()
    values = _values(cluster)
    for key in values.keys() & {"ca", "password_file", "client_config"}:
        if not (path := Path(values[key]).expanduser().absolute()).is_file():
            why = f"a saved name remembers where a file is, and {values[key]} is no regular file"
            raise UsageError(f"--{key.replace('_', '-')} cannot be saved", why, "", EXIT_USAGE)
        values[key] = str(path)
    file = find.saved_file(name)
    file.parent.mkdir(parents=True, exist_ok=True)
    replace_file(file, msgspec.json.encode(saved.SavedCluster(str(to.where), **values)))
    output.tick(f"-c {name} means the Kafka cluster at {to.where} from now on")


def _values(cluster: str) -> dict[str, Any]:
    """The values of the options. Those of the command line override those that are saved."""
    if not command_hints.is_saved() or "client_config" in _given:
        return dict(_given)
    saved = _saved_values(cluster)
    if _given:
        saved.pop("client_config", None)
    if "user" in _given:
        saved.pop("password_file", None)
    return saved | _given


def _saved_values(name: str) -> dict[str, Any]:
    import msgspec

    from kcluster.supervisor_client.saved import read_saved

    values: dict[str, Any] = msgspec.to_builtins(read_saved(name))
    del values["bootstrap"]
    return values


def _target(cluster: str, bootstrap: str | None, given: Mapping[str, Any]) -> Target:
    from kcluster.client.connect import Target

    if not given:
        return Target(bootstrap) if bootstrap is not None else Target(cluster=cluster)
    if "client_config" in given:
        return _from_file(cluster, bootstrap, given)
    from kcluster.client.security import ClientSecurity

    user, password = given.get("user", ""), _password(given)
    has_tls, ca = "tls" in given, given.get("ca", "")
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


def _from_file(cluster: str, bootstrap: str | None, given: Mapping[str, Any]) -> Target:
    from kcluster.cli import waiting
    from kcluster.client import properties
    from kcluster.client.connect import Target

    if len(given) > 1:
        other = next(name for name in given if name != "client_config").replace("_", "-")
        raise UsageError(
            f"--{other} cannot be used with --client-config",
            "the file has all settings of security",
            "",
            EXIT_USAGE,
        )
    file = given["client_config"]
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


def _password(given: Mapping[str, Any]) -> str:
    """The first line of --password-file; "" without that option."""
    path = given.get("password_file")
    if path is None:
        return ""
    if "user" not in given:
        raise UsageError(
            "--password-file needs --user", "a password belongs to a user", "--user NAME",
            EXIT_USAGE,
        )  # fmt: skip
    from kcluster.supervisor_client.passwords import given_password

    return given_password(Path(path))
