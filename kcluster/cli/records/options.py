"""Opens the connection of `produce` and `consume`, and turns error codes into messages."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kcluster.cli.framework import connection_options
from kcluster.cli.reports import waiting
from kcluster.client.runners.driver import Transport
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ErrorCode, InvalidInput, NotFound, UsageError


@contextlib.contextmanager
def open_transport(cluster: str, bootstrap: str | None) -> Iterator[Transport]:
    """Yield a connection to the brokers of a kcluster cluster, or of any Kafka at `bootstrap`."""
    with waiting.show_reasons():
        target = connection_options.broker_target(cluster, bootstrap)
        with contextlib.closing(target.connect()) as transport:
            yield transport


def error_for_code(
    code: ErrorCode, message: str, topic: str, at: str, *, lacks_topic: bool = False, size: int = 0
) -> UsageError:
    """Return the error to show for an error code. `at` is the result of `kafka.target_options`.

    UNKNOWN_TOPIC_OR_PARTITION is about the whole topic with `lacks_topic`, or without a message.
    `size` is the size of a batch with the refused record, if that is known."""
    match code:
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if message and not lacks_topic:
            return NotFound(message, code.name, f"kcluster topic describe {topic}{at}")
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION | ErrorCode.LEADER_NOT_AVAILABLE:
            return NotFound(
                f"there is no topic {topic}", code.name, f"kcluster topic create {topic}{at}"
            )
        case ErrorCode.INVALID_TOPIC_EXCEPTION if topic_name_problem(topic) is None:
            return UsageError(
                f"topic {topic} cannot be used",
                "it is internal, or its name is too similar to that of another topic",
                f"kcluster topic create {topic}{at}, which says what is wrong",
            )
        case ErrorCode.INVALID_TOPIC_EXCEPTION:
            return InvalidInput(
                f"{topic!r} is not a valid topic name",
                "a name has up to 249 letters, digits, '.', '_' and '-'",
            )
        case ErrorCode.MESSAGE_TOO_LARGE | ErrorCode.RECORD_LIST_TOO_LARGE:
            return UsageError(
                f"a record is larger than topic {topic} allows",
                code.name,
                f"kcluster topic alter {topic} -X max.message.bytes={size or '...'}{at}",
            )
        case (
            ErrorCode.TOPIC_AUTHORIZATION_FAILED
            | ErrorCode.GROUP_AUTHORIZATION_FAILED
            | ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        ):
            return UsageError(
                message.replace(code.name, "access is denied"),
                f"{code.name}: no ACL allows this to the user, or one denies it",
                f"kcluster acl ls{at}",
            )
        case ErrorCode.OFFSET_OUT_OF_RANGE:
            return UsageError(message, code.name, f"kcluster consume {topic} --from start{at}")
        case ErrorCode.NOT_ENOUGH_REPLICAS | ErrorCode.REQUEST_TIMED_OUT:
            return UsageError(
                f"the request to topic {topic} timed out",
                f"{code.name}: {message}",
                f"kcluster status{at}",
            )
    return UsageError(message, code.name, f"kcluster status{at}")
