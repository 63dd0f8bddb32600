"""DescribeDelegationToken (41): tokens with which other programs can authenticate as a user.

Versions 1-3, flexible from 2.

  3   the user that requested the token (KIP-373)

Source: KIP-48.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bytes, Int16, Int32, Int64, String, versions


class DescribeDelegationTokenOwner(Struct):
    principal_type: Annotated[String, versions("0+")] = ""
    principal_name: Annotated[String, versions("0+")] = ""


class DescribeDelegationTokenRequest(ApiMessage):
    owners: Annotated[list[DescribeDelegationTokenOwner] | None, versions("0+", nullable="0+")] = []
    """null for all."""


class DescribedDelegationTokenRenewer(Struct):
    principal_type: Annotated[String, versions("0+")] = ""
    principal_name: Annotated[String, versions("0+")] = ""


class DescribedDelegationToken(Struct):
    principal_type: Annotated[String, versions("0+")] = ""
    principal_name: Annotated[String, versions("0+")] = ""
    token_requester_principal_type: Annotated[String, versions("3+")] = ""
    token_requester_principal_name: Annotated[String, versions("3+")] = ""
    issue_timestamp: Annotated[Int64, versions("0+")] = 0
    expiry_timestamp: Annotated[Int64, versions("0+")] = 0
    max_timestamp: Annotated[Int64, versions("0+")] = 0
    token_id: Annotated[String, versions("0+")] = ""
    hmac: Annotated[Bytes, versions("0+")] = b""
    renewers: Annotated[list[DescribedDelegationTokenRenewer], versions("0+")] = []


class DescribeDelegationTokenResponse(ApiMessage):
    error_code: Annotated[Int16, versions("0+")] = 0
    tokens: Annotated[list[DescribedDelegationToken], versions("0+")] = []
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
