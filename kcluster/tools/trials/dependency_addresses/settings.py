"""Divides a list of KEYWORD=VALUE, and finds the server and the passwords in it."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Sequence
from typing import Final

import msgspec

from kcluster.tools.trials.dependency_addresses.address import (
    HOST,
    AddressError,
    DependencyAddress,
    Edit,
    Password,
    no_single_host_error,
    parse_port,
)

HOST_WORDS: Final = ("hostname", "host", "server", "address", "addr")
"""The words for a host, as a keyword and at the end of a variable's name."""
HOST_KEYWORDS: Final = sorted((*HOST_WORDS, "servername", "datasource", "networkaddress"))
PORT_KEYWORDS: Final = ("port", "portnumber")
USER_KEYWORDS: Final = ("user", "username", "userid", "uid")
PASSWORD_KEYWORDS: Final = ("password", "pwd", "psw")
_SECRET_ENDINGS: Final = (*PASSWORD_KEYWORDS, "passwd", "secret", "token", "apikey", "accesskey")
_BYPASS_KEYWORDS: Final = ("hostaddr", "socket", "socketpath", "unixsocket", "failoverpartner")
"""With these keywords, a driver connects to something other than the host and the port."""
_USUAL_KEYWORDS: Final = re.compile(
    r"database(name)?|dbname|initialcatalog|(app|application)?name|service|charset|schema|pooling"
    r"|(use)?ssl(mode|cert|key|rootcert)?|encrypt|trustservercertificate|(connect)?timeout"
)


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    keyword: str
    """The keyword in lower case, without blanks, hyphens and underscores. It is empty for a piece
    without `=`, which is only a value."""
    value: str
    """The value as the driver decodes it."""
    start: int = 0
    value_start: int = 0
    end: int = 0

    @property
    def is_secret(self) -> bool:
        return self.keyword.endswith(_SECRET_ENDINGS)

    @property
    def is_known(self) -> bool:
        """Whether the keyword is too usual to be a part of a password by chance."""
        is_listed = self.keyword in (*HOST_KEYWORDS, *PORT_KEYWORDS, *USER_KEYWORDS)
        return is_listed or self.is_secret or bool(_USUAL_KEYWORDS.fullmatch(self.keyword))


class Syntax(msgspec.Struct, frozen=True, kw_only=True):
    """How a family of drivers writes its settings."""

    separator: str
    value: str
    """The pattern of a value, with its quotes."""
    decode: Callable[[str], str] = str
    password_hint: str = ""
    """How to write a password that contains the separator."""

    def split(self, text: str, start: int = 0) -> Settings:
        """Return the settings of the text from `start` on."""
        separator = r"\s" if self.separator == " " else self.separator
        pattern = re.compile(
            rf"(?=[^\s{separator}])(?:(?P<keyword>[^={separator}]+)\s*=\s*)?(?P<value>{self.value})",
            re.DOTALL,
        )
        items = [
            Setting(
                keyword=re.sub(r"[\s_-]", "", match["keyword"] or "").lower(),
                value=self.decode(match["value"].rstrip()),
                start=match.start(),
                value_start=match.start("value"),
                end=match.start("value") + len(match["value"].rstrip()),
            )
            for match in pattern.finditer(text, start)
        ]
        return Settings(text, self, items)

    def ambiguity_error(self) -> AddressError:
        return AddressError("it is not clear where its password ends", self.password_hint)


def unquote(value: str, quotes: Collection[str]) -> str:
    """Remove one of the pairs of `quotes`, such as "{}", from around a value.

    Inside the quotes, a doubled closing quote stands for a single one.
    """
    if len(value) > 1 and value[0] + value[-1] in quotes:
        return value[1:-1].replace(value[-1] * 2, value[-1])
    return value


BRACED: Final = Syntax(
    separator=";",
    value=r"\{(?:[^}]|\}\})*\}(?=\s*(?:;|$))|[^;]*",
    decode=lambda value: unquote(value, ["{}"]),
    password_hint="the password in braces, with each } in it doubled",
)
"""The syntax of ODBC, and of SQL Server's drivers for JDBC, Prisma and PHP."""


