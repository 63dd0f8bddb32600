"""The exceptions of kcluster, and Kafka's error codes.

    KclusterError
    +-- UsageError              the user asked for something that is not possible
    |   +-- InvalidInput        an option, a value or a file is wrong
    |   +-- NotRunning          the cluster does not run, or cannot be reached
    |   +-- NotFound            there is no such broker, topic, group, user, ...
    |   +-- Unhealthy           the cluster is not healthy, or a check could not be completed
    |   +-- CheckFailed         a check has found lost records or damaged files
    |   +-- TimedOut            a time limit has passed
    |   +-- ArgumentError       a program passed a wrong argument; also a TypeError
    |   +-- AuthenticationFailed  a client and a broker do not accept each other
    +-- RemoteProtocolError     a peer sent bytes that violate the protocol
    |   +-- TooManyElementsError  a message has more elements than the limit
    +-- CorruptLogError         the content of a file is damaged
    +-- DiskError               a disk operation failed
    +-- ApiError                a response has a Kafka error code
        +-- InvalidRecords      a batch was refused because of some of its records
        +-- TransactionAborted  run the transaction again, with the same producer
        +-- ProducerFailed      a transactional producer cannot continue: create a new one
            +-- ProducerFenced  its transactional id has another producer, or it was too slow

There are three kinds of errors. A bug raises AssertionError. When a server refuses a request, its
reply has an `ErrorCode`. Mistakes of users and failures of the system raise one of these
exceptions.

Source of the error codes: `org.apache.kafka.common.protocol.Errors`, Apache Kafka 4.4.
"""

from __future__ import annotations

import enum
import errno as errnos
from collections.abc import Sequence
from typing import Self

# Exit codes of commands
EXIT_USAGE = 2
EXIT_NOT_RUNNING = 3
EXIT_UNKNOWN = 4  # there is no such broker, topic, group, ...
EXIT_UNHEALTHY = 10  # also when a check could not be completed
EXIT_CHECK_FAILED = 11  # lost records or damaged files
EXIT_TIMED_OUT = 124
EXIT_INTERRUPTED = 130


class KclusterError(Exception):
    """The base class of all exceptions that kcluster defines."""


class ConnectionOptions(str):
    """A hint that names options for TLS or authentication, such as `--ca FILE`. A command that has
    other options for these purposes, as `copy` has, replaces the hint."""


class UsageError(KclusterError):
    """The user asked for something that is not possible.

    `what` says what is wrong, `why` the reason, and `hint` a command or expression to try next. A
    traceback shows all three. The subclass says what kind of error it is."""

    exit_code = 1
    """The exit code of a command that exits with this kind of error. Only the command line reads
    it; other code catches the subclass."""

    value: str | None = None
    """The wrong value as the user typed it, if `hint` has a correct value in its place."""

    suggests_start = False
    """Whether `hint` starts the cluster. The command line replaces such a hint if the user has
    probably meant another cluster."""

    def __init__(
        self, what: str, why: str = "", hint: str = "", exit_code: int | None = None
    ) -> None:
        super().__init__(what)
        if why:
            self.add_note(why)
        if hint:
            self.add_note(f"try: {hint}")
        self.what = what
        self.why = why
        self.hint = hint
        if exit_code is not None:
            self.exit_code = exit_code

    def reworded(
        self, what: str | None = None, why: str | None = None, hint: str | None = None
    ) -> Self:
        """Return an error of the same kind, in which the given texts are replaced."""
        error = type(self)(
            self.what if what is None else what,
            self.why if why is None else why,
            self.hint if hint is None else hint,
        )
        error.exit_code = self.exit_code
        error.value = self.value
        error.suggests_start = self.suggests_start and hint is None
        return error

    def about(self, value: str) -> Self:
        """Record the wrong value that the user typed, so that the command line can show the command
        with the hint in place of that value. Returns `self`."""
        self.value = value
        return self

    def suggesting_start(self) -> Self:
        """Record that the hint starts the cluster. Returns `self`."""
        self.suggests_start = True
        return self

    @staticmethod
    def kind_of(exit_code: int) -> type[UsageError]:
        """Return the subclass of UsageError with this exit code, to rebuild an error that another
        process has sent."""
        kinds = (InvalidInput, NotRunning, NotFound, Unhealthy, CheckFailed, TimedOut)
        return next((kind for kind in kinds if kind.exit_code == exit_code), UsageError)


