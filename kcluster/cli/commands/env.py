"""`kcluster env`: print what Kafka clients and kcluster commands need to use a cluster."""

from __future__ import annotations

import enum
import os
import shlex
import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import typer

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    format_cluster_option,
)
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput

app = typer.Typer()


class EnvShell(enum.StrEnum):
    SH = "sh"
    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


class ClientLibrary(enum.StrEnum):
    """The language, or the library, of a program that connects."""

    JAVA = "java"
    PYTHON = "python"
    NODE = "node"
    GO = "go"
    LIBRDKAFKA = "librdkafka"


@app.command()
@traits(only_reads=True)
def env(
    cluster: ClusterName = DEFAULT_CLUSTER,
    shell: EnvShell | None = option("--shell", "Shell whose syntax to print ($SHELL by default)."),
    user: str | None = option(
        "--user NAME", "User that authenticates (admin by default, if the cluster requires it)."
    ),
    client: ClientLibrary | None = option(
        "--for", "Print settings to paste into a program, in its language."
    ),
    has_scripts: bool = flag(
        "--scripts", "Print only a PATH that begins with Kafka's scripts, such as kafka-topics.sh."
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Print environment variables or settings for programs.

    KAFKA_BOOTSTRAP_SERVERS has the bootstrap address for Kafka clients. With TLS and
    authentication, there are also KAFKA_SECURITY_PROTOCOL, KAFKA_SSL_CA_LOCATION,
    KAFKA_SASL_MECHANISM, KAFKA_SASL_USERNAME and KAFKA_SASL_PASSWORD, and for a user with a client
    certificate KAFKA_SSL_CERTIFICATE_LOCATION. SCHEMA_REGISTRY_URL has the address of a schema
    registry. With the other variables, all kcluster commands in the same shell use this cluster.

    --for prints the settings of Kafka's own clients (java), kafka-python, KafkaJS (node), franz-go
    or librdkafka, which the clients for most other languages use.

    With OAUTHBEARER alone, the settings read the token from a file; Java needs the packages
    jackson-databind and jose4j for that. aiokafka takes a token as kafka-python does, Sarama as
    `config.Net.SASL.TokenProvider`, and @platformatic/kafka as `sasl.token`.

    \b
    eval "$(kcluster env)"                     # bash, zsh
    kcluster env --shell fish | source         # fish
    eval "$(kcluster env --scripts)"           # for any Kafka; no cluster has to run
    kcluster env --user alice --for java > client.properties
    """
    from kcluster.supervisor_client.client_settings import UnknownPassword, client_settings
    from kcluster.supervisor_client.directories import cluster_directory, data_home
    from kcluster.supervisor_client.find import running_cluster

    is_fish = (shell or Path(os.environ.get("SHELL", "")).name) == EnvShell.FISH
    if has_scripts:
        if user is not None or client is not None:
            why = "the scripts take the settings of a client with --command-config"
            raise InvalidInput("--scripts cannot be used with --user or --for", why)
        path = _path_with_scripts()
        display(output_format, partial(_print_path, path, is_fish=is_fish), env={"PATH": path})
        return
    directory = cluster_directory(cluster).absolute()
    try:
        settings = client_settings(directory, running_cluster(cluster), user)
    except UnknownPassword as error:
        from kcluster.cli.commands.user import user_exists
        from kcluster.supervisor_client.passwords import ADMIN

        if not user_exists(user or ADMIN, cluster):
            raise
        raise error.reworded(
            why="the user exists, but kcluster keeps only the passwords that it has set. To keep"
            " the present one, give it with --password-file",
            hint=command_with_name("user password", user or ADMIN, f" -c {cluster}"),
        ) from None
    if client is not None:
        from kcluster.supervisor_client import settings_snippets

        output.print_document(getattr(settings_snippets, client.value)(settings))
        return
    of_kcluster = {"KCLUSTER_CLUSTER": cluster, "KCLUSTER_DIRECTORY": str(directory)}
    variables = settings.environment | of_kcluster
    if "KCLUSTER_HOME" in os.environ:
        variables["KCLUSTER_HOME"] = str(data_home().absolute())
    view = partial(_print_exports, variables, cluster, is_fish=is_fish)
    display(output_format, view, env=variables)


def _path_with_scripts() -> str:
    """Write the programs with the names of Kafka's scripts, and return a PATH that has them."""
    from kcluster.cli.scripts import launchers

    directory = launchers.own_directory()
    launchers.write_launchers(directory)
    others = [entry for entry in os.get_exec_path() if entry != str(directory)]
    return os.pathsep.join([str(directory), *others])


def _print_path(path: str, *, is_fish: bool) -> None:
    # fish splits a variable whose name ends with PATH at its colons.
    output.print_document(_export_line("PATH", path, is_fish=is_fish))
    _explain_eval("kcluster env --scripts", is_fish=is_fish)


def _print_exports(variables: Mapping[str, str], cluster: str, *, is_fish: bool) -> None:
    """Print the shell commands that set these variables, and unset the variables of another
    cluster."""
    from kcluster.supervisor_client.client_settings import stale_env_variables

    for name in stale_env_variables(os.environ):
        if name not in variables:
            output.print_document(f"set -e {name}" if is_fish else f"unset {name}")
    for name, value in variables.items():
        output.print_document(_export_line(name, value, is_fish=is_fish))
    _explain_eval(f"kcluster env{format_cluster_option(cluster)}", is_fish=is_fish)


def _explain_eval(command: str, *, is_fish: bool) -> None:
    if sys.stdout.isatty():
        line = runnable(command)
        eval_command = f"{line} --shell fish | source" if is_fish else f'eval "$({line})"'
        output.note(f"to set them in this shell: {eval_command}")


def _export_line(name: str, value: str, *, is_fish: bool) -> str:
    if is_fish:
        quoted = value.replace("\\", "\\\\").replace("'", "\\'")
        return f"set -gx {name} '{quoted}'"
    return f"export {name}={shlex.quote(value)}"
