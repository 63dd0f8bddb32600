"""Mutants whose ledger misses a loss, or reports one that has not happened."""

from __future__ import annotations

from typing import Any

from kcluster.core.ledger.rows import Acknowledgement, Row
from kcluster.core.ledger.tree import LeadershipTree
from kcluster.sim.mutants.mutant import (
    Mutant,
    RequiredClientCounts,
    always_return,
    index_by_name,
    patch,
    wrap,
)
from kcluster.sim.random_options import DESTRUCTION, OLD_LEADER


def _stores_only_acks_all(real: Any, self: Acknowledgement) -> None:
    if self.is_acks_all:
        real(self)


def _stores_no_duplicates(real: Any, self: Acknowledgement) -> None:
    if not self.is_duplicate:
        real(self)


def _finds_previous_leader(real: Any, self: Any, row: Any) -> Any:
    return next(reversed(self._nodes.values()))


LEDGER_MUTANTS = index_by_name(
    Mutant(
        "ledger-omits-acks-1",
        "a leader writes down only the records that it acknowledges with acks=all",
        "INV-27",
        (),
        wrap(Acknowledgement, "store", _stores_only_acks_all),
    ),
    Mutant(
        "ledger-omits-deletions",
        "a leader does not write down what it deletes, so that deleted records count as lost",
        "INV-27",
        (),
        patch(Row, "note_deletion", always_return(None)),
    ),
    Mutant(
        "ledger-omits-repeated-batches",
        "a leader does not write down that it has acknowledged a batch that it already had",
        "INV-27",
        (),
        wrap(Acknowledgement, "store", _stores_no_duplicates),
        RequiredClientCounts(loss_run=DESTRUCTION),
    ),
    Mutant(
        "ledger-assumes-one-history",
        "each leader is taken to continue the log of the previous one, even after a fork",
        "INV-27",
        (),
        wrap(LeadershipTree, "_find_parent", _finds_previous_leader),
        RequiredClientCounts(loss_run=OLD_LEADER),
    ),
)
