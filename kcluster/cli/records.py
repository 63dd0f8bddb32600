"""Shared by `produce` and `consume`: connections, positions, output formats and error messages."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from typing import Any

from kcluster.cli import login, waiting
from kcluster.client.driver import Transport
from kcluster.client.positions import position
from kcluster.client_core.places import ConsumerRecord
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ErrorCode, InvalidInput, NotFound, UsageError

__all__ = ["position"]


@contextlib.contextmanager
def reach(cluster: str, bootstrap: str | None) -> Iterator[Transport]:
    """A connection to the brokers of a kcluster cluster, or of any Kafka at `bootstrap`."""
    with waiting.shown():
        transport = login.target(cluster, bootstrap).reach()
        try:
            yield transport
        finally:
            transport.close()


def refusal(code: ErrorCode, message: str, topic: str, at: str) -> UsageError:
    """The error to show for a broker's error code. `at`: the result of `kafka.where`, for hints."""
    match code:
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if "partitions 0 to" in message:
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
                f"kcluster topic alter {topic} -X max.message.bytes=...{at}",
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


def near(name: str, known: Iterable[str]) -> list[str]:
    """Up to three of the known names that are similar to `name`, the most similar first."""
    import difflib

    by_folded = {each.lower(): each for each in known}
    found = difflib.get_close_matches(name.lower(), by_folded, 3, 0.6)
    found += [each for each in sorted(by_folded) if name.lower() in each and each not in found]
    return [by_folded[each] for each in found[:3]]


# --- formats and escapes --------------------------------------------------------------------


_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|.)", re.DOTALL)
_ESCAPES = {
    b"n": b"\n", b"t": b"\t", b"r": b"\r", b"0": b"\0", b"a": b"\a", b"b": b"\b", b"e": b"\x1b",
    b"f": b"\f", b"v": b"\v", b"\\": b"\\",
}  # fmt: skip


def unescaped(text: str) -> bytes:
    """The bytes of `text`, with escapes as in a shell's $'...' replaced: \\t, \\n, \\x1f, \\\\ and
    so on. A backslash before any other character is kept."""

    def replaced(found: re.Match[bytes]) -> bytes:
        if len(found[1]) == 3:
            return bytes([int(found[1][1:], 16)])
        return _ESCAPES.get(found[1], found[0])

    return _ESCAPE.sub(replaced, os.fsencode(text))


def format_of(template: str) -> list[str | bytes]:
    """Parse the template of `consume -f` into field letters (`str`) and the text between them
    (`bytes`). The letters are those of kcat: %t topic, %p partition, %o offset, %k key, %s value,
    %T timestamp in ms, %h headers, %K and %S the sizes of key and value, %% a percent sign.
    %d is the delivery count in a share group. UsageError for any other letter."""
    parts: list[str | bytes] = []
    for index, piece in enumerate(re.split("%(.?)", template, flags=re.DOTALL)):
        if index % 2 == 0:
            parts.append(unescaped(piece))
        elif piece in ("%", ""):
            parts.append(b"%")
        elif piece in "tpoksTKShd":
            parts.append(piece)
        else:
            raise InvalidInput(
                f"the format has an unknown field %{piece}",
                "known fields are %t %p %o %k %s %T %h %K %S %d %%",
                "kcluster consume TOPIC -f '%p %o %k %s\\n'",
            )
    return parts


def formatted(parts: list[str | bytes], consumed: ConsumerRecord) -> bytes:
    """A record in the format `parts`, which is a result of `format_of`."""
    record = consumed.record
    return b"".join(
        part if isinstance(part, bytes) else _field(part, consumed, record) for part in parts
    )


def _field(letter: str, consumed: ConsumerRecord, record: Any) -> bytes:
    match letter:
        case "t":
            return consumed.tp.topic.encode()
        case "p":
            return b"%d" % consumed.tp.partition
        case "o":
            return b"%d" % record.offset
        case "k":
            return record.key or b""
        case "s":
            return record.value or b""
        case "T":
            return b"%d" % record.timestamp
        case "K":
            return b"%d" % (-1 if record.key is None else len(record.key))
        case "S":
            return b"%d" % (-1 if record.value is None else len(record.value))
        case "d":
            return b"%d" % getattr(consumed, "delivery_count", 1)
        case "h":
            return b",".join(b"%s=%s" % (n.encode(), v or b"") for n, v in record.headers)
    raise AssertionError(letter)
