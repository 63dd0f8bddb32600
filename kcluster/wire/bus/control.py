"""Messages between the supervisor and the command line, the library or tests.

The program that starts a supervisor writes lines of JSON to its standard input, and reads lines
from its standard output:

    Up                --->                 later, while the cluster runs in the foreground:
                      <---  Progress ...   the line "stop" or "kill"
                      <---  Refused | Running

All other programs use ZeroMQ. They send [request number, command] as one MessagePack frame from a
DEALER socket to the supervisor's ROUTER socket, and receive [request number, response]. The
response is sent when the command has been carried out. Repeating a command whose result is already
there is not an error.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from typing import Literal, TypeAlias

import msgspec

from kcluster.config.releases import LIKE_KAFKA
from kcluster.errors import UsageError
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import ActiveFault, Fault
from kcluster.wire.bus.losses import NO_LEDGER, FindLosses, LedgerReport, Loss
from kcluster.wire.bus.servers import ProcessState, ProcessStateName
from kcluster.wire.security import Security


class Up(msgspec.Struct, frozen=True, tag=True):
    """Requests a cluster with these settings. None keeps the setting of an existing cluster, and
    stands for the default in a new one."""

    name: str
    directory: str | None = None
    """An absolute path. None for the recorded or the default directory."""
    brokers: int | None = None
    port: int | None = None
    """The port of the first broker. The ports of the others follow."""
    is_any_port: bool = False
    """Whether to use other ports when the requested ports are in use."""
    host: str | None = None
    """Addresses, separated by commas."""
    advertise: str | None = None
    has_containers: bool | None = None
    """Whether brokers also listen on the bridges to containers."""
    listen: list[str] | None = None
    """Other listeners in the format ADDRESS:PORT=NAME."""
    restart: str | None = None
    """no, on-failure or always."""
    options: dict[str, str] | None = None
    """Broker configs of the option `-X`, already checked."""
    is_ephemeral: bool = False
    in_memory: bool = False
    """Whether an ephemeral cluster has its data in memory, if there is enough room."""
    is_fresh: bool = False
    """Whether to delete the existing data of the cluster first."""
    is_detached: bool = False
    """Whether the cluster runs in the background. Otherwise it is stopped when the program that has
    started the supervisor exits."""
    timeout_ms: int = 30_000
    transport: str | None = None
    """ipc or tcp: the transport between the processes of the cluster."""
    racks: list[str] | None = None
    """The racks over which brokers are spread round-robin. With an empty list, brokers have no
    rack."""
    first_id: int | None = None
    """The id of the first broker of a new cluster; the others count up from it."""
    like_kafka: str | None = None
    """The version of Apache Kafka that a new cluster is like, as the user has written it."""
    has_tls: bool | None = None
    mechanisms: tuple[str, ...] | None = None
    """The SASL mechanisms; an empty tuple ends authentication."""
    has_acls: bool | None = None
    has_registry: bool | None = None
    """Whether the cluster has a schema registry."""
    reader: Literal["up", "run", "python"] = "up"
    """The interface that sent the request, which decides how an error message spells options: see
    `supervisor_client/option_names.py`."""
    rotates_ports: bool = False
    """Whether a new cluster gets ports that no recent cluster has had."""
    option_sources: dict[str, str] | None = None
    """Where each of `options` comes from, as cluster.json stores it."""
    unset_options: list[str] = []
    """The stored configs that `--unset` removes. A running cluster that has one differs from this
    request."""


class Progress(msgspec.Struct, frozen=True, tag=True):
    """Reports the progress of the start to the program that has started the supervisor."""

    event: str
    """waiting (until another supervisor has started or stopped the cluster), emptied (by a fresh
    start), recovering, ready, up or stopped."""
    id: int = -1
    """The process that the event is about: a broker's id, COORDINATOR, REGISTRY, or -1."""
    text: str = ""
    elapsed_ms: float = 0.0
    """Time since the request was read."""
    bootstrap: str = ""
    notes: list[str] = []
    """With the event `up`: how containers and other machines can reach the cluster."""
    done_bytes: int = 0
    """With the event `recovering`: bytes of the broker's logs that are recovered."""
    total_bytes: int = 0
    """With the event `recovering`: bytes of all the broker's logs."""


