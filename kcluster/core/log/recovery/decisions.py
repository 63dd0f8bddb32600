"""Looks up the findings of one log's recovery in the table of `cases.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.restart_kind import RestartKind
from kcluster.core.log.recovery.cases import Action, Finding, Warn
from kcluster.errors import CorruptLogError

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class RecoveryDecisions:
    def __init__(self, log: LogState, restart: RestartKind, *, is_repair: bool) -> None:
        """With `is_repair`, the log is known to be damaged, and its valid part is to be kept."""
        self._log = log
        self.restart = restart
        self.is_repair = is_repair

    def decide(self, finding: Finding | None) -> Action:
        """Return the action for a finding, or TRUST if nothing was found.

        This method warns, marks the log for a copy, and raises CorruptLogError for new damage. The
        caller rebuilds and cuts."""
        if finding is None:
            return Action.TRUST
        action = finding.case.action_after(self.restart)
        if action is Action.DAMAGE and not self.is_repair:
            raise CorruptLogError(finding.description)
        if action is Action.COPY:
            self._log.needs_copy = True
        if action is not Action.TRUST:
            self.warn(finding.description, finding.case.value.warning)
        return action

    def trusts(self, finding: Finding | None) -> bool:
        """Decide about a finding, and return whether the files may be used as they are."""
        return self.decide(finding) is Action.TRUST

    def warn(self, text: str, warning: Warn) -> None:
        if self.restart is RestartKind.LOSSY and not self.is_repair:
            return
        is_clean = self.restart is RestartKind.CLEAN
        if warning is Warn.ALWAYS or (warning is Warn.IF_CLEAN and is_clean):
            self._log.repairs.append(text)
