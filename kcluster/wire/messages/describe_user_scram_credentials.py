"""DescribeUserScramCredentials (50): which users can authenticate with SCRAM, and by which
mechanisms.

Version 0, flexible from 0.

Source: KIP-554.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int8, Int16, Int32, String, versions


class UserName(Struct):
    name: Annotated[String, versions("0+")] = ""


class DescribeUserScramCredentialsRequest(ApiMessage):
    users: Annotated[list[UserName] | None, versions("0+", nullable="0+")] = []
    """null or empty for all."""


class CredentialInfo(Struct):
    mechanism: Annotated[Int8, versions("0+")] = 0
    iterations: Annotated[Int32, versions("0+")] = 0


class DescribeUserScramCredentialsResult(Struct):
    user: Annotated[String, versions("0+")] = ""
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
    credential_infos: Annotated[list[CredentialInfo], versions("0+")] = []


class DescribeUserScramCredentialsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
    results: Annotated[list[DescribeUserScramCredentialsResult], versions("0+")] = []
