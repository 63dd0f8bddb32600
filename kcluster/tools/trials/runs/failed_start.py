"""Explains why a program does not do its work without a fault, from what kcluster has seen of it.

A program has to get through four stages. The first one that it has not completed gives the
explanation, and the one option that is most likely to help:

    it starts --> it connects to a broker --> it reads its input --> it commits or writes
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import msgspec

from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.basics.wording import join_truncated
from kcluster.cluster.program_env import names_first_broker, parse_address_variables
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.program_checks.history import History
from kcluster.tools.trials.program_checks.profile import is_library_topic

EXIT_HINTS: Final = {
    0: "run the program in the foreground; a job has to read its input before it exits with 0",
    126: "make the file executable: 126 says that a shell could not run a command",
    127: "check the name and PATH: 127 says that a shell did not find a command",
}
"""What to try, for the exit codes that say enough by themselves."""

NOT_CONNECTED: Final = "it has not connected to a broker"
READ_OUTPUT: Final = "kcluster run -- PROGRAM shows all its output"
MORE_TIME: Final = "--timeout 5m"
BUSY_SHARE: Final = 0.2
"""A program that has used a processor for this share of the timeout may only be slow."""
NAMES_MAX: Final = 4

_HANDSHAKE_APIS: Final = frozenset({"ApiVersions", "SaslHandshake", "SaslAuthenticate"})
_GROUP_APIS: Final = frozenset(
    {"JoinGroup", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat", "ShareGroupHeartbeat"}
)
_CONNECTION_FAILURE: Final = re.compile(
    r"(?i)connection refused|ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UnknownHost|no such host"
    r"|could not (?:be established|translate host)|(?:can't|cannot|failed to) (?:connect|resolve)"
    r"|connect call failed|name or service not known|failure in name resolution"
)
"""How the common runtimes and drivers report that nothing answers at an address."""
_KAFKA_PORT: Final = re.compile(r"(?:\b([A-Za-z][\w.-]*|127\.0\.0\.1)\W{1,3})?\b([123]?909[2-4])\b")
"""The ports that tutorials and Compose files give Kafka, with the host in front of them."""
_LOCAL_HOSTS: Final = ("", "port", *LOOPBACK_HOSTS)
_SERVERS: Final = {
    "5432": "PostgreSQL",
    "3306": "MySQL",
    "6379": "Redis",
    "27017": "MongoDB",
    "1433": "SQL Server",
}
"""The databases by their default ports."""
_LIST_AS_ONE_ADDRESS: Final = re.compile(
    r"\bNaN\b|too many colons|too many values to unpack|invalid literal for int.*[0-9],"
)
"""How Node.js, Go and Python fail when they take a list of addresses for one."""


class Observations(msgspec.Struct, frozen=True, kw_only=True):
    """What kcluster knows of a run in which the program has failed."""

    plan: TrialPlan
    history: History
    printed: Sequence[str]
    """The start and the end of the program's output. Only hosts and ports are quoted from it."""
    exit_code: int | None = None
    processor_s: float = 0
    bootstrap: str = ""
    is_secured: bool = False
    """Whether the brokers require TLS or SASL."""
    unused_dependencies: Sequence[str] = ()
    """The dependencies to whose relays the program has sent nothing."""
    tls_dependencies: Sequence[str] = ()
    """The databases of `--postgres` to which the program would connect only with TLS."""
    skips_partitions: bool = False
    """Whether the program assigns its partitions itself, and reads only some of them."""
    is_working: bool = False
    """Whether the program was still writing, or making new requests, when its time was over."""

    @property
    def apis(self) -> set[str]:
        return {api for _, api in self.history.served_requests}

    @property
    def is_busy(self) -> bool:
        return self.exit_code is None and self.processor_s > BUSY_SHARE * self.plan.timeout

    @property
    def has_address_list(self) -> bool:
        return "," in self.bootstrap and not names_first_broker(self.plan.env)

    @property
    def failed_connections(self) -> list[str]:
        """The lines in which the program reports that it cannot connect."""
        return [line for line in self.printed if _CONNECTION_FAILURE.search(line)]


