"""The files with the passwords of a cluster's users."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.supervisor_client.passwords import (
    delete_password,
    make_password,
    password_file,
    read_password,
    read_password_file,
    write_password,
)


def test_only_the_owner_can_read_a_password(tmp_path: Path) -> None:
    security = tmp_path / "security"
    write_password(security, "alice", "first")
    write_password(security, "alice", "second")
    assert read_password(security, "alice") == "second"
    [path] = (security / "passwords").iterdir()
    assert path == security / "passwords" / "alice"
    modes = [file.stat().st_mode & 0o777 for file in (security, path.parent, path)]
    assert modes == [0o700, 0o700, 0o600]


@pytest.mark.parametrize("user", ["..", ".", "../alice", "a/b", "a\nb", "~1", "%2E", "ü", "a\0b"])
def test_no_name_of_a_user_leads_out_of_the_directory(tmp_path: Path, user: str) -> None:
    write_password(tmp_path, user, "secret")
    assert password_file(tmp_path, user).resolve().parent == tmp_path.resolve() / "passwords"
    assert read_password(tmp_path, user) == "secret"
    delete_password(tmp_path, user)
    assert read_password(tmp_path, user) is None


@pytest.mark.parametrize(
    "content",
    [
        b"gr\xc3\xbcn '1\" \r\nnext\n",
        b"\xef\xbb\xbfgr\xc3\xbcn '1\" ",
        "grün '1\" \r\n".encode("utf-16"),
    ],
)
def test_a_password_is_read_as_editors_save_it(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "alice").write_bytes(content)
    assert read_password_file(tmp_path / "alice") == "grün '1\" "


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"", "its first line is empty"),
        (b" \r\nsecret", "its first line is empty"),
        (b"x" * 100_000, "its first line has more than 4096 characters"),
    ],
)
def test_a_file_without_a_password_is_refused(tmp_path: Path, content: bytes, why: str) -> None:
    (tmp_path / "alice").write_bytes(content)
    with pytest.raises(UsageError, match="there is no password in ") as raised:
        read_password_file(tmp_path / "alice")
    assert raised.value.why == why


def test_made_up_passwords_differ_and_need_no_quotes() -> None:
    passwords = {make_password() for _ in range(100)}
    assert len(passwords) == 100
    assert all(text.replace("-", "").replace("_", "").isalnum() for text in passwords)
