"""The file with the keys that sign the tokens of OAUTHBEARER."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from urllib.parse import unquote, urlsplit

from kcluster.core.sasl.jwt_keys import JsonWebKey, read_keys
from kcluster.errors import UsageError

SETTING = "sasl.oauthbearer.jwks.endpoint.url"
SIZE_MAX = 1 << 20


class JwksFile:
    """The keys that verify OAUTHBEARER tokens, read from a JWKS file.

    The file is read again when it has changed, so that keys can be replaced."""

    def __init__(self, url: str, warn: Callable[[str], None]) -> None:
        """Read the keys from the file at `url`, which is empty when there is no file.

        `warn` is called with warnings for the log. Raises UsageError when the file cannot be
        read."""
        self._warn = warn
        self._path = _parse_file_url(url) if url else None
        self._changed_ns = 0
        self._keys: Sequence[JsonWebKey] = ()
        self._problem = ""
        """The last warning, which is not repeated."""
        if self._path is not None:
            try:
                self._read_if_changed(self._path)
            except (OSError, ValueError) as error:
                raise UsageError(f"{SETTING}: {self._path} cannot be used: {error}") from None

    def current_keys(self) -> Sequence[JsonWebKey]:
        if self._path is not None:
            try:
                self._read_if_changed(self._path)
                self._problem = ""
            except (OSError, ValueError) as error:
                if str(error) != self._problem:
                    self._problem = str(error)
                    self._warn(f"{self._path} cannot be used, the earlier keys stay: {error}")
        return self._keys

    def _read_if_changed(self, path: Path) -> None:
        changed_ns = path.stat().st_mtime_ns
        if changed_ns != self._changed_ns:
            self._changed_ns = changed_ns
            with path.open("rb") as file:
                self._keys = read_keys(file.read(SIZE_MAX))


def _parse_file_url(url: str) -> Path:
    parts = urlsplit(url)
    if parts.scheme != "file" or parts.netloc not in ("", "localhost"):
        # Only this text reaches the user, because the process has ended when it is shown.
        raise UsageError(
            f"{SETTING}: {url} is not the URL of a file, as in file:///home/me/keys.json, and"
            " kcluster's brokers fetch nothing from other machines"
        )
    return Path(unquote(parts.path))