class InvalidInput(UsageError):
    """An option, a value or a file is wrong."""

    exit_code = EXIT_USAGE


def check_choice(option: str, value: str | None, valid: Sequence[str], hint: str) -> None:
    """Raise InvalidInput unless the option is left out or has one of the valid values."""
    if value is not None and value not in valid:
        why = f"valid values are {', '.join(valid[:-1])} and {valid[-1]}"
        raise InvalidInput(f"unknown value for {option}: {value}", why, hint)


class NotRunning(UsageError):
    """The cluster does not run, or cannot be reached."""

    exit_code = EXIT_NOT_RUNNING


class NotFound(UsageError):
    """The broker, topic, group or user that was named does not exist."""

    exit_code = EXIT_UNKNOWN


class Unhealthy(UsageError):
    """The cluster is not healthy, or a check could not be completed."""

    exit_code = EXIT_UNHEALTHY


class CheckFailed(UsageError):
    """A check has found lost records or damaged files."""

    exit_code = EXIT_CHECK_FAILED


class TimedOut(UsageError):
    """A time limit has passed."""

    exit_code = EXIT_TIMED_OUT


class ArgumentError(UsageError, TypeError):
    """A method of the Python client got a wrong argument. The message names the argument."""


class AuthenticationFailed(UsageError):
    """A broker refuses this client's user or certificate, or the client refuses the broker's
    certificate. Trying again does not help before a password or a certificate was changed."""


class RemoteProtocolError(KclusterError):
    """A peer sent bytes that violate the protocol. Its connection is then closed."""


class TooManyElementsError(RemoteProtocolError):
    """A message has too many array elements and tagged fields: at least `missing` more than the
    limit."""

    def __init__(self, what: str, missing: int) -> None:
        super().__init__(f"{what}: more elements than one message may have")
        self.missing = missing


class CorruptLogError(KclusterError):
    """A file was cut short or altered, or its last write is incomplete."""


def errno_name(errno: int) -> str:
    """Return the name of an error number of the operating system, such as ENOSPC."""
    return errnos.errorcode.get(errno, f"errno {errno}")


class DiskError(KclusterError):
    """A disk operation failed. `errno` has the error number of the operating system."""

    def __init__(self, errno: int, path: str, operation: str) -> None:
        super().__init__(f"{operation} {path}: {errno_name(errno)}")
        self.errno = errno
        self.path = path
        self.operation = operation


class ApiError(KclusterError):
    """A request was refused with a Kafka error code."""

    def __init__(self, code: ErrorCode, message: str | None = None) -> None:
        super().__init__(message or code.name)
        self.code = code
        self.message = message

    @property
    def with_code(self) -> str:
        """The name of the code, followed by the message if the message says more."""
        return f"{self.code.name}: {self}" if str(self) != self.code.name else str(self)


class TransactionAborted(ApiError):
    """A transaction of a producer was aborted, or could not begin. Consumers with the isolation
    level `read_committed` get none of its records. Run its block again, with the same producer."""


class ProducerFailed(ApiError):
    """A transactional producer cannot begin another transaction. Create a new one with the same
    transactional id. Unless the message says something else, the last transaction was not
    committed."""


class ProducerFenced(ProducerFailed):
    """The transaction coordinator refuses this producer for good: another producer has begun to use
    its transactional id, `Admin.fence_producer` or `kcluster transaction abort` has fenced it, the
    cluster was restored from a snapshot, or one of its transactions took longer than
    `transaction_timeout_ms`."""


class InvalidRecords(ApiError):
    """A batch was refused because of some of its records (KIP-467). `records` has the index in the
    batch and the reason of each refused record. The messages follow Kafka's LogValidator."""

    def __init__(self, records: list[tuple[int, str]], code: ErrorCode | None = None) -> None:
        code = ErrorCode.INVALID_RECORD if code is None else code
        message = "One or more records have been rejected due to invalid timestamp"
        if code != ErrorCode.INVALID_TIMESTAMP:
            examples = ", ".join(
                f"RecordError(batchIndex={index}, message='{why}')" for index, why in records[:3]
            )
            message = (
                f"One or more records have been rejected due to {len(records)} record errors in"
                f" total, and only showing the first three errors at most: [{examples}]"
            )
        super().__init__(code, message)
        self.records = records


