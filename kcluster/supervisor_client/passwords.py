"""The passwords that kcluster has made or was given for the users of a cluster.

    <cluster directory>/security/passwords/<user>     one line; only its owner can read it

The cluster itself keeps no password, only the data that it needs to check a password. The files are
for programs and people on this machine that authenticate.
"""

from __future__ import annotations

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
    if len(password) > PASSWORD_MAX:
        why = f"its first line has more than {PASSWORD_MAX} characters"
    elif password.strip():
        return password
    else:
        why = "its first line is empty"
    hint = "write the password into the first line"
    raise InvalidInput(f"there is no password in {path}", why, hint)


def _read_first_line(path: Path) -> str:
    """Raises OSError, and UsageError if the file is too large or is not text."""
    from kcluster.basics import user_files  # noqa: PLC0415 - most clusters have no passwords

    line, _, _ = user_files.read_file_as_text(path, user_files.CREDENTIALS).partition("\n")
    return line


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
