"""Hides passwords and other secrets in everything that `kcluster test-app` prints or stores."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import shlex
import urllib.parse
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from kcluster.tools.trials.dependency_addresses import (
    AddressError,
    DependencyAddress,
    parse_address,
)
from kcluster.tools.trials.dependency_addresses.address import HOST, Edit, Password

HIDDEN: Final = "***"

SECRET_LENGTH_MIN: Final = 6
"""A shorter value of a variable such as `USE_TOKEN=1` would be found all over the results. A
shorter password is hidden, but not within a longer word."""
_PASSWORD_VARIABLE: Final = re.compile(r"(PASSWORD|PASSWD|_PASS|_PWD|_PW)$")
_SWITCHES: Final = frozenset({"0", "1", "true", "false", "yes", "no", "on", "off"})
"""The values of a variable such as `ALLOW_EMPTY_PASSWORD`."""
_SECRET_VARIABLE: Final = re.compile(r"PASS|SECRET|TOKEN|CREDENTIAL|_(KEY|PW|PWD|AUTH)$")
_SECRET_NAME: Final = r"(?:pass(?:word|wd)?|pwd|secret|token|api[_-]?key)"
_SECRETS_IN_TEXT: Final = (
    rf"""{_SECRET_NAME}"?\s*[=:]\s*(?:"((?:[^"\\]|\\.)+)|'([^']+)|(\S+))""",
    rf"{_SECRET_NAME}=([^\s;&,]+)",
    rf";\s*{_SECRET_NAME}\s*=([^;]+)",
    rf"^-\S*{_SECRET_NAME}=(.+)",
    r"://[^:/\s]*:(\S+)@",
)
"""The places of secrets in a text that is no address of a dependency, or cannot be read as one:
JSON, a JAAS configuration, an option of the program, or a URL with several hosts."""

_SECRETS_IN_COMMANDS: Final = (
    r"(?:redis|valkey)-cli\0(?:.*\0)?-a\0([^\0]+)",
    r"(?:mysql|mariadb)[\w-]*\0(?:.*\0)?-p([^\0;]+)",
    r"\0(?:-u|--user)\0[^\0:]*:([^\0]+)",
)
"""The short options of redis-cli, mysql and curl, in words that are joined with NUL."""
_SECRETS_IN_OUTPUT: Final = re.compile(
    r"""(?i)password\\?["']?[ \t]*[=:][ \t]*(?:"((?:[^"\\\n]|\\.)+)|'([^'\n]+)|(\S+))"""
    r"|authorization\W{1,6}(?:basic|bearer) ([\w+/=.~-]+)"
)
"""Secrets that kcluster does not know, such as those from a config file, in a program's log."""

_CUT_LENGTH_MIN: Final = 3
"""If fewer characters stand before "...", they too often match the start of a secret by chance."""
_WORD: Final = re.compile(r"[A-Za-z0-9]+")
_ENCODED_CHARACTERS: Final = 24
"""How long a character outside of `_WORD` may become when it is escaped several times."""


def find_secrets(program: Sequence[str], commands: Iterable[str]) -> set[str]:
    """Return the secrets in the environment, in the words of the program, and in shell commands."""
    words = list(program)
    for command in commands:
        try:
            words += shlex.split(command)
        except ValueError:
            words.append(command)
    secrets = {value for name, value in os.environ.items() if _SECRET_VARIABLE.search(name.upper())}
    for text in (*os.environ.values(), *words):
        secrets.update(_secrets_in(text))
    for option, value in itertools.pairwise(words):
        if re.fullmatch(rf"-\S*{_SECRET_NAME}", option, re.IGNORECASE) and value[:1] != "-":
            secrets.add(value)
    for pattern in _SECRETS_IN_COMMANDS:
        secrets.update(re.findall(pattern, "\0".join(words)))
    passwords = {
        value
        for name, value in os.environ.items()
        if _PASSWORD_VARIABLE.search(name.upper()) and value.lower() not in _SWITCHES
    }
    return passwords | {secret for secret in secrets if len(secret) >= SECRET_LENGTH_MIN}


def _secrets_in(text: str) -> Iterable[str]:
    with contextlib.suppress(AddressError):
        if passwords := parse_address(text).passwords:
            return [form for password in passwords for form in password.forms]
    return _guess_secrets(text)


def _guess_secrets(text: str) -> Iterator[str]:
    for pattern in _SECRETS_IN_TEXT:
        for match in re.finditer(pattern, text, re.IGNORECASE | re.DOTALL):
            secret = "".join(match.groups(""))
            yield secret
            yield urllib.parse.unquote(secret)


class SecretMask:
    """Replaces secrets with `***`."""

    def __init__(
        self, secrets: Iterable[str] = (), addresses: Iterable[DependencyAddress] = ()
    ) -> None:
        """Prepare to hide the `secrets`, and the passwords of the `addresses`."""
        addresses = set(addresses)
        passwords = [password for address in addresses for password in address.passwords]
        secrets = {*secrets, *(form for password in passwords for form in password.forms)}
        for address in [address for address in addresses if not address.passwords]:
            # Some drivers of JDBC have their settings in the path.
            secrets.update(_guess_secrets(address.text))
            addresses.remove(address)
        secrets = set(filter(str.strip, secrets))
        self._forms = {form for secret in secrets for form in _usual_forms(secret)}
        self._words = {word for secret in secrets for word in _WORD.findall(secret)}
        patterns = [pattern for secret in secrets for pattern in _patterns_of(secret)]
        self._secrets = [re.compile(pattern, re.DOTALL) for pattern in patterns]
        self._addresses = [re.compile(_pattern_of_address(address)) for address in addresses]
        patterns += [address.pattern for address in self._addresses]
        self._any_secret = re.compile("|".join(patterns) or "(?!)", re.DOTALL)
        """One search tells that a text has no secret, as most texts in a history do not."""

    def hide(self, text: str) -> str:
        return self._hide_spans(text, [*self._find_whole(text), *self._find_cut(text)], start=0)

    def hide_in_output(self, text: str, start: int) -> str:
        """Return the output of a program from `start` on, also without what it labels as a
        password. The text before `start` is needed to recognise a secret that begins there."""
        spans = [*self._find_whole(text), *self._find_cut(text)]
        known_starts = {known_secret for known_secret, _ in spans}
        for match in _SECRETS_IN_OUTPUT.finditer(text):
            span = match.span(match.lastindex or 0)
            if span[0] not in known_starts:  # The end of a known secret is certain.
                spans.append(span)
        return self._hide_spans(text, spans, start)

    @staticmethod
    def _hide_spans(text: str, spans: Iterable[tuple[int, int]], start: int) -> str:
        pieces: list[str] = []
        position = start
        for secret_start, secret_end in sorted(spans):
            if secret_end > position:
                if secret_start >= position or not pieces:
                    pieces += [text[position:secret_start], HIDDEN]
                position = secret_end
        return "".join([*pieces, text[position:]]).encode(errors="backslashreplace").decode()

    def _find_whole(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the passwords of whole addresses, and all secrets outside of these."""
        if not self._any_secret.search(text):
            return
        addresses = [match for pattern in self._addresses for match in pattern.finditer(text)]
        for address in addresses:
            yield from map(address.span, range(1, address.re.groups + 1))
        for pattern in self._secrets:
            for match in pattern.finditer(text):
                if not any(
                    address.start() <= match.start() < address.end() for address in addresses
                ):
                    yield match.span()

    def _find_cut(self, text: str) -> Iterator[tuple[int, int]]:
        """Yield the beginnings of secrets in texts that were shortened, as examples are."""
        for dots in re.finditer(r"\.\.\.(?!\.)", text):
            end = dots.start()
            for form in self._forms:
                start = text.find(form[:_CUT_LENGTH_MIN], max(end - len(form) + 1, 0), end)
                while start >= 0 and not form.startswith(text[start:end]):
                    start = text.find(form[:_CUT_LENGTH_MIN], start + 1, end)
                if start >= 0:
                    yield start, end

    def hide_in_fields(
        self, value: object, names: Collection[str], is_text: bool = False
    ) -> object:
        """Return a copy of a JSON value without secrets in the fields with these names. Other
        strings stay, because a password such as `topic` would make the value unreadable."""
        if isinstance(value, str) and is_text:
            return self.hide(value)
        if isinstance(value, list | tuple):
            return [self.hide_in_fields(member, names, is_text) for member in value]
        if not isinstance(value, dict):
            return value
        masked = {
            name: self.hide_in_fields(member, names, is_text or name in names)
            for name, member in value.items()
        }
        fields = masked.get("fields")
        if isinstance(fields, dict) and masked.get("value") != value.get("value"):
            # A result that is not JSON is divided into fields, and so is a secret in it.
            masked["fields"] = {
                name: HIDDEN if self._words.intersection(_WORD.findall(text)) else text
                for name, text in fields.items()
            }
        return masked


def _pattern_of_address(address: DependencyAddress) -> str:
    """Return a pattern for a whole address, also with a relay in it. The pattern's groups are the
    passwords.

    The rest of the address stays as it is. If a user is named like the password, hiding the name
    would give the password away.
    """
    pattern = ""
    position = 0
    parts: list[Edit | Password] = [*address.edits, *address.passwords]
    for part in sorted(parts, key=lambda part: part.start):
        pattern += re.escape(address.text[position : part.start])
        written = re.escape(address.text[part.start : part.end])
        if isinstance(part, Edit):
            relayed = part.template.format(host=HOST, port="[0-9]+")
            pattern += f"(?:{relayed}|{written})"
        else:
            # A text may be masked twice, as the output of the program in a report is.
            longest_first = sorted((written, re.escape(HIDDEN)), key=len, reverse=True)
            pattern += f"({'|'.join(longest_first)})"
        position = part.end
    return pattern + re.escape(address.text[position:])


def _usual_forms(secret: str) -> list[str]:
    """Return a secret as a URL, JSON and Python write it, and as it is."""
    encoded = urllib.parse.quote(secret, safe="", errors="surrogateescape")
    return list(dict.fromkeys((encoded, json.dumps(secret)[1:-1], repr(secret)[1:-1], secret)))


def _pattern_of_character(character: str) -> str:
    """Return a pattern for a character as it is, and as URLs, HTML, JSON and strings of bytes may
    write it. Each further level of JSON adds backslashes."""
    if _WORD.fullmatch(character):
        return character
    if character == "\\":
        return r"(?:\\|%5[Cc])++"
    backslashes = r"\\{0,16}+"
    utf8 = character.encode(errors="surrogateescape")
    utf16 = character.encode("utf-16-be", errors="surrogatepass").hex(" ", -2).split()
    forms = [
        "".join(f"%{byte:02x}" for byte in utf8),
        "".join(f"{backslashes}x{byte:02x}" for byte in utf8),
        "".join(f"{backslashes}u{unit}" for unit in utf16),
        r"&#?\w{1,7};",
        backslashes + re.escape(character),
    ]
    if character == " ":
        forms.append(r"\+")
    return f"(?i:{'|'.join(forms)})"


def _patterns_of(secret: str) -> Iterator[str]:
    """Yield patterns for a secret as it is, and as it may be escaped or percent-encoded."""
    forms = _usual_forms(secret)
    if len(secret) < SECRET_LENGTH_MIN and secret.isalnum():
        yield from (rf"(?<![A-Za-z0-9]){re.escape(form)}(?![A-Za-z0-9])" for form in forms)
        return
    yield from map(re.escape, forms)
    yield "".join(map(_pattern_of_character, re.sub(r"\\+", r"\\", secret)))
    # Any other escaping changes the other characters, but not the words between them.
    words = _WORD.findall(secret)
    if sum(map(len, words)) >= SECRET_LENGTH_MIN:
        gaps = _WORD.split(secret)[1:-1]
        # The groups are atomic, so that a secret with many words cannot make the search slow.
        rest = [
            f"(?>[^A-Za-z0-9].{{0,{_ENCODED_CHARACTERS * len(gap)}}}?{word})"
            for gap, word in zip(gaps, words[1:], strict=True)
        ]
        yield "".join([words[0], *rest])
