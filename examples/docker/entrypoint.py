"""The entry point and the health check of the container image; see docs/guides/docker.md.

It turns the KAFKA_* variables into options of `kcluster up`, adds its own arguments to them, and
runs until the cluster has stopped. As PID 1, it also passes on signals and reaps orphans.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from kcluster.config.brokers import BROKER_SETTINGS
from kcluster.config.removed_settings import RENAMED
from kcluster.config.startup_settings import env_to_kafka_name, parse_settings

STARTED = Path("/tmp/kcluster-started")
"""This file exists once `up` has finished. It is empty unless it says why `up` has failed."""
PR_SET_CHILD_SUBREAPER = 36
EXIT_INVALID, EXIT_PARTLY_APPLIED = 2, 10

UP = (
    "kcluster", "up", "--detach", "--quiet",
    # The commands in the container have their own listener, which depends on no name or address.
    "--host=127.0.0.1", "--port=7092", "--advertise=", "--no-containers",
    # This setting has no effect. Without any -X, a removed variable would keep its last value.
    "-X", "enable.kraft=true",
)  # fmt: skip
DEFAULT_LISTENERS = "SERVICES://:19092,HOST://localhost:9092"
LISTENER = re.compile(r"(?P<name>[\w-]+)://(?P<host>\[.*\]|[^:]*):(?P<port>[0-9]+)")
PROTOCOL_MAP = "listener.security.protocol.map"
OF_LISTENERS = ("listeners", "advertised.listeners", PROTOCOL_MAP)
OF_SECURITY = re.compile(r"\b(ssl|tls|sasl|reauth|principal|authorizer|acl|users?|passwords?)\b")
SECURE = re.compile(r"SSL|SASL")
USE_SECURITY = (
    "asks for security, which the image does not take from KAFKA_* variables. Remove it, and use"
    " KCLUSTER_UP_TLS or the users and ACLs of kcluster.toml; see docs/guides/security.md."
)
SET_BY_THE_IMAGE = re.compile(
    r"(node|broker|(kraft\.)?cluster)\.id|broker\.rack|process\.roles|(metadata\.)?log\.dirs?"
    r"|controller\.quorum\.(voters|bootstrap\.servers)|(advertised\.)?(host\.name|port)"
)


class Refused(Exception):
    """The container must not start with these variables. The text says why."""


def translate(environment: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
    """Return the options of `kcluster up`, and the ignored variables with the reasons. Raises
    Refused. `up` checks the values of the settings, together with those of kcluster.toml."""
    options, ignored = [], {}
    values: dict[str, str] = {}
    for variable, value in sorted(environment.items()):
        if not variable.startswith("KAFKA_"):
            continue
        name = env_to_kafka_name(variable)
        if why := why_ignored(name, value):
            ignored[variable] = why
        elif asks_for_security(name, value):
            raise Refused(f"{variable} {USE_SECURITY}")
        elif values.setdefault(name, value) != value:
            raise Refused(f"{variable} contradicts another variable that sets {name}.")
        elif name not in OF_LISTENERS:
            options += ["-X", f"{variable}={value}"]
    return [*listen_options(values), *options], ignored


def asks_for_security(name: str, value: str) -> bool:
    if name.startswith("security.") and name.endswith(".protocol"):
        return bool(SECURE.search(value.upper()))
    return bool(OF_SECURITY.search(name)) and not name.startswith("zookeeper.")


def why_ignored(name: str, value: str) -> str:
    """Return why a setting is left out, or "" if it is applied or refused."""
    if not value.strip():
        return "It is empty."
    if name in (*OF_LISTENERS, *RENAMED, "create.topics") or asks_for_security(name, value):
        return ""
    if SET_BY_THE_IMAGE.fullmatch(name):
        return "The image chooses the ids, roles, addresses and directories of its brokers."
    if name.endswith(".replication.factor") and value.strip() == "1":
        return "A single replica would be unavailable while its broker is down."
    start = parse_settings({name: value})
    if start.refused:  # Like Kafka, the image starts in spite of an unknown setting.
        return start.refused[0].why if name not in BROKER_SETTINGS else ""
    return start.no_effect.get(name, "")


def listen_options(values: Mapping[str, str]) -> list[str]:
    """Return one --listen for each advertised listener, with the port of its namesake in
    `listeners`. Raises Refused."""
    bound = parse_listeners(values.get("listeners", ""))
    advertised = parse_listeners(values.get("advertised.listeners", "")) or bound
    protocols = {name: name for name in (*bound, *advertised)}
    for each in filter(None, "".join(values.get(PROTOCOL_MAP, "").upper().split()).split(",")):
        name, _, protocol = each.partition(":")
        if protocol not in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"):
            raise Refused(f"{each!r} in {PROTOCOL_MAP} is not a name with a security protocol.")
        if name in protocols or name != protocol:  # An unused SSL:SSL asks for nothing.
            protocols[name] = protocol
    for name, protocol in protocols.items():
        if SECURE.search(protocol):
            raise Refused(f"The listener {name} with the protocol {protocol} {USE_SECURITY}")
    options = []
    for name, (host, port) in (advertised or parse_listeners(DEFAULT_LISTENERS)).items():
        if name != "CONTROLLER":
            bound_host, bound_port = bound.get(name, ("", port))
            address = "127.0.0.1" if bound_host in ("localhost", "127.0.0.1") else "0.0.0.0"
            # Without a host, each client is told the address to which it has connected.
            told = "" if host in ("", "0.0.0.0", "[::]") else f"={host}:{port}"
            options.append(f"--listen={address}:{bound_port}{told}")
    if not options:
        raise Refused("The variables have no listener for clients, only one for the controller.")
    return options


def parse_listeners(text: str) -> dict[str, tuple[str, str]]:
    """Return the host and the port of each listener by its name. Raises Refused."""
    listeners = {}
    for each in filter(None, map(str.strip, text.split(","))):
        if not (match := LISTENER.fullmatch(each)) or match["name"].upper() in listeners:
            raise Refused(f"The listener {each!r} is not NAME://HOST:PORT with a name of its own.")
        listeners[match["name"].upper()] = match["host"], match["port"]
    return listeners


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def status() -> Any:
    """Return the JSON of `kcluster status`, or None if the cluster does not run."""
    done = subprocess.run(["kcluster", "status", "-o", "json"], stdout=subprocess.PIPE, check=False)
    return json.loads(done.stdout or "null")


def check_health() -> int:
    """A cluster is healthy while each partition has a leader, so a broker may be down."""
    if not (STARTED.exists() and (cluster := status())):
        print("the cluster has not started")
        return 1
    if failure := STARTED.read_text():
        print(failure)
        return 1
    print("; ".join([cluster["health"], *cluster["problems"]]))
    return int(cluster["health"] == "unavailable")


def warnings(options: list[str], name: str) -> Iterator[str]:
    """Yield the reasons why clients may miss a cluster that is healthy, or its data."""
    for option in options:
        if option.startswith("--listen=127.0.0.1:"):
            yield (
                f"{option.split('=')[1]} can be reached only inside this container, because"
                " KAFKA_LISTENERS names localhost. Use 0.0.0.0 there."
            )
    for file in sorted(Path(os.environ["KCLUSTER_HOME"]).glob("*/cluster.json")):
        if file.parent.name != name:
            yield f"the volume also has the data of cluster {file.parent.name}, which does not run."


def serve_tui(port: str) -> bool:
    """Start the read-only TUI for browsers. Return False if it has failed and printed why."""
    command = ["kcluster", "top", "--web", "--read-only", "--quiet", "--host=0.0.0.0"]
    server = subprocess.Popen([*command, f"--port={port}"], stdout=subprocess.PIPE, text=True)
    if not (server.stdout and (address := server.stdout.readline().strip())):
        return False
    say(f"the TUI is at http://localhost:{address.rpartition(':')[2]}")
    return True


class Init:
    """Passes SIGTERM and SIGINT on to the process that it waits for, and reaps all others."""

    def __init__(self) -> None:
        self.is_stopping = False
        self._pid = 0
        # With `init: true`, another program is PID 1, and would adopt the cluster's supervisor.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self.stop)

    def stop(self, *_: object) -> None:
        self.is_stopping = True
        if self._pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._pid, signal.SIGTERM)

    def wait_for(self, pid: int) -> int:
        """Return the exit code of the process, which is 128 + N after signal N."""
        self._pid = pid
        if self.is_stopping:
            self.stop()
        ended = 0
        while ended != pid:
            ended, wait_status = os.wait()
        self._pid = 0
        code = os.waitstatus_to_exitcode(wait_status)
        return code if code >= 0 else 128 - code


def run(arguments: list[str]) -> int:
    init = Init()
    STARTED.unlink(missing_ok=True)  # A restarted container keeps its /tmp.
    try:
        options, ignored = translate(os.environ)
    except Refused as refusal:
        say(f"error: {refusal}")
        return EXIT_INVALID
    for variable, why in ignored.items():
        say(f"ignored {variable}: {why}")
    up = subprocess.Popen([*UP, *options, *arguments], stdout=subprocess.DEVNULL)
    code = init.wait_for(up.pid)
    if not (cluster := status() if code in (0, EXIT_PARTLY_APPLIED) else None):
        # `up` can fail after the brokers have started, and they should stop cleanly.
        subprocess.run(["kcluster", "down"], capture_output=True, check=False)
        return 0 if init.is_stopping else code or 1
    port = os.environ.get("KCLUSTER_WEB_PORT")
    if has_failed := bool(port and not serve_tui(port)):
        init.stop()
    elif not init.is_stopping:
        # The cluster keeps running, so that `docker compose exec` can correct it.
        partial = STARTED.with_suffix(".partial")
        partial.write_text("kcluster.toml was not applied; the log says why" if code else "")
        partial.rename(STARTED)
        for warning in warnings(options, cluster["name"]):
            say(f"warning: {warning}")
        listeners = [each.rpartition("=")[2] for each in options if each.startswith("--listen")]
        say(f"cluster {cluster['name']} is up; bootstrap with {' or '.join(listeners)}")
    code = init.wait_for(cluster["supervisor"]["pid"])
    say(f"cluster {cluster['name']} is down")
    return EXIT_INVALID if has_failed else code


if __name__ == "__main__":
    sys.exit(check_health() if sys.argv[1:] == ["--check-health"] else run(sys.argv[1:]))