class Explanation(msgspec.Struct, frozen=True):
    observation: str
    """What kcluster has seen of the program, as a sentence."""
    hint: str


def explain_failed_start(observed: Observations) -> Explanation:
    is_connected = bool(observed.apis - _HANDSHAKE_APIS)
    if observed.tls_dependencies:
        name = observed.tls_dependencies[0]
        observation = f"it has asked {name} for TLS, which the proxy of --postgres has to decline"
        return Explanation(observation, "turn TLS off in the program, as sslmode=disable does")
    if observed.exit_code in EXIT_HINTS and not is_connected:
        return Explanation(NOT_CONNECTED, EXIT_HINTS[observed.exit_code])
    if reported := _explain_unreachable_database(observed) or _explain_unread_list(observed):
        return reported
    if not is_connected:
        return _explain_no_connection(observed)
    if observed.plan.feed:
        return _explain_no_acknowledgement(observed)
    if unread := sorted(observed.plan.inputs.keys() - observed.history.read_topics):
        return _explain_unread_input(observed, unread[0])
    return _explain_unfinished_input(observed)


def _explain_unreachable_database(observed: Observations) -> Explanation | None:
    """Look for a database that the program cannot reach.

    Only the program's output shows a connection that is refused."""
    numbers = re.findall(r"\b[0-9]{4,5}\b", "\n".join(observed.failed_connections))
    port = next((number for number in numbers if number in _SERVERS), None)
    if port is None:
        return None
    observation = f"it reports that it cannot reach {_SERVERS[port]} on port {port}"
    option = "--postgres" if _SERVERS[port] == "PostgreSQL" else "--dependency"
    if observed.unused_dependencies:
        name = observed.unused_dependencies[0]
        hint = f"{option} with the variable from which the program reads that address"
        return Explanation(f"{observation}, and it has sent nothing to {name}", hint)
    return Explanation(
        observation, f"start that server, and give {option} the variable of its address"
    )


def _explain_unread_list(observed: Observations) -> Explanation | None:
    """Look for a sign that the program has taken the list of brokers for one address.

    The program may be connected nevertheless, if another of its clients takes a list."""
    is_reported = any(_LIST_AS_ONE_ADDRESS.search(line) for line in observed.printed)
    if is_reported and observed.has_address_list and not observed.history.read_topics:
        return _suggest_one_address(observed.plan, "it reports that it cannot read an address")
    return None


def _suggest_one_address(plan: TrialPlan, observation: str) -> Explanation:
    name = next(iter(parse_address_variables(plan.env)), "KAFKA_BOOTSTRAP_SERVERS")
    return Explanation(
        observation=f"{observation}; {name} has the addresses of the brokers as a list with commas",
        hint=f"--env {name}={{broker}}, if the program takes only one address",
    )


def _explain_no_connection(observed: Observations) -> Explanation:
    plan = observed.plan
    if observed.apis or observed.is_secured:
        observation = "it has not got past the handshakes, such as those of TLS and authentication"
        return Explanation(
            observation, "the variables or settings for clients that kcluster env prints"
        )
    observation = NOT_CONNECTED
    templates = parse_address_variables(plan.env)
    with_port = [name for name, template in templates.items() if template.lower() == "{broker}"]
    if with_port and "{port}" in map(str.lower, templates.values()):
        observation += f"; {with_port[0]} has both the host and the port"
        return Explanation(observation, f"--env {with_port[0]}={{host}}")
    own_ports = {address.rpartition(":")[2] for address in observed.bootstrap.split(",")}
    for host, port in _KAFKA_PORT.findall("\n".join(observed.printed)):
        if port in own_ports:
            continue
        if host.lower() in _LOCAL_HOSTS:
            return Explanation(f"{observation}, and its output names port {port}", f"--port {port}")
        hint = "--env with the variable from which the program reads that address"
        return Explanation(f"{observation}, and its output names {host}:{port}", hint)
    if observed.is_busy:
        return Explanation(f"{observation}, and is still busy", MORE_TIME)
    if plan.env and observed.has_address_list:
        return _suggest_one_address(plan, observation)
    if plan.env:
        return Explanation(observation, READ_OUTPUT)
    return Explanation(observation, "--env NAME, if it does not read KAFKA_BOOTSTRAP_SERVERS")