class ErrorCode(enum.IntEnum):
    """Kafka's error codes. The protocol has them as INT16."""

    UNKNOWN_SERVER_ERROR = -1
    NONE = 0
    OFFSET_OUT_OF_RANGE = 1
    CORRUPT_MESSAGE = 2
    UNKNOWN_TOPIC_OR_PARTITION = 3
    INVALID_FETCH_SIZE = 4
    LEADER_NOT_AVAILABLE = 5
    NOT_LEADER_OR_FOLLOWER = 6
    REQUEST_TIMED_OUT = 7
    BROKER_NOT_AVAILABLE = 8
    REPLICA_NOT_AVAILABLE = 9
    MESSAGE_TOO_LARGE = 10
    STALE_CONTROLLER_EPOCH = 11
    OFFSET_METADATA_TOO_LARGE = 12
    NETWORK_EXCEPTION = 13
    COORDINATOR_LOAD_IN_PROGRESS = 14
    COORDINATOR_NOT_AVAILABLE = 15
    NOT_COORDINATOR = 16
    INVALID_TOPIC_EXCEPTION = 17
    RECORD_LIST_TOO_LARGE = 18
    NOT_ENOUGH_REPLICAS = 19
    NOT_ENOUGH_REPLICAS_AFTER_APPEND = 20
    INVALID_REQUIRED_ACKS = 21
    ILLEGAL_GENERATION = 22
    INCONSISTENT_GROUP_PROTOCOL = 23
    INVALID_GROUP_ID = 24
    UNKNOWN_MEMBER_ID = 25
    INVALID_SESSION_TIMEOUT = 26
    REBALANCE_IN_PROGRESS = 27
    INVALID_COMMIT_OFFSET_SIZE = 28
    TOPIC_AUTHORIZATION_FAILED = 29
    GROUP_AUTHORIZATION_FAILED = 30
    CLUSTER_AUTHORIZATION_FAILED = 31
    INVALID_TIMESTAMP = 32
    UNSUPPORTED_SASL_MECHANISM = 33
    ILLEGAL_SASL_STATE = 34
    UNSUPPORTED_VERSION = 35
    TOPIC_ALREADY_EXISTS = 36
    INVALID_PARTITIONS = 37
    INVALID_REPLICATION_FACTOR = 38
    INVALID_REPLICA_ASSIGNMENT = 39
    INVALID_CONFIG = 40
    NOT_CONTROLLER = 41
    INVALID_REQUEST = 42
    UNSUPPORTED_FOR_MESSAGE_FORMAT = 43
    POLICY_VIOLATION = 44
    OUT_OF_ORDER_SEQUENCE_NUMBER = 45
    DUPLICATE_SEQUENCE_NUMBER = 46
    INVALID_PRODUCER_EPOCH = 47
    INVALID_TXN_STATE = 48
    INVALID_PRODUCER_ID_MAPPING = 49
    INVALID_TRANSACTION_TIMEOUT = 50
    CONCURRENT_TRANSACTIONS = 51
    TRANSACTION_COORDINATOR_FENCED = 52
    TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 53
    SECURITY_DISABLED = 54
    OPERATION_NOT_ATTEMPTED = 55
    KAFKA_STORAGE_ERROR = 56
    LOG_DIR_NOT_FOUND = 57
    SASL_AUTHENTICATION_FAILED = 58
    UNKNOWN_PRODUCER_ID = 59
    REASSIGNMENT_IN_PROGRESS = 60
    DELEGATION_TOKEN_AUTH_DISABLED = 61
    DELEGATION_TOKEN_NOT_FOUND = 62
    DELEGATION_TOKEN_OWNER_MISMATCH = 63
    DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = 64
    DELEGATION_TOKEN_AUTHORIZATION_FAILED = 65
    DELEGATION_TOKEN_EXPIRED = 66
    INVALID_PRINCIPAL_TYPE = 67
    NON_EMPTY_GROUP = 68
    GROUP_ID_NOT_FOUND = 69
    FETCH_SESSION_ID_NOT_FOUND = 70
    INVALID_FETCH_SESSION_EPOCH = 71
    LISTENER_NOT_FOUND = 72
    TOPIC_DELETION_DISABLED = 73
    FENCED_LEADER_EPOCH = 74
    UNKNOWN_LEADER_EPOCH = 75
    UNSUPPORTED_COMPRESSION_TYPE = 76
    STALE_BROKER_EPOCH = 77
    OFFSET_NOT_AVAILABLE = 78
    MEMBER_ID_REQUIRED = 79
    PREFERRED_LEADER_NOT_AVAILABLE = 80
    GROUP_MAX_SIZE_REACHED = 81
    FENCED_INSTANCE_ID = 82
    ELIGIBLE_LEADERS_NOT_AVAILABLE = 83
    ELECTION_NOT_NEEDED = 84
    NO_REASSIGNMENT_IN_PROGRESS = 85
    GROUP_SUBSCRIBED_TO_TOPIC = 86
    INVALID_RECORD = 87
    UNSTABLE_OFFSET_COMMIT = 88
    THROTTLING_QUOTA_EXCEEDED = 89
    PRODUCER_FENCED = 90
    RESOURCE_NOT_FOUND = 91
    DUPLICATE_RESOURCE = 92
    UNACCEPTABLE_CREDENTIAL = 93
    INCONSISTENT_VOTER_SET = 94
    INVALID_UPDATE_VERSION = 95
    FEATURE_UPDATE_FAILED = 96
    PRINCIPAL_DESERIALIZATION_FAILURE = 97
    SNAPSHOT_NOT_FOUND = 98
    POSITION_OUT_OF_RANGE = 99
    UNKNOWN_TOPIC_ID = 100
    DUPLICATE_BROKER_REGISTRATION = 101
    BROKER_ID_NOT_REGISTERED = 102
    INCONSISTENT_TOPIC_ID = 103
    INCONSISTENT_CLUSTER_ID = 104
    TRANSACTIONAL_ID_NOT_FOUND = 105
    FETCH_SESSION_TOPIC_ID_ERROR = 106
    INELIGIBLE_REPLICA = 107
    NEW_LEADER_ELECTED = 108
    OFFSET_MOVED_TO_TIERED_STORAGE = 109
    FENCED_MEMBER_EPOCH = 110
    UNRELEASED_INSTANCE_ID = 111
    UNSUPPORTED_ASSIGNOR = 112
    STALE_MEMBER_EPOCH = 113
    MISMATCHED_ENDPOINT_TYPE = 114
    UNSUPPORTED_ENDPOINT_TYPE = 115
    UNKNOWN_CONTROLLER_ID = 116
    UNKNOWN_SUBSCRIPTION_ID = 117
    TELEMETRY_TOO_LARGE = 118
    INVALID_REGISTRATION = 119
    TRANSACTION_ABORTABLE = 120
    INVALID_RECORD_STATE = 121
    SHARE_SESSION_NOT_FOUND = 122
    INVALID_SHARE_SESSION_EPOCH = 123
    FENCED_STATE_EPOCH = 124
    INVALID_VOTER_KEY = 125
    DUPLICATE_VOTER = 126
    VOTER_NOT_FOUND = 127
    INVALID_REGULAR_EXPRESSION = 128
    REBOOTSTRAP_REQUIRED = 129
    STREAMS_INVALID_TOPOLOGY = 130
    STREAMS_INVALID_TOPOLOGY_EPOCH = 131
    STREAMS_TOPOLOGY_FENCED = 132
    SHARE_SESSION_LIMIT_REACHED = 133
    GROUP_DELETION_FAILED = 134
    STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED = 135
    CONTROLLER_ID_NOT_REGISTERED = 136


DENIALS = frozenset(
    {
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    }
)
"""With these codes, a broker says that its ACLs do not let the user do something."""

RETRIABLE = frozenset(
    {
        ErrorCode.CORRUPT_MESSAGE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.LISTENER_NOT_FOUND,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
        ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
        ErrorCode.ELECTION_NOT_NEEDED,
        ErrorCode.UNSTABLE_OFFSET_COMMIT,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
        ErrorCode.SHARE_SESSION_NOT_FOUND,
        ErrorCode.INVALID_SHARE_SESSION_EPOCH,
        ErrorCode.SHARE_SESSION_LIMIT_REACHED,
    }
)
"""The error codes after which the same request may succeed later. Their exceptions in `Errors` of
Apache Kafka 4.4 are the subclasses of `RetriableException`."""


def error_name(code: int) -> str:
    """Return Kafka's name of an error code, or "error 140" for one that is newer than
    `ErrorCode`."""
    return next((error.name for error in ErrorCode if error == code), f"error {code}")
