"""The rows of the catalogue whose bugs show only at one request, or only under a long fault."""

from __future__ import annotations

from tests.live.trials.catalogue_entry import (
    ALL,
    BRIEFLY,
    BROKEN,
    HELD,
    ONCE,
    SOON,
    THREE_BROKERS,
    Entry,
)


def loses_at(point: str, service: str, options: str = BRIEFLY) -> Entry:
    """Return the row of a service that loses a record when the request `point` fails."""
    return Entry(service, BROKEN, "refuse", "lost", options, says=point)


FIRST = "the 1st of 3 requests"
SECOND = "the 2nd of 3 requests"
THIRD = "the 3rd of 3 requests"

AT_EACH_POINT = [
    # A service that ignores the error of one request loses a record when that request fails.
    loses_at(FIRST, "after exit stored-once postgres in-steps ignores-1st"),
    loses_at(SECOND, "after exit stored-once postgres in-steps ignores-2nd"),
    loses_at(THIRD, "after exit stored-once postgres in-steps ignores-3rd"),
    Entry("after exit stored-once postgres in-steps", HELD, "refuse", options=BRIEFLY),
    loses_at(FIRST, "after exit stored-once redis in-steps ignores-1st"),
    loses_at(SECOND, "after exit stored-once redis in-steps ignores-2nd"),
    loses_at(THIRD, "after exit stored-once redis in-steps ignores-3rd"),
    Entry("after exit stored-once redis in-steps", HELD, "refuse", options=BRIEFLY),
    loses_at(FIRST, "after exit stored-rows http in-steps ignores-1st"),
    loses_at(SECOND, "after exit stored-rows http in-steps ignores-2nd"),
    loses_at(THIRD, "after exit stored-rows http in-steps ignores-3rd"),
    loses_at(THIRD, "after exit stored-rows http in-steps ignores-last-503"),
    Entry("after exit stored-rows http in-steps", HELD, "refuse", options=BRIEFLY),
    # librdkafka commits no transaction in which a request has failed. So a service that goes on
    # loses the results of that transaction, and repeats none.
    Entry(
        "transaction abort-and-skip records",
        BROKEN,
        "refuse",
        "lost",
        ONCE,
        says="Produce to out",
        **ALL,
    ),
    loses_at("AddOffsetsToTxn", "transaction exit records ignores-offsets"),
    loses_at("EndTxn", "transaction exit records ignores-end"),
    Entry("transaction exit records", HELD, "refuse", options=f"{ONCE} {BRIEFLY}"),
    # An abandoned transaction hides the later results for a minute, but the service is not stuck.
    Entry(
        "transaction exit records abandons-transaction",
        HELD,
        "refuse",
        options=f"{ONCE} {BRIEFLY} --fail-on stuck",
    ),
    # The service does not commit a failed record, but the commit of the next one covers it.
    loses_at(
        "of 3 requests",
        "after-success ignore stored-once postgres in-steps",
        options=f"{BRIEFLY} {SOON}",
    ),
    # Only a refund makes the request whose error is ignored.
    loses_at(
        "the 2nd of 2 requests", "after ignore-refunds stored-refunds redis one-by-one refunds"
    ),
    Entry("after exit stored-refunds redis one-by-one refunds", HELD, "refuse", options=BRIEFLY),
    # Ten attempts that are 6 s apart outlast the 40 s of --refuse-for, unless the failure goes on.
    Entry("after slow-attempts stored-once redis", BROKEN, "refuse", "lost"),
    # A service that saves a checkpoint before EndTxn has to finish that transaction after a kill.
    Entry("two-phase exit records assigns", BROKEN, "hold-one", "lost", SOON, says="EndTxn"),
    Entry(
        "two-phase exit records assigns finishes-transaction",
        HELD,
        "hold-one no-commit",
        options=ONCE,
    ),
    # A service has to go on while one broker stays down.
    Entry(
        "transaction exit records no-rebootstrap",
        HELD,
        "outage",
        options=f"{THREE_BROKERS} --fail-on stuck",
    ),
    Entry(
        "after exit records needs-all-brokers",
        HELD,
        "outage",
        "stuck",
        f"{THREE_BROKERS} {SOON}",
        title="outage (leader)",
    ),
    # A service must not commit the work that it gives up at the end of its grace period.
    Entry(
        "worker exit records grace-period commits-at-sigterm",
        BROKEN,
        "deploy",
        "lost",
        title="deploy (SIGKILL)",
    ),
    Entry("worker exit records grace-period", HELD, "deploy"),
    # An exit at a rebalance is a warning. The worker lets the service poll while its write waits.
    Entry("worker exit records exits-at-revocation", HELD, "deploy", "rebalance-exit"),
    Entry(
        "worker exit records exits-at-revocation",
        BROKEN,
        "deploy",
        "rebalance-exit",
        "--fail-on rebalance-exit",
    ),
    # A service that commits seldom, but only what it has stored, loses nothing.
    Entry("every-5s exit records", HELD, "hold-one refuse", options=BRIEFLY, **ALL),
    Entry("every-30s exit records", HELD, "hold-one refuse", options=BRIEFLY),
]