class Refused(msgspec.Struct, frozen=True, tag=True):
    """A refused request: what happened, why, and a command that may help."""

    what: str
    why: str = ""
    hint: str = ""
    exit_code: int = 1

    @classmethod
    def from_error(cls, error: UsageError) -> Refused:
        return cls(error.what, error.why, error.hint, error.exit_code)

    def to_error(self) -> UsageError:
        return UsageError.kind_of(self.exit_code)(self.what, self.why, self.hint)


INVALID_COMMAND = "the supervisor received an invalid command"
"""`Refused.what` for a command that the supervisor does not know. All releases use these words."""


class Running(msgspec.Struct, frozen=True, tag=True):
    """The cluster runs already. `differences` lists where it differs from the request."""

    name: str
    directory: str
    bootstrap: str
    differences: list[str]
    hint: str = ""
    """A command that removes the difference. Empty when there is none."""


Line = Progress | Refused | Running


# --- over ZeroMQ --------------------------------------------------------------------------


class Describe(msgspec.Struct, frozen=True, tag=True):
    """Requests the state of the cluster, as `Description`."""

    waits_for_packages: bool = False
    """Whether the supervisor first looks for changes of the installed packages. Otherwise
    `Description.packages` may be out of date."""


class Kill(msgspec.Struct, frozen=True, tag=True):
    """Send `signal` to processes, and do not restart them, except after `restart_after_ms`.
    The response comes when the processes have exited, or at once for a signal that does not end
    them. After `timeout_ms` the command gets a response in any case.

    In all commands, `ids` are the ids of brokers, or COORDINATOR. 0 also stands for the coordinator
    when no broker has the id 0."""

    ids: list[int]
    signal: int = 9
    restart_after_ms: int | None = None
    timeout_ms: int = 5_000
    loses_power: bool = False
    """Whether the processes also lose data that they have not synced to disk. Only with SIGKILL."""
    paused: list[int] = []
    """Other processes, which are paused for `paused_ms` before the signal is sent. They go on when
    the killed processes have exited. A link fault drops what the killed processes send to the
    paused processes meanwhile."""
    paused_ms: int = 0
    is_silent: bool = False
    """Whether the supervisor does not tell the other processes that the brokers have exited. Only
    with SIGKILL."""
    command_id: str = ""
    """A command of the user that sends several requests gives all of them the same id, so that
    their events count as one fault. Otherwise the supervisor chooses the id."""


class KillAndWipe(msgspec.Struct, frozen=True, tag=True):
    """Kill brokers, and empty their directories when they have exited. The response is that of
    `kill`, and comes when the directories are empty.

    It is no field of `Kill`, because an older supervisor ignores a field that it does not know, but
    refuses a command."""

    kill: Kill


class Start(msgspec.Struct, frozen=True, tag=True):
    """Start processes. The response comes when they are ready."""

    ids: list[int]
    timeout_ms: int = 30_000
    waits_until_ready: bool = True
    waits_for_coordinator: bool = False
    """Whether to wait for a broker that cannot register until the user starts the coordinator or
    heals a fault. Otherwise the response is `Refused` at once, and the broker keeps trying."""


class Stop(msgspec.Struct, frozen=True, tag=True):
    """Stop processes with a controlled shutdown. Any that still run after `timeout_ms` are
    killed."""

    ids: list[int]
    timeout_ms: int = 30_000
    command_id: str = ""
    """As in `Kill`."""


class Restart(msgspec.Struct, frozen=True, tag=True):
    ids: list[int]
    timeout_ms: int = 30_000


class Pause(msgspec.Struct, frozen=True, tag=True):
    """Send SIGSTOP to processes and, unless `for_ms` is None, SIGCONT after that time."""

    ids: list[int]
    for_ms: int | None = None


class Resume(msgspec.Struct, frozen=True, tag=True):
    ids: list[int]


class SetFault(msgspec.Struct, frozen=True, tag=True):
    """Begin a fault. The response comes when the affected processes have applied the fault. It does
    not wait for processes that are paused or starting."""

    fault: Fault
    for_ms: int | None = None
    """The fault ends after this time."""


class Heal(msgspec.Struct, frozen=True, tag=True):
    """End faults. Brokers are restarted if the faults have stopped their logs. Without `numbers`,
    all faults end, all paused processes continue, and all brokers with stopped logs are restarted,
    as is a schema registry that has exited."""

    numbers: list[int] = []
    timeout_ms: int = 30_000


