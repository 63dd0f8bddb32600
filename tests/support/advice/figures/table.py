"""Each figure and state word, with its witness and its tolerance.

A figure is compared with the measurements from 2 s before it was read until after it. Its tolerance
comes on top of that range and of its own rounding. Under a fault, or if the witness does not know
it either, a figure may instead say that it is not known. `phrases.py` says where each figure
stands, and lists those without a witness. `facts.py` has the limits of "steady" and "keeps up".

On the Overview, the logs of a broker that is down may be those of 2 s before it went down, except
after a power failure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from tests.support.advice.figures.facts import INTERNAL, Facts, topic_of
from tests.support.advice.figures.tolerances import AMOUNT, Age, Names, Near, Same
from tests.support.advice.figures.workload import TRANSACTIONAL_ID

METADATA = "confluent-kafka's list_topics"
OFFSETS = "confluent-kafka's list_offsets and list_consumer_group_offsets"
GROUPS = "confluent-kafka's describe_consumer_groups"
CLIENTS = "what the producers and consumers get"
FILES = "the files of the logs"
PROC = "/proc"
TEST = "the commands and the clock of the test"

EXACT = Near()
SAME = Same()
AGE = Age()
BYTE_RATE = Near(amount=2_000, share=0.4)
"""The TUI measures one second, in which the producer sends three to five times."""
RECORD_RATE = Near(amount=1, share=0.25)
"""The witness measures 8 s, in which a member commits about seven times."""

WORD = r"\w+"
NAMES = r"\w+-\d+(?:(?:,| and) \w+-\d+)*(?:,? and \d+ more)?"
TREND = "rising|falling|steady"
OUTLOOK = f"{TREND}|keeps up|caught up|has read everything|never|reads slower|nothing is read"


class Figure(NamedTuple):
    witness: str
    tolerance: Near | Age | Same | Names
    measure: Callable[[Facts], Any]
    pattern: str = AMOUNT


# fmt: off
LEVELS = {
    # The cluster
    "health": Figure(f"{METADATA}, {PROC} and {CLIENTS}", SAME, Facts.health, "[A-Z ]+"),
    "no_problem": Figure(f"{METADATA}, {PROC} and {CLIENTS}", SAME,
        lambda f: "no" if "HEALTHY" in f.health() and not f.now.actions.lossy else [], "no"),
    "brokers": Figure(METADATA, EXACT, lambda f: len(f.now.ports)),
    "running_brokers": Figure(PROC, EXACT, Facts.running_brokers),
    "uptime": Figure(TEST, AGE, lambda f: f.ages(f.now.actions.started_s),
        rf"\d+:\d+:\d+|{AMOUNT}"),
    "any_port": Figure(METADATA, SAME, lambda f: list(map(str, f.now.ports.values()))),
    "fault": Figure(TEST, SAME, Facts.fault_kind, "link|clients|request|disk"),
    "faulty_broker": Figure(TEST, SAME, lambda f: list(f.now.actions.commands)),
    "lossy": Figure(f"{CLIENTS}, and {FILES}", Names(may_have_more=True),
        lambda f: f.now.actions.lossy, NAMES),
    "held_back": Figure(OFFSETS, SAME, Facts.held_back, r"\w+-\d|\d partitions"),
    "only_markers": Figure(FILES, SAME, lambda f: "only" if f.has_read_all_records() else [], WORD),
    "producer": Figure(FILES, SAME, Facts.transactional_producers),
    "transaction": Figure(OFFSETS, SAME, lambda f: [TRANSACTIONAL_ID] if f.held_back() else [],
        WORD),
    "transaction_age": Figure(TEST, AGE, lambda f: f.ages(f.now.transaction_begun_s)),
    # A process
    "state": Figure(f"{PROC} and {METADATA}", SAME, Facts.state, "[a-zA-Z]+"),
    "state_age": Figure(TEST, AGE, lambda f: f.ages(f.now.actions.broken_s), r"\d+[sm]"),
    "change": Figure(TEST, SAME, Facts.changes, "killed|started|paused|stopped"),
    "last_end": Figure(TEST, SAME, Facts.last_end, r"SIG[A-Z]+|exit \d+"),
    "starts": Figure(TEST, EXACT, lambda f: f.now.actions.starts.get(f.broker, 1)),
    "pid": Figure(PROC, EXACT, lambda f: f.process.pid),
    "rss": Figure(PROC, Near(share=0.05), lambda f: f.process.rss),
    "port": Figure(METADATA, EXACT, lambda f: f.now.ports[f.broker]),
    # The TUI is a client without TCP, and the witness connects for a moment.
    "connections": Figure(PROC, Near(amount=3), lambda f: f.process.connections),
    "metadata_offset": Figure(FILES, EXACT,
        lambda f: f.now.logs["coordinator"]["__cluster_metadata-0"].end),
    # The partitions of the cluster, of a broker, of a topic or of a group
    "partitions": Figure(METADATA, EXACT, lambda f: len(f.each_partition())),
    "user_partitions": Figure(METADATA, EXACT,
        lambda f: f.total(lambda p: topic_of(p.partition) != INTERNAL)),
    "leads": Figure(METADATA, EXACT, lambda f: f.total(Facts.is_leader)),
    "leaderless": Figure(METADATA, Names(), Facts.leaderless, NAMES),
    "leaderless_count": Figure(METADATA, EXACT, lambda f: len(f.leaderless())),
    "under_replicated": Figure(METADATA, EXACT, lambda f: len(f.under_replicated())),
    "awaited_broker": Figure(METADATA, SAME, Facts.outside_isr, r"\d"),
    "failed_logs": Figure(METADATA, EXACT, lambda f: f.total(lambda p: p.role() == ["!"])),
    "size": Figure(FILES, EXACT, Facts.size),
    "segments": Figure(FILES, EXACT, lambda f: f.total(lambda p: p.log.segments)),
    "replica_lag": Figure(FILES, EXACT, lambda f: sum(f.replica_lags())),
    "max_lag": Figure(FILES, EXACT, lambda f: max(f.replica_lags())),
    # A partition or a replica
    "leader": Figure(METADATA, SAME, lambda f: f.metadata.leader or "none", WORD),
    "isr": Figure(METADATA, SAME, lambda f: ",".join(f.metadata.isr) or "none", r"[\d,]+|none"),
    "leader_epoch": Figure(FILES, EXACT, Facts.leader_epoch),
    "high_watermark": Figure(OFFSETS, EXACT, Facts.high_watermark),
    "role": Figure(f"{PROC} and {METADATA}", SAME, Facts.role, "L?[LFfxp!]"),
    "log_start": Figure(FILES, EXACT, lambda f: f.log.start),
    "log_end": Figure(FILES, EXACT, lambda f: f.log.end),
    # A group
    "groups": Figure(GROUPS, EXACT,
        lambda f: sum(group.state != "dead" for group in f.now.groups.values())),
    "group_state": Figure(GROUPS, SAME, lambda f: f.described.state, WORD),
    "members": Figure(GROUPS, EXACT, lambda f: f.described.members),
    "no_members": Figure(GROUPS, SAME, lambda f: [] if f.described.members else "no", "no"),
    "group_coordinator": Figure(GROUPS, SAME, lambda f: f.described.coordinator),
    "protocol": Figure(GROUPS, SAME, lambda f: f.described.protocol, WORD),
    "assignor": Figure(GROUPS, SAME, lambda f: f.described.assignor, WORD),
    "committed": Figure(OFFSETS, EXACT, Facts.committed),
    "lag": Figure(OFFSETS, EXACT, Facts.lag),
    "partial_lag": Figure(OFFSETS, EXACT, Facts.partial_lag),
    "records_without_commit": Figure(OFFSETS, EXACT, Facts.records_without_commit),
    "partitions_without_commit": Figure(OFFSETS, EXACT,
        lambda f: f.total(lambda p: p.records_without_commit() > 0)),
    "beyond_end": Figure(OFFSETS, SAME,
        lambda f: "beyond" if f.names(Facts.is_commit_beyond_end) else [], "beyond"),
    "no_commit": Figure(OFFSETS, SAME, lambda f: [] if f.now.committed[f.group] else "not", "not"),
}
"""These figures describe one moment."""

FLOWS = {
    "unwritable": Figure(CLIENTS, Names(), Facts.unwritable, NAMES),
    "all_writable": Figure(CLIENTS, SAME, lambda f: [] if f.unwritable() else "each", "each"),
    "cpu": Figure(PROC, Near(amount=2, share=0.5),
        lambda f: 100 * f.per_second(lambda then: then.process.cpu_s)),
    "bytes_from_clients": Figure(FILES, BYTE_RATE, Facts.bytes_from_clients),
    "bytes_to_clients": Figure(CLIENTS, BYTE_RATE, Facts.bytes_to_clients),
    "bytes_in": Figure(FILES, BYTE_RATE, Facts.bytes_in),
    "bytes_out": Figure(f"{CLIENTS}, and {FILES}", BYTE_RATE, Facts.bytes_out),
    "broker_trend": Figure(FILES, SAME, Facts.broker_trend, f"{TREND}|in sync|not in ISR"),
    "reads": Figure(OFFSETS, RECORD_RATE, Facts.reads_per_s),
    "writes": Figure(OFFSETS, RECORD_RATE, Facts.writes_per_s),
    "appends": Figure(FILES, RECORD_RATE, Facts.appends_per_s, f"<1|{AMOUNT}"),
    "no_writes": Figure(OFFSETS, SAME, lambda f: [] if f.writes_per_s() else "nothing", "nothing"),
    "no_reads": Figure(OFFSETS, SAME, lambda f: [] if f.reads_per_s() else "nothing", "nothing"),
    "outlook": Figure(OFFSETS, SAME, Facts.outlook, OUTLOOK),
    "catch_up_time": Figure(OFFSETS, Near(share=0.4), Facts.catch_up_s),
}
"""These figures describe the last seconds, so they are compared only while the clients work."""
# fmt: on

FIGURES = LEVELS | FLOWS

SAWTOOTH = {
    "lag": Near(amount=150),
    "partial_lag": Near(amount=150),
    "replica_lag": Near(amount=40),
    "max_lag": Near(amount=40),
}
"""While the clients work, a lag rises and falls between two measurements. It then has these
tolerances, which are the records of 2 s for a group, and of 1 s for a broker."""