class Settings(msgspec.Struct, frozen=True):
    """The settings in the text of an address."""

    text: str
    syntax: Syntax
    items: Sequence[Setting]

    def has(self, *keywords: str) -> bool:
        return any(setting.keyword in keywords for setting in self.items)

    def value_of(self, *keywords: str) -> str:
        """Return the value of the first of these keywords that has one; empty if none has."""
        values = {setting.keyword: setting.value for setting in self.items}
        return next(filter(None, map(values.get, keywords)), "")

    def check_complete(self) -> None:
        """Raises AddressError if a piece after a password has no keyword."""
        from_password = itertools.dropwhile(lambda setting: not setting.is_secret, self.items)
        if not all(setting.keyword for setting in from_password):
            raise self.syntax.ambiguity_error()

    def find(self, keywords: Collection[str]) -> Setting | None:
        """Return the last setting with one of the keywords, because drivers take the last setting.

        Raises AddressError if there are several such settings, and one of them may be a part of a
        password.
        """
        matches = [setting for setting in self.items if setting.keyword in keywords]
        passwords = [setting for setting in self.items if setting.is_secret]
        if len(matches) > 1 and passwords and passwords[0].start < matches[-1].start:
            raise self.syntax.ambiguity_error()
        return matches[-1] if matches else None

    def check_no_other_server(self, keywords: Collection[str] = ()) -> None:
        """Raises AddressError if a setting leads to another server, or has one of the keywords."""
        if self.has(*_BYPASS_KEYWORDS, *keywords):
            raise AddressError(
                "a parameter names another host, port or socket",
                "one host and its port in the address, without that parameter",
            )

    def passwords(self) -> tuple[Password, ...]:
        """Return the passwords among the settings.

        A password with an unquoted separator looks like several settings, so each one extends to
        the next keyword that is known.
        """
        passwords = []
        for index, setting in enumerate(self.items):
            if not setting.is_secret:
                continue
            later = self.items[index + 1 :]
            doubtful = list(itertools.takewhile(lambda other: not other.is_known, later))
            certain_settings = later[len(doubtful) :]
            forms = {self.text[setting.value_start : part.end] for part in (setting, *doubtful)}
            # A driver names the keyword that it does not know.
            forms |= {self.text[part.start : part.end].partition("=")[0] for part in doubtful}
            start = self.text.index("=", setting.start) + 1
            end = certain_settings[0].start - 1 if certain_settings else len(self.text)
            passwords.append(Password(start, end, frozenset({setting.value, *forms})))
        return tuple(passwords)

    def read_server(self) -> DependencyAddress:
        """Return the address whose host and port are among the settings. The host may have the
        port after a colon, as in Npgsql, or a comma, as in SQL Server. Raises AddressError."""
        self.check_no_other_server()
        host = self.find(HOST_KEYWORDS)
        port = self.find(PORT_KEYWORDS)
        if host is None:
            raise no_single_host_error()
        match = re.fullmatch(
            rf"(?:tcp:)?(?P<host>{HOST}|[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]+|\.|\(local\))"
            r"(?:\\[\w$]+)?(?:(?::|\s*,\s*)(?P<port>[0-9]+))?",
            host.value,
            re.IGNORECASE,
        )
        offset = self.text.find(host.value, host.value_start, host.end)  # It may have quotes.
        if not match or offset < 0:
            raise no_single_host_error()
        edits = [Edit(offset + match.start("host"), offset + match.end("host"), "{host}")]
        number = 0
        if match["port"]:
            self.check_no_other_server(PORT_KEYWORDS)
            number = parse_port(match["port"])
            edits.append(Edit(offset + match.start("port"), offset + match.end("port"), "{port}"))
        elif port:
            number = parse_port(port.value)
            edits.append(Edit(port.value_start, port.end, "{port}"))
        elif "\\" in host.value:
            raise named_instance_error()
        else:
            edits.append(Edit(host.end, host.end, f"{self.syntax.separator}port={{port}}"))
        is_local = match["host"].lower() in (".", "(local)")
        return DependencyAddress(
            text=self.text,
            host="localhost" if is_local else match["host"].strip("[]"),
            port=number,
            edits=tuple(edits),
            passwords=self.passwords(),
        )


def named_instance_error() -> AddressError:
    return AddressError(
        "it names an instance of SQL Server, whose port the driver has to look up",
        "the port of that instance in the address",
    )