class DescribeFault(msgspec.Struct, frozen=True, tag=True):
    """Requests the state of the fault with this number, which may have ended. The response is
    `Done`."""

    number: int


class AddBroker(msgspec.Struct, frozen=True, tag=True):
    timeout_ms: int = 30_000
    rack: str | None = None
    """None for the rack with the fewest brokers."""


class RemoveBroker(msgspec.Struct, frozen=True, tag=True):
    """Stop brokers and remove them from the cluster. Their replicas must have been moved before."""

    ids: list[int]
    timeout_ms: int = 30_000


class SaveSnapshot(msgspec.Struct, frozen=True, tag=True):
    """Save the state of the whole cluster at one moment. The response comes when it is complete."""

    name: str
    timeout_ms: int = 30_000
    """How long to wait for processes that are starting."""


class RestoreSnapshot(msgspec.Struct, frozen=True, tag=True):
    """Replace the state of the cluster by a snapshot. The response comes when clients can write."""

    name: str
    timeout_ms: int = 30_000


class AdvanceClock(msgspec.Struct, frozen=True, tag=True):
    """Move the cluster's clock forward. The response is `ClockAdvanced` when all that is due at the
    new time has happened."""

    by_ms: int
    timeout_ms: int = 30_000


class Down(msgspec.Struct, frozen=True, tag=True):
    """Stop the cluster. The response comes when all processes except the supervisor have exited."""

    timeout_ms: int = 30_000
    is_forced: bool = False
    """Whether to kill all processes at once."""


class Follow(msgspec.Struct, frozen=True, tag=True):
    """Requests new events. The supervisor sends them as `NewEvents`, each time with the number of
    this request. It stops after `lease_ms` unless the client repeats the request."""

    after: int
    """Events begin after this sequence number, or with the next event when it is -1."""
    lease_ms: int = 10_000


class Watch(msgspec.Struct, frozen=True, tag=True):
    """Requests a `Description` now, every `interval_ms`, and whenever a process changes. All have
    the number of this request. The supervisor stops after `lease_ms` unless the client repeats the
    request."""

    interval_ms: int = 1_000
    lease_ms: int = 10_000


OrdinaryCommand = (
    Describe
    | Kill
    | Start
    | Stop
    | Restart
    | Pause
    | Resume
    | SetFault
    | Heal
    | DescribeFault
    | FindLosses
    | AddBroker
    | RemoveBroker
    | SaveSnapshot
    | AdvanceClock
    | Down
    | Follow
    | Watch
)
"""The commands that a client may send without a `DeletionPermit`."""

Command = OrdinaryCommand | RestoreSnapshot | KillAndWipe


class ProcessInfo(msgspec.Struct, frozen=True):
    state: ProcessState
    host: str = ""
    """The host that clients use; empty for the coordinator."""
    port: int = 0
    data_dir: str = ""
    log_path: str = ""
    rss_bytes: int = 0
    cpu_ms: int = 0
    """User and system CPU time since its start."""
    since_ms: int = 0
    """Wall clock time of the last change of its state."""
    starts: int = 0
    last_end: str = ""
    """How the last incarnation ended: "SIGKILL by command", "exit 1", ..."""
    recovered: tuple[int, int] | None = None
    """While a broker recovers its logs: (bytes recovered, total bytes)."""
    session_left_ms: int = 0
    """After a broker has exited without the other processes being told: how much longer its session
    with the controller can last."""
    start_failure: str = ""
    """Why the last start of the process has failed; empty if it has not."""
    disabling_faults: list[int] = []
    """The numbers of the faults that fail its writes to disk, or cut it off from the
    coordinator."""
    drops_clients: bool = False
    """Whether a fault keeps all its responses from clients."""
    comes_back: bool = False
    """Whether the process runs, or will run without a command."""
    has_got_sigkill: bool = False
    """Whether the process has been sent SIGKILL, and has not exited yet."""
    delayed_until_ms: int = 0
    """See `BrokerStatus.delayed_until_ms`."""


class RegistryStatus(msgspec.Struct, frozen=True):
    """The schema registry. The JSON output of `kcluster status` has these fields."""

    url: str
    state: ProcessStateName
    pid: int | None = None
    rss: int = 0
    """The resident memory of the process, in bytes."""
    cpu_ms: int = 0
    starts: int = 0
    since_ms: int = 0
    """Wall clock time of the last change of `state`."""
    last_end: str = ""


