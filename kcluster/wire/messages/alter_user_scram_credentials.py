"""AlterUserScramCredentials (51): give users a password for SCRAM, or take it away.

Version 0, flexible from 0. Decided by the controller.

The client sends the result of PBKDF2, not the password.

Source: KIP-554.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bytes, Int8, Int16, Int32, String, versions


class ScramCredentialDeletion(Struct):
    name: Annotated[String, versions("0+")] = ""
    mechanism: Annotated[Int8, versions("0+")] = 0


class ScramCredentialUpsertion(Struct):
    name: Annotated[String, versions("0+")] = ""
    mechanism: Annotated[Int8, versions("0+")] = 0
    iterations: Annotated[Int32, versions("0+")] = 0
    salt: Annotated[Bytes, versions("0+")] = b""
    salted_password: Annotated[Bytes, versions("0+")] = b""


class AlterUserScramCredentialsRequest(ApiMessage):
    deletions: Annotated[list[ScramCredentialDeletion], versions("0+")] = []
    upsertions: Annotated[list[ScramCredentialUpsertion], versions("0+")] = []


class AlterUserScramCredentialsResult(Struct):
    user: Annotated[String, versions("0+")] = ""
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""


class AlterUserScramCredentialsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    results: Annotated[list[AlterUserScramCredentialsResult], versions("0+")] = []
