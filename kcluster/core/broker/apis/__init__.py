"""This package serves the Kafka APIs: it has one file for each row of `wire/apis.py`, and no other.

A file has the name of its API, and a function `handle`. Its docstring says what the API does, which
versions there are, and where the responses differ from those of Kafka.

`handle(broker, call, request, turn)` returns the response. It returns None when the request gets
a response later with `call.respond`, or never, with `call.end_without_response` (Produce with
acks=0). `broker` has the parts of the broker that handlers may use (`context.py`). A module is
imported when the first request for its API arrives, which keeps the start of a broker short.

Begin with `produce.py` and `fetch.py`. What several APIs need is one level up: `forwarding.py` has
the controller respond to a request, and `replica_lookup.py` checks that this broker leads a
partition.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from kcluster.core.broker.forwarding import forward
from kcluster.wire.apis import APIS

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn
    from kcluster.wire.codec.message import Message

Handler = Callable[["BrokerContext", "Call", Any, "Turn"], "Message | None"]

_found: dict[int, Handler] = {}


def handler_of(api_key: int) -> Handler:
    """The function that handles requests of this API, one of `APIS`."""
    handler = _found.get(api_key)
    if handler is None:
        module = importlib.import_module(f"{__name__}.{APIS[api_key].module_name}")
        handler = _found[api_key] = module.handle
    return handler


def forward_to_controller(broker: BrokerContext, call: Call, request: Message, turn: Turn) -> None:
    """Forward a request to the controller, and send its response to the client. This is the handler
    of each API whose requests only the controller decides."""
    forward(broker.forwards, call, request, turn)
