"""Finds the APIs, errors and other codes of Kafka's protocol by the names that people type."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import IntEnum

from kcluster.basics.wording import similar_spellings
from kcluster.errors import ErrorCode, InvalidInput
from kcluster.wire.apis import APIS
from kcluster.wire.bus.request_fault import EXAMPLE


def api_key(text: str) -> int:
    """The key of an API that a user names: `Produce`, `produce`, `create-topics` or 19. Raises
    UsageError for any other text."""
    return _find_code("API", text, {api.name: api.key for api in APIS.values()})


def error_code(text: str) -> int:
    """The code of an error that a user names: NOT_LEADER_OR_FOLLOWER, the name of Java's exception
    (NotLeaderOrFollowerException), or 6. Raises UsageError for any other text."""
    codes = {error.name: int(error) for error in ErrorCode if error is not ErrorCode.NONE}
    return _find_code("error", text, codes)


def parse_enum_member[E: IntEnum](kind: type[E], noun: str, text: str, example: str) -> E:
    """The member of an enumeration that a user names: DESCRIBE_CONFIGS, `describe-configs`,
    `DescribeConfigs` or 10. Raises UsageError for any other text. `noun` is what the members are,
    and `example` is a command line that names a member."""
    return kind(_find_code(noun, text, {member.name: int(member) for member in kind}, example))


def _normalize_name(text: str) -> str:
    return re.sub(r"[\W_]|exception$", "", text.strip().lower())


def _find_code(noun: str, text: str, by_name: Mapping[str, int], example: str = EXAMPLE) -> int:
    codes = {_normalize_name(name): code for name, code in by_name.items()}
    plain = _normalize_name(text)
    numbers = {str(number): number for number in codes.values()}
    number = codes.get(plain, numbers.get(text.strip()))
    if number is None:
        similar = similar_spellings(plain, codes)
        near = [name for name in by_name if _normalize_name(name) in similar]
        why = f"similar names: {', '.join(near)}" if near else f"no {noun} has a similar name"
        raise InvalidInput(f"{text!r} is no {noun} of Kafka's protocol", why, example)
    return number
