"""Sample records and rules for the tests of masks."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from kcluster.tools.copy.masks.masking import Masks
from kcluster.wire.records.batches import Record

SECRET = "a secret of the tests"

ANN = "ann@private.org"

Read = Callable[..., Masks]


def masked(masks: Masks, original: Record, topic: str = "t") -> Record:
    change = masks.for_topic(topic)
    assert change is not None
    return change(original)


def in_json(masks: Masks, value: object) -> Any:
    return json.loads(masked(masks, Record(json.dumps(value).encode())).value or b"")
