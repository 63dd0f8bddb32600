"""Each file has the function `decide` of one Kafka API that the controller decides.

`decide(context, request, version)` checks the request, adds records to `context.decision`, and
returns the response. Brokers forward these requests; the file of the same name in
`core/broker/apis/` says what the API does. Begin with `create_topics.py`.
"""

from __future__ import annotations

import functools
import importlib
import importlib.util
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.wire.apis import APIS
from kcluster.wire.codec.message import Message, decode, encode

if TYPE_CHECKING:
    from kcluster.core.controller.topics import DecisionContext
    from kcluster.core.turn import Buffer

Decide = Callable[["DecisionContext", Any, int], Message]


def decide_request(context: DecisionContext, api_key: int, api_version: int, body: Buffer) -> bytes:
    """Handle a request that a broker has forwarded, and return the encoded response. Raises
    ApiError when the request cannot be decoded or handled; the broker that forwarded it then
    responds with that error."""
    api = APIS.get(api_key)
    decide = None if api is None else _load_handler(api.module_name)
    if api is None or decide is None or not api.supports_version(api_version):
        why = f"version {api_version} of API {api_key} is not supported"
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, why)
    try:
        request = decode(api.request_class, body, api_version)
    except RemoteProtocolError as error:
        raise ApiError(ErrorCode.INVALID_REQUEST, str(error)) from error
    return encode(decide(context, request, api_version), api_version)


@functools.cache
def _load_handler(module: str) -> Decide | None:
    """Import a module of this package and return its function `decide`, or None if there is no such
    module."""
    name = f"{__name__}.{module}"
    if importlib.util.find_spec(name) is None:
        return None
    decide: Decide = importlib.import_module(name).decide
    return decide