class PackageChanges(msgspec.Struct, frozen=True):
    """The Python packages whose files are no longer as they were at the start of the cluster."""

    changed: list[str] = []
    """The packages with other files. They include kcluster when its files were deleted, because the
    cluster has a copy of them."""
    missing: list[str] = []
    """The deleted packages of which the cluster has no copy."""


SupervisorPhase: TypeAlias = Literal["starting", "up", "stopping"]


class Description(msgspec.Struct, frozen=True, tag=True):
    """The state of the cluster and its processes, as the supervisor returns it for `Describe` and
    `Watch`."""

    name: str
    directory: str
    supervisor_pid: int
    phase: SupervisorPhase
    restart: str
    options: dict[str, str]
    processes: list[ProcessInfo]
    started_ms: int = 0
    """Wall clock time at which the supervisor started."""
    cpu_ms: int = 0
    rss_bytes: int = 0
    events: dict[str, int] = {}
    """The number of events of each kind since the supervisor started."""
    first_id: int = 1
    """The first broker id of the cluster."""
    faults: list[ActiveFault] = []
    security: Security = Security()
    registry: RegistryStatus | None = None
    packages: PackageChanges = PackageChanges()
    broker_session_ms: int = 0
    fault_ended_ms: int = 0
    losses: list[Loss] = []
    """The losses of the existing topics since the cluster was started or restored."""
    unknown_losses: str = NO_LEDGER
    """Why there may be further losses; empty if the ledger is complete."""
    struck_topics: dict[str, int] = {}
    """By topic name, a number that rises whenever a request fault strikes that topic. It stays when
    the fault ends. At most STRUCK_TOPICS_MAX topics are kept, those that were struck last."""

    @property
    def like_kafka(self) -> str:
        """The release of Apache Kafka that the cluster is like; empty for none."""
        return self.options.get(LIKE_KAFKA, "")


class ProcessEvent(msgspec.Struct, frozen=True):
    """Something that happened to a process while a command was carried out, with its time."""

    event: str
    """signalled, died, started, ready, ..."""
    id: int
    incarnation: int
    monotonic_ns: int
    """Time by CLOCK_MONOTONIC, which all processes of a machine share."""
    is_silent: bool = False
    """For `died`: whether the other processes were not told."""


class BrokerRecoveryProgress(msgspec.Struct, frozen=True):
    """The progress of a starting broker that recovers its logs."""

    id: int
    done_bytes: int
    total_bytes: int


class Working(msgspec.Struct, frozen=True, tag=True):
    """Sent to a client that waits for brokers to start, while these recover their logs or wait for
    the end of a session. The response to the command follows later with the same number."""

    recoveries: list[BrokerRecoveryProgress]
    sessions_left_ms: dict[int, int] = {}
    """`ProcessInfo.session_left_ms` of the brokers that wait, by their ids."""


class Done(msgspec.Struct, frozen=True, tag=True):
    """The supervisor's response to a command that it has carried out."""

    ids: list[int]
    """The processes that the command was about. After `Heal`, the processes that run again."""
    moments: list[ProcessEvent] = []
    faults: list[ActiveFault] = []
    """The faults that the command has begun or ended."""
    is_active: bool = False
    """After `DescribeFault`, whether the fault is still active."""
    warning: str = ""
    """After `SetFault`, why the fault has no effect for now. After a command that stops processes,
    which of them have not shut down cleanly. After `RestoreSnapshot`, the topics whose retention it
    has turned off."""
    killed: list[int] = []
    """The processes that were killed because they had not shut down within the timeout."""


class ClockAdvanced(msgspec.Struct, frozen=True, tag=True):
    ahead_ms: int
    """How far the clock is ahead of the real time now."""
    events: list[ClusterEvent]
    """What happened meanwhile."""
    unfinished: list[int] = []
    """The ids of brokers that were not done in time."""


class NewEvents(msgspec.Struct, frozen=True, tag="Told"):
    events: list[ClusterEvent]
    """New events in their order, or none. When sequence numbers are missing before the first one,
    the journal may have those events."""


Response = Description | Done | Refused | ClockAdvanced | NewEvents | Working | LedgerReport


class NumberedRequest(msgspec.Struct, frozen=True, array_like=True):
    number: int
    command: Command


class NumberedResponse(msgspec.Struct, frozen=True, array_like=True):
    number: int
    answer: Response
