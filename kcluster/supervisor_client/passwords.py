"""The passwords that kcluster has made or was given for the users of a cluster.

    <cluster directory>/security/passwords/<user>     one line; only its owner can read it

The cluster itself keeps no password, only the data that it needs to check a password. The files are
for programs and people on this machine that authenticate.
"""

from __future__ import annotations

import codecs
import os
from pathlib import Path

from kcluster.errors import InvalidInput
from kcluster.supervisor_client.ephemeral import needs_syncs
from kcluster.world.durable_files import make_directory, replace_file

ADMIN = "admin"
"""The user that every cluster with authentication has. It may do everything."""

PASSWORD_BYTES = 18
"""The randomness of a password that kcluster makes."""

PASSWORD_MAX = 4096
"""The most characters of a password in a file. A longer line is probably no password."""

_PLAIN = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_@=,+ ")
_PLAIN_INSIDE = _PLAIN | {"."}


def registry_token_file(security_dir: Path) -> Path:
    """Return the file with the token that lets the owner of a cluster do everything in its
    registry."""
    return security_dir / "registry.token"


def password_file(security_dir: Path, user: str) -> Path:
    """Return the file for this user's password.

    Characters that could lead to another file are replaced, as in a URL."""
    name = _percent_encode(user[:1], keep=_PLAIN) + _percent_encode(user[1:], keep=_PLAIN_INSIDE)
    return security_dir / "passwords" / name


def _percent_encode(text: str, *, keep: frozenset[str]) -> str:
    parts = []
    for character in text:
        if character in keep:
            parts.append(character)
        else:
            parts += [f"%{byte:02X}" for byte in character.encode()]
    return "".join(parts)


def make_password() -> str:
    """Return a random password of letters, digits, `-` and `_`.

    So it needs no quotes in any file of settings."""
    import base64  # noqa: PLC0415 - rarely needed

    return base64.urlsafe_b64encode(os.urandom(PASSWORD_BYTES)).decode()


def read_password(security_dir: Path, user: str) -> str | None:
    """The password of this user; None when there is no file with it."""
    try:
        return _read_first_line(password_file(security_dir, user))
    except FileNotFoundError:
        return None


def read_password_file(path: Path) -> str:
    """Return the first line of a password file that the user has named.

    Raises UsageError if it cannot be a password."""
    try:
        password = _read_first_line(path.expanduser())
    except OSError as error:
        raise InvalidInput(f"cannot read {path}", str(error.strerror)) from None
    except UnicodeDecodeError:
        password = "\0"
    if "\0" in password:  # UTF-16 without a byte order mark also looks like this
        why = "it is not UTF-8 text"
    elif len(password) > PASSWORD_MAX:
        why = f"its first line has more than {PASSWORD_MAX} characters"
    elif password.strip():
        return password
    else:
        why = "its first line is empty"
    hint = "write the password into the first line, and save the file as UTF-8"
    raise InvalidInput(f"there is no password in {path}", why, hint)


def _read_first_line(path: Path) -> str:
    """Return the first line of a file.

    Raises OSError, and UnicodeDecodeError when the file is not text in UTF-8, or in UTF-16 with a
    byte order mark, as PowerShell writes it."""
    with path.open("rb") as file:
        start = file.read(8 * PASSWORD_MAX)
    is_utf16 = start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    decoder = codecs.getincrementaldecoder("utf-16" if is_utf16 else "utf-8-sig")()
    text = decoder.decode(start)  # the last character may be cut off
    return text.split("\n", 1)[0].removesuffix("\r")


def write_password(security_dir: Path, user: str, password: str) -> None:
    """Store the password of a user, replacing an earlier one. Raises OSError."""
    path = password_file(security_dir, user)
    durable = needs_syncs(security_dir.parent)
    for directory in (security_dir, path.parent):
        make_directory(directory, durable=durable, mode=0o700)
    replace_file(
        path,
        password.encode() + b"\n",
        durable=durable,
        mode=0o600,
        temporary_name=f"~{os.getpid()}",  # No user has it, because `password_file` replaces "~".
    )


def delete_password(security_dir: Path, user: str) -> None:
    password_file(security_dir, user).unlink(missing_ok=True)
