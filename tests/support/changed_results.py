"""Programs with each kind of output, and the ways in which a test can change their results.

A change says whether it takes away the effect of a required record. No such change may pass.
"""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from kcluster.tools.trials.program_checks.options import InputText
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from tests.support.histories import Program, order

INPUTS = [order(number, f"k{number % 4}", id=number, amount=number + 10) for number in range(15)]
"""No two amounts are equal, and none is as small as the steps by which a change moves a number."""


class Item(NamedTuple):
    """One result, or one element of a batch."""

    key: str | None
    fields: dict[str, object]


def orders(records: list[InputText]) -> list[Item]:
    return [Item(record.key, json.loads(record.value) | {"status": "paid"}) for record in records]


def unique_orders(records: list[InputText]) -> list[Item]:
    return orders(list(dict.fromkeys(records)))


def totals(records: list[InputText]) -> list[Item]:
    sums = Counter()
    for record in records:
        sums[record.key] += json.loads(record.value)["amount"]
    return [Item(key, {"id": key, "amount": sums[key], "status": "open"}) for key in sums]


def with_keys(items: list[Item]) -> list[ResultRecord]:
    return [ResultRecord.parse(0, item.key, json.dumps(item.fields), {}) for item in items]


def without_keys(items: list[Item]) -> list[ResultRecord]:
    return [ResultRecord.from_value(json.dumps(item.fields)) for item in items]


def rows(items: list[Item]) -> list[ResultRecord]:
    return [ResultRecord.from_value("|".join(map(str, item.fields.values()))) for item in items]


def puts(items: list[Item]) -> list[ResultRecord]:
    return [
        replace(request, resource=request.key)
        for request in with_keys([Item(f"/orders/{one.fields['id']}", one.fields) for one in items])
    ]


def batches(items: list[Item]) -> list[ResultRecord]:
    groups = [items[start : start + 4] for start in range(0, len(items), 4)]
    return without_keys([Item(None, {"orders": [one.fields for one in of]}) for of in groups])


class OutputKind(NamedTuple):
    name: str
    items_of: Callable[[list[InputText]], list[Item]]
    encode: Callable[[list[Item]], list[ResultRecord]]
    is_last_value: bool = False

    def program(self) -> Program:
        program = Program(
            lambda records: {self.name: self.encode(self.items_of(records))},
            INPUTS,
            options={"last_value": [self.name] if self.is_last_value else []},
        )
        for reference in program.references:
            reference.partition_counts.pop("$API", None)  # The sink is no topic.
        return program


OUTPUT_KINDS = {
    "records with keys": OutputKind("out", orders, with_keys),
    "records without keys": OutputKind("out", orders, without_keys),
    "rows": OutputKind(STATE, unique_orders, rows),
    "totals in rows": OutputKind(STATE, totals, rows),
    "last values": OutputKind("out", totals, with_keys, is_last_value=True),
    "requests": OutputKind("$API", orders, puts),
    "batches": OutputKind("out", orders, batches),
}


class Change(NamedTuple):
    name: str
    items: list[Item]
    takes_effect_away: bool = True


def changes(items: list[Item], rng: random.Random) -> Iterator[Change]:
    """Yield the items with each change, each at a random place."""

    def with_one(change: Callable[[Item], list[Item]]) -> list[Item]:
        index = rng.randrange(len(items))
        return [*items[:index], *change(items[index]), *items[index + 1 :]]

    def with_fields(item: Item, **fields: object) -> Item:
        return Item(item.key, item.fields | fields)

    def neighbour(item: Item) -> Item:
        return items[items.index(item) - 1]

    def with_amount(item: Item, step: int) -> Item:
        return with_fields(item, amount=item.fields["amount"] + step)

    def with_new_key(item: Item, key: str) -> Item:
        return Item(key, item.fields | {"id": key})

    yield Change("drop one", with_one(lambda item: []))
    yield Change("replace one by another", with_one(lambda item: [neighbour(item)]))
    yield Change("replace one by a new key", with_one(lambda item: [with_new_key(item, "new")]))
    yield Change("change a text", with_one(lambda item: [with_fields(item, status="failed")]))
    yield Change("lower a number", with_one(lambda item: [with_amount(item, -1)]))
    yield Change("raise a number", with_one(lambda item: [with_amount(item, 2)]), False)
    # The malformed record may have one result of any form, so this change adds two.
    added = with_one(lambda item: [item, with_new_key(item, "new"), with_new_key(item, "newer")])
    yield Change("add new keys", added, False)
