"""Supplies the fields that earlier releases did not store in events. No other code reads the
sentences of events. Old journals do not change, so matching their wording is safe."""

from __future__ import annotations

import contextlib

from kcluster.basics.partitions import parse_partition_name
from kcluster.core.traces import WarningKind
from kcluster.errors import UsageError
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import parse_link, parse_process_ids


def derive_missing_fields(event: ClusterEvent) -> dict[str, object]:
    """Return the fields that follow from the event's text. Those that it has take precedence."""
    match event.event, event.fields:
        case "Died", {"how": str(how)}:
            return {"is_commanded": how.endswith(" by command")}
        case "FaultSet", {"kind": kind, "target": str(target), "effect": str(effect)}:
            if "processes" not in event.fields:
                return _parse_fault(kind, target, effect)
        case "Warned", {"kind": WarningKind.LOG_DAMAGED | WarningKind.COMMITTED_TRUNCATED}:
            if tp := parse_partition_name(event.text.partition(" ")[0].removesuffix(":")):
                return {"of_topic": tp.topic, "of_partition": tp.partition}
    return {}


def _parse_fault(kind: object, target: str, effect: str) -> dict[str, object]:
    fields: dict[str, object] = {"is_slow_disk": False, "processes": []}
    with contextlib.suppress(UsageError):
        if kind == "link":
            link = parse_link(target)
            fields.update(processes=link.left, peers=link.right, is_one_way=link.is_one_way)
        elif kind == "disk":
            fields["is_slow_disk"] = "delays " in effect
            fields["fails_writes"] = not effect.startswith("delays ")  # A delay is named last.
            fields["processes"] = parse_process_ids(target, target)
    return fields
