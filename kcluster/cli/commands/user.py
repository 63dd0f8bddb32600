"""`kcluster user ...`: manage the users that can authenticate with a password."""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Annotated

import typer

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.cli.framework import output
from kcluster.cli.framework.admin_access import open_local_admin, similar_names_text
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    IfExists,
    IfNotExists,
    OutputFormat,
    format_cluster_option,
)
from kcluster.cli.framework.parameters import argument, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.client.admin import Admin
from kcluster.client_core.credentials import WITH_PASSWORD
from kcluster.client_core.results import ScramCredentialInfo
from kcluster.errors import InvalidInput, KclusterError, NotFound, UsageError
from kcluster.supervisor_client import passwords
from kcluster.supervisor_client.cluster_file import security_dir
from kcluster.supervisor_client.find import recorded_cluster

app = typer.Typer(
    name="user",
    help="""Add and remove users, and change their passwords.

Clients authenticate as a user with SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN, when the cluster has
these mechanisms. The user `admin` is always there, and may do everything.

Each password is also in a file that only you can read, for `kcluster env` and your own programs.
""",
    no_args_is_help=True,
)

Name = Annotated[str, argument("USER", "Name of the user.")]
PasswordFile = Annotated[
    Path | None,
    shared_option(
        "--password-file FILE",
        "File whose first line is the password. Without it, kcluster generates one.",
    ),
]

NAME_CHARACTERS = 80
"""The maximum length of a user name. It fits into a file name even at three bytes per character."""


@app.command()
def add(
    name: Name,
    password_file: PasswordFile = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    if_not_exists: IfNotExists = False,
) -> None:
    """Add a user.

    A password is never an argument, because other users of the machine could see it. As in Kafka, a
    name that is not ASCII can authenticate with PLAIN, but not with SCRAM.

    \b
    kcluster user add alice
    kcluster user add bob --password-file bob.txt
    """
    if not name or len(name) > NAME_CHARACTERS or not name.isprintable():
        why = f"a name has 1 to {NAME_CHARACTERS} characters, and none that cannot be printed"
        raise InvalidInput(f"a user cannot be called {name!r}", why, "kcluster user add alice")
    password = _read_or_make_password(password_file)
    with _admin_for_user_change(name, cluster) as admin:
        if name in admin.describe_user_scram_credentials():
            if if_not_exists:
                output.note(f"user {name} already exists, and keeps the present password")
                return
            hint = command_with_name("user password", name, format_cluster_option(cluster))
            raise UsageError(f"there is a user {name} already", "", hint)
        _set_password(admin, cluster, name, password)


@app.command()
def password(
    name: Name, password_file: PasswordFile = None, cluster: ClusterName = DEFAULT_CLUSTER
) -> None:
    """Give a user a new password.

    Clients that have authenticated with the old one stay connected.

    \b
    kcluster user password alice
    """
    new = _read_or_make_password(password_file)
    with _admin_for_user_change(name, cluster) as admin:
        _check_user_exists(name, admin.describe_user_scram_credentials(), cluster)
        _set_password(admin, cluster, name, new)


@app.command()
@traits(deletes=True)
def rm(name: Name, cluster: ClusterName = DEFAULT_CLUSTER, if_exists: IfExists = False) -> None:
    """Remove a user.

    Clients that have authenticated as this user stay connected.

    \b
    kcluster user rm alice
    """
    if name == passwords.ADMIN:
        why = "a cluster with authentication always has this user"
        hint = command_with_name("user password", name, format_cluster_option(cluster))
        raise UsageError(f"{name} cannot be removed", why, hint)
    with _admin_for_user_change(name, cluster) as admin:
        users = admin.describe_user_scram_credentials()
        if if_exists and name not in users:
            output.note(f"there is no user {name}")
            return
        _check_user_exists(name, users, cluster)
        admin.delete_user_scram_credentials(name)
    passwords.delete_password(_security_dir(cluster), name)
    output.success(f"user {name} is removed")


@app.command()
@traits(only_reads=True)
def ls(cluster: ClusterName = DEFAULT_CLUSTER, output_format: OutputFormat = Format.TABLE) -> None:
    """List the users and the files with their passwords.

    A password that was set by another program is in no file.

    \b
    kcluster user ls
    """
    users = _list_users(cluster)
    secrets = _security_dir(cluster)
    rows = []
    for name, credentials in sorted(users.items()):
        file = passwords.password_file(secrets, name)
        path = str(file) if file.exists() else None
        mechanisms = [info.mechanism for info in credentials]
        rows.append({"user": name, "mechanisms": mechanisms, "password_file": path})
    columns = ["USER", "MECHANISMS", "PASSWORD FILE"]
    table = Table(
        columns, rows, if_empty=f"no users; add one with {runnable('kcluster user add NAME')}"
    )
    display(output_format, table, users=rows)


def user_exists(name: str, cluster: str) -> bool:
    """Whether the running cluster has this user. False when no broker responds."""
    with contextlib.suppress(KclusterError):
        return name in _list_users(cluster)
    return False


def _security_dir(cluster: str) -> Path:
    return security_dir(recorded_cluster(cluster)[0])


def _read_or_make_password(file: Path | None) -> str:
    """Return the password in `file`, or a generated one if `file` is None."""
    return passwords.make_password() if file is None else passwords.read_password_file(file)


def _list_users(cluster: str) -> dict[str, list[ScramCredentialInfo]]:
    with open_local_admin(cluster, "the users could not be read", "") as admin:
        return admin.describe_user_scram_credentials()


def _admin_for_user_change(name: str, cluster: str) -> AbstractContextManager[Admin]:
    hint = f"kcluster user ls{format_cluster_option(cluster)}"
    return open_local_admin(cluster, f"the user {name} was not changed", hint)


def _check_user_exists(name: str, users: Collection[str], cluster: str) -> None:
    """Raise NotFound if `name` is not among `users`."""
    if name not in users:
        hint = f"kcluster user ls{format_cluster_option(cluster)}"
        raise NotFound(f"there is no user {name}", similar_names_text(name, users), hint)


def _set_password(admin: Admin, cluster: str, name: str, password: str) -> None:
    """Give the user credentials for all mechanisms, and write the password to its file."""
    admin.upsert_user_scram_credentials(name, password)
    directory, cluster_file = recorded_cluster(cluster)
    passwords.write_password(security_dir(directory), name, password)
    file = passwords.password_file(security_dir(directory), name)
    output.success(f"user {name} has the password in {file}")
    if not name.isascii():
        output.note(
            f"{name} can authenticate only with PLAIN: as in Kafka, SCRAM needs a name in ASCII"
        )
    if not set(WITH_PASSWORD) & set(cluster_file.security.mechanisms):
        command = runnable("kcluster up --auth scram")
        output.note(f"nobody can authenticate with a password without {command}")
