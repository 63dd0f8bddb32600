"""The errors of the REST interface, with the codes of Confluent's `Errors.java`."""

from __future__ import annotations

import enum

from kcluster.errors import KclusterError


class RegistryErrorCode(enum.IntEnum):
    """The error codes of the registry's REST interface. The first three digits of a code are the
    HTTP status."""

    NOT_AUTHENTICATED = 40101
    NOT_PERMITTED = 40301
    NO_SUBJECT = 40401
    NO_VERSION = 40402
    NO_SCHEMA = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    NO_LEVEL = 40408
    NO_MODE = 40409
    INCOMPATIBLE = 40901
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    FORBIDDEN_BY_MODE = 42205
    STILL_REFERENCED = 42206
    ID_DOES_NOT_MATCH = 42207
    INVALID_SUBJECT = 42208
    STORE_FAILED = 50001
    STORE_TIMED_OUT = 50002


class RegistryError(KclusterError):
    """A registry refuses a request. `code` is a `RegistryErrorCode`, or a bare HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message

    @property
    def http_status(self) -> int:
        return int(str(int(self.code))[:3])
