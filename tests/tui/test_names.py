"""Shortened names keep the parts in which they differ."""

from __future__ import annotations

import itertools

import pytest

from kcluster.tui.widgets.lines import width_of
from kcluster.tui.widgets.names import Names

SHOP = ["com.example.shop.orders.created", "com.example.shop.orders.cancelled"]


def shortened(texts: list[str], width: int) -> list[str]:
    names = Names()
    names.update(texts)
    return [names.shorten(text, width) for text in texts]


def test_a_name_keeps_the_word_that_differs_and_its_beginning() -> None:
    assert shortened(SHOP, 12) == ["com.…created", "co…cancelled"]
    assert shortened(SHOP[:1], 12) == ["com.example…"]
    assert shortened(SHOP, 40) == SHOP


@pytest.mark.parametrize(
    "texts",
    [
        SHOP,
        [f"{stage}.example.shop.orders" for stage in ("test", "prod")],
        [f"com.example.{region}.shop.orders" for region in ("eu", "us", "uk")],
        [f"averyveryverylongname{number}" for number in range(120)],
        ["com.example.orders", "com.example.orders.retry", "com.example.orders.retry.2"],
        [".".join(words) for words in itertools.product(["orders", "payments"], repeat=3)],
        ["日本語のとても長いトピック名前一", "日本語のとても長いトピック名前二"],
    ],
)
def test_similar_names_stay_apart(texts: list[str]) -> None:
    for width in range(8, 35):
        short = shortened(texts, width)
        assert len(set(short)) == len(texts), short
        assert max(map(width_of, short)) <= width


def test_a_new_name_changes_how_a_similar_one_is_shortened() -> None:
    names = Names()
    names.update(SHOP[:1])
    assert names.shorten_partition(SHOP[0], 10, 12) == "com.exam…-10"
    names.update(SHOP)
    assert names.shorten_partition(SHOP[0], 10, 12) == "c…created-10"