def _explain_no_acknowledgement(observed: Observations) -> Explanation:
    if missing := _explain_missing_topic(observed, "it has connected"):
        return missing
    is_slow = observed.is_busy or observed.is_working
    hint = MORE_TIME if is_slow else "another command for --feed, which gets $PORT too"
    return Explanation("it has connected to the brokers", hint)


def _explain_unread_input(observed: Observations, topic: str) -> Explanation:
    history = observed.history
    plan = observed.plan
    others = {
        name
        for name in history.read_topics - {*plan.inputs, *plan.lookups}
        if not is_library_topic(name, history)
    }
    is_subscribed = bool(observed.apis & _GROUP_APIS)
    if is_subscribed and not history.read_topics:
        others = _missing_topics(history)  # Its group has nothing to assign.
    if others:
        names = join_truncated(sorted(others), NAMES_MAX)
        observation = f"it has connected, but asks for {names} and does not read {topic}"
        return Explanation(observation, f"--input {min(others)}={plan.inputs[topic]}")
    observation = f"it has connected, but does not read {topic}"
    if missing := _explain_missing_topic(observed, observation):
        return missing
    if observed.is_busy:
        return Explanation(f"{observation}, and is still busy", MORE_TIME)
    if is_subscribed:
        return Explanation(observation, "--input with the topic to which the program subscribes")
    if "Produce" in observed.apis:
        hint = f"--feed, if it gets its input another way, or {MORE_TIME} if it starts slowly"
        return Explanation(f"{observation}, and only writes", hint)
    return Explanation(observation, READ_OUTPUT)


def _explain_unfinished_input(observed: Observations) -> Explanation:
    history = observed.history
    plan = observed.plan
    topics = join_truncated(sorted(plan.inputs), NAMES_MAX)
    if observed.skips_partitions:
        observation = "it assigns its partitions itself, and has to read all of them"
        hint = f"--topic {min(plan.inputs)}:1, if it reads only the first partition"
        return Explanation(observation, hint)
    observation = f"it reads {topics}"
    if missing := _explain_missing_topic(observed, observation):
        return missing
    if observed.unused_dependencies:
        name = observed.unused_dependencies[0]
        return Explanation(f"{observation}, and has sent nothing to {name}", _check_input(observed))
    if history.dependency_errors:
        name = history.dependency_errors[0].dependency
        hint = f"remove the cause of these errors, or {MORE_TIME} if the program is only slow"
        return Explanation(f"{observation}, and has got errors from {name}", hint)
    if observed.is_busy or (observed.is_working and observed.exit_code is None):
        return Explanation(f"{observation}, and is still busy", MORE_TIME)
    if history.written or observed.exit_code is not None:
        return Explanation(observation, _check_input(observed))
    observation += ", and writes to no topic"
    if plan.postgres or plan.state or plan.http_sinks:
        return Explanation(observation, _check_input(observed))
    return Explanation(
        observation,
        "--postgres, --state or --http-sink, if its results go to a database or a service",
    )


def _check_input(observed: Observations) -> str:
    files = join_truncated([str(file) for file in observed.plan.inputs.values()], NAMES_MAX)
    hint = f"check that the records in {files} are what the program expects; {READ_OUTPUT}"
    return hint if observed.exit_code is not None else f"{MORE_TIME} if it is slow, or else {hint}"


def _explain_missing_topic(observed: Observations, observation: str) -> Explanation | None:
    if missing := sorted(_missing_topics(observed.history)):
        observation += f", and has asked for the topic {missing[0]}, which does not exist"
        return Explanation(observation, " ".join(f"--topic {name}" for name in missing[:NAMES_MAX]))
    return None


def _missing_topics(history: History) -> set[str]:
    return history.unknown_topics - history.partition_counts.keys()
