"""What `kcluster why` prints when the journal has lost events."""

from __future__ import annotations

import pytest

from kcluster.cli import why
from kcluster.core import traces as t
from tests.client.made_up_journal import MadeUpJournal
from tests.observe.test_causes import history


def test_a_crash_is_named_although_its_elections_are_gone(
    capsys: pytest.CaptureFixture[str],
) -> None:
    journal = MadeUpJournal()
    journal.killed(100, 3)
    journal.missing(90_000)
    journal.coordinator(9_000, t.IsrExpanded("orders", 0, [1, 2], [1, 2, 3]))
    why._print(history(journal), 0, why.WhyFormat.TABLE)
    state, end, note, _ = capsys.readouterr().out.splitlines()
    assert state == "orders-0: the stored events do not name its leader, ISR {1,2,3}"
    assert end.endswith("  broker 3 ended: SIGKILL by kill-broker")
    assert note.endswith("; earlier changes are not known")
