"""Which appends of a turn become one disk operation, and what it costs to find them."""

from __future__ import annotations

from unittest import mock

from kcluster.core.turn import Append, Delete, Turn
from tests.support.line_count import lines_run

OWNER = mock.Mock()


def appends_of(turn: Turn) -> list[tuple[str, int, int]]:
    return [(each.path, each.position, each.size) for each in turn.disk if type(each) is Append]


def test_an_append_continues_the_last_one_to_its_file_across_appends_to_other_files() -> None:
    turn = Turn()
    for path, position in [("a", 0), ("b", 0), ("a", 1), ("b", 5), ("b", 1), ("b", 2)]:
        turn.append_to_file(path, position, OWNER, b"x")
    assert appends_of(turn) == [("a", 0, 2), ("b", 0, 1), ("b", 5, 1), ("b", 1, 2)]


def test_an_append_does_not_overtake_another_kind_of_operation() -> None:
    turn = Turn()
    turn.append_to_file("a", 0, OWNER, b"x")
    turn.disk.append(Delete("c"))
    turn.append_to_file("b", 0, OWNER, b"x")
    turn.append_to_file("a", 1, OWNER, b"x")
    assert appends_of(turn) == [("a", 0, 1), ("b", 0, 1), ("a", 1, 1)]


def test_an_append_does_not_search_the_appends_to_other_files() -> None:
    turn = Turn()
    costs = [
        lines_run(lambda path=f"orders-{index}": turn.append_to_file(path, 0, OWNER, b"x"))
        for index in range(100)
    ]
    assert costs[-1] <= costs[1]
