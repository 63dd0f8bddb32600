"""The ledger of a run: which input records must have results, which may, and which must not.

The results of the required records have to be there, and nothing else may be there but the results
of optional records. Each excuse makes only the records optional that it names.
"""

from __future__ import annotations

import itertools

import msgspec

from kcluster.tools.trials.program_checks.dead_letters import find_letters_among, match_dead_letters
from kcluster.tools.trials.program_checks.history import (
    Ended,
    History,
    InputAborted,
    InputGiven,
    InputRejected,
)
from kcluster.tools.trials.program_checks.options import InputText, Line
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.results import ResultRecord, Results


class Ledger(msgspec.Struct, frozen=True, kw_only=True):
    given: list[Line]
    """The required and the optional records, in the order in which the program got them."""
    rejected: set[Line]
    """The records that are optional because the program has not acknowledged them to `--feed`."""
    dead_lettered: set[Line]
    """The records that are optional because a dead letter names them."""
    uncommitted: set[Line]
    """The records that are optional because an unreadable record has kept them uncommitted."""
    letters: Results
    """The dead letters that name a record, by their output. They do not count as results."""
    malformed_count: int
    """How many optional records the scenario has made up. No reference has their results."""
    has_unreadable_record: bool
    """Whether the program has got a malformed record, or may have got a transaction marker."""
    forbidden: set[Line]
    """The records of aborted transactions."""
    unclear_letters: list[ResultRecord]
    """The dead letters that name no record, or fit several different records. They excuse no
    record."""

    @property
    def optional(self) -> set[Line]:
        return self.rejected | self.dead_lettered | self.uncommitted

    @property
    def required(self) -> list[Line]:
        optional = self.optional
        return [line for line in self.given if line not in optional]


def build_ledger(history: History, profile: Profile) -> Ledger:
    given_lines = history.lines_given()
    given_set = set(given_lines)
    given_inputs = [record for record in profile.options.inputs if record.line in given_set]
    letters = _letters_among_results(history, profile, given_inputs) | history.dead_letters
    matches = match_dead_letters(list(itertools.chain(*letters.values())), given_inputs)
    usual = {line for lines in profile.usual_letters.values() for line in lines}
    naming = [(letter, line) for letter, line in matches.naming if line not in usual]
    texts = {(letter.key, letter.value) for letter, _ in naming}
    malformed_count = sum(event.has_malformed for event in history.events_of(InputGiven))
    has_unreadable_record = malformed_count > 0 or may_have_got_marker(history, profile)
    ends = history.events_of(Ended) if has_unreadable_record else []
    return Ledger(
        given=given_lines,
        rejected={event.line for event in history.events_of(InputRejected)},
        dead_lettered={line for _, line in naming},
        letters={
            output: [letter for letter in of_output if (letter.key, letter.value) in texts]
            for output, of_output in letters.items()
        },
        uncommitted={line for end in ends for line in end.uncommitted},
        malformed_count=malformed_count,
        has_unreadable_record=has_unreadable_record,
        forbidden={line for event in history.events_of(InputAborted) for line in event.lines},
        unclear_letters=matches.unclear,
    )


def may_have_got_marker(history: History, profile: Profile) -> bool:
    """Whether the input has a transaction marker that the library may deliver as a record."""
    if not history.events_of(InputAborted):
        return False
    return any(client.may_deliver_markers for client in profile.clients_in(history))


def _letters_among_results(history: History, profile: Profile, inputs: list[InputText]) -> Results:
    """Return the dead letters in the outputs that are compared. A record that the program has put
    back into a topic which it reads is no dead letter."""
    read_topics = history.read_topics | profile.first.read_topics | profile.options.input_topics
    return {
        output.name: find_letters_among(output.final_results(history.results), output, inputs)
        for output in profile.outputs
        if output.name not in read_topics
    }
