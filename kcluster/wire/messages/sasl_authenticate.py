"""SaslAuthenticate (36): one token of the exchange that SaslHandshake has begun.

Versions 0-2, flexible from 2.

  1   the length of the session (KIP-368)

Source: KIP-152, KIP-368.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Bytes, Int16, Int64, String, versions


class SaslAuthenticateRequest(ApiMessage):
    auth_bytes: Annotated[Bytes, versions("0+")] = b""


class SaslAuthenticateResponse(ApiMessage):
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
    auth_bytes: Annotated[Bytes, versions("0+")] = b""
    session_lifetime_ms: Annotated[Int64, versions("1+")] = 0
    """After this time, the client has to authenticate again; 0 for no limit."""
