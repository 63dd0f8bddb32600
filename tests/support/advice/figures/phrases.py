"""Says where each figure stands, and which texts have no witness.

A phrase is a regular expression for a part of a line, in which bars and frames are removed, and one
blank separates the words. `{lag}` stands for that figure of `table.py`. `{broker}`, `{topic}`,
`{partition}` and `{group}` say what the figures are about. The first phrase that fits takes its
text, and a word that no phrase takes fails the sweep.
"""

from __future__ import annotations

ADDRESS = r"127\.0\.0\.1"
STATE = "{state}(?: {state_age}(?: ago)?)?"
USAGE = "pid {pid} cpu {cpu}%? rss {rss}"
LAST_END = "{last_end} by command"
FAULT = "1 fault: {fault} (?:all APIs at broker )?{faulty_broker}(?:-all)?"
LAG = "(?:>={partial_lag}|{lag})"

DIAGNOSIS = [
    f"bootstrap {ADDRESS}:{{any_port}},{ADDRESS}:{{any_port}},{ADDRESS}:{{any_port}}",
    "{leaderless_count} partitions? without a leader",
    r"waiting for broker {awaited_broker}, the last in-sync replica \({leaderless}\)",
    "{under_replicated} partitions? with fewer in-sync replicas than assigned",
    "{under_replicated} under-replicated",
    "waiting for broker {awaited_broker} to catch up",
    "(?:broker|the) {broker} (?:is|was|has(?= failed)) {state}",
    "broker {broker} has no {fault} space left",
    r"{failed_logs} failed logs?: \S+ on broker {broker}: .*ENOSPC",
    "fault 1: {fault} (?:all APIs at broker )?{faulty_broker}[^;]*",
    "writes and reads (?:are|may be) refused: {unwritable}(?:, because there is no leader.*)?",
    "writes and reads get no response: {unwritable}(?:, whose leader is cut off from {fault})?",
    "{all_writable} partition has a leader and enough in-sync replicas for writes with acks=all",
    r"(?:warning: )?[\d,]+ acknowledged records? (?:are|is) lost in {lossy}"
    r" \(shown until the cluster stops\)",
]
REASONS = [
    "{records_without_commit} records in {partitions_without_commit} partitions? without a commit",
    "its lag is {only_markers} transaction markers, which no consumer gets",
    "producers write {no_writes}",
    "it reads {reads} records/s, and producers write {writes} records/s",
    "more members can help: {members} member for {partitions} partitions",
    "{leaderless} has no leader, so nobody can read there",
    "it has {no_members} members, so nobody reads",
    "in {held_back} it has read up to (?:an|the) open transaction(?: of {transaction})?; with .*",
    r"its members have committed {no_reads} for \d+ s",
    "a committed offset is {beyond_end} the end of its log",
]

PHRASES = {
    "status": [
        r"^\S+ {health} brokers {running_brokers}/{brokers}",
        "{broker} {state} up {uptime}",
        (
            "the last stable offset of {held_back} has been stalled"
            " for (?:at least )?{transaction_age}"
        ),
        "because of a transaction of producer {producer}",
        "because of transactional id {transaction}",
        *DIAGNOSIS,
    ],
    "status of processes": [
        "^PROCESS STATE PID RSS STARTS LAST END DATA$",
        "^ID STATE PID ADDRESS RSS LEADS REPLICAS SIZE SEGMENTS MAX LAG STARTS LAST END DATA$",
        f"^{{broker}} {{state}} {{pid}} {ADDRESS}:{{port}} {{rss}} {{leads}} {{partitions}}"
        " {size} {segments} {max_lag} {starts}",
        "^{broker} {state} {pid} {rss} {starts}",
        LAST_END,
    ],
    "status of partitions": [
        "^PARTITION LEADER EPOCH ISR HIGH WATERMARK$",
        r"^BROKER \d$",
        "^{partition} {leader} {leader_epoch} {isr} {high_watermark}",
        r"^{role} {segments} seg {size}(?: lag {replica_lag})? \[{log_start}\.\.{log_end}\)",
        "^{role}$",
    ],
    "header": [
        r"^\S+ {health} {running_brokers}/{brokers} brokers up",
        "^{no_problem} problem found",
        FAULT,
        *DIAGNOSIS,
        "clients: in {bytes_from_clients}/s out {bytes_to_clients}/s up {uptime}",
        f"^{{broker}} {STATE}(?: {USAGE})? metadata offset {{metadata_offset}}",
        "readers wait {transaction_age} for transaction (?:of producer {producer}|{transaction})",
    ],
    "processes": [f"{{broker}} {STATE}"],
    "card": [
        f"^broker {{broker}} {STATE}",
        "port {port}",
        "^leads {leads} of {partitions} partitions",
        "{connections} clients?",
        "^in {bytes_in}/s",
        "^out {bytes_out}/s",
        "^lag {replica_lag}(?: rec)?",
        "^disk {size}(?: in {segments} segments)?",
        "^{topic} {size} {segments} seg",
        FAULT,
        USAGE,
        LAST_END,
        "{broker_trend}",
        "{change}",
    ],
    "partitions": [
        "^partitions {user_partitions}",
        "^PARTITION LEADER ISR HIGH-WM REC/S$",
        r"^broker \d size lag$",
        "^{partition} {leader} {isr} {high_watermark} {appends}",
        "^{role} {size} {replica_lag}",
        r"^\+ {topic} {partitions} partitions(?: {under_replicated} under-replicated)?",
    ],
    "group lag": [
        "^{group} {partial_lag} or more",
        "^{group} {lag}(?: {outlook})?",
        *REASONS,
    ],
    "consumer groups": [
        "^consumer groups {groups}",
        r"^GROUP STATE MEMBERS LAG LAST \d MIN SCALE READS/s CATCHES UP WHY$",
        rf"^{{group}} {{group_state}} {{members}} {LAG} \S+ {{reads}}"
        "(?: (?:in )?{catch_up_time}| {outlook})?",
        *REASONS,
    ],
    "group": [
        "^group {group}$",
        "^state {group_state} {members} members? group coordinator: broker {group_coordinator}"
        " protocol: {protocol}(?: assignor: {assignor})?",
        f"^lag {LAG}",
        "^catches up in {catch_up_time}",
        "^catches up {outlook}: (?:it )?{outlook}(?: than producers write)?",
        "^catches up it {outlook}(?: with the producers)?",
        "^catches up {outlook}(?<=not known).*",
        "^catches up it has {no_commit} committed an offset yet",
        "^why",
        "^MEMBER, PARTITION COMMITTED LOG END LAG READS/s$",
        rf"^(?:{{group}} …\w+ at {ADDRESS}|{{no_members}} member) {{partitions}} partitions"
        f" {LAG} {{reads}}",
        "^{partition} {committed} {high_watermark} {lag} {reads}",
        *REASONS,
    ],
}
"""The phrases of each part of the text. A part of the TUI has the name of its box."""

PARTS_WITHOUT_WITNESS = {
    "events": "They tell of the past, in steps of the servers that no client sees.",
    "outage": "It sums up events, with times that are too short for a client to measure here.",
    "load": "It shows what the producer of `kcluster load` measures, which is off in this sweep.",
    "legend": "It explains symbols and keys.",
}

WITHOUT_WITNESS = {
    "The sweep in `test_advice.py` follows the advice, and tries what it says of requests.": [
        "^(?:next|then): .*",
        "kcluster .*",
        "waiting for the end of fault 1",
        "^requests may also fail because of fault 1",
        "^without the coordinator, no leader is elected and no ISR changes",
        "^new idempotent producers may wait.*",
    ],
    "Bars, their SCALE and their span only draw a figure beside them, or its past.": [
        r"last \d+ s",
        r"0 to \S+, last \d min",
    ],
    "It counts the rows that have no room. The page of groups has them all.": [
        r"^group lag(?: \+\d more(?: \(\d not known\))?)?",
    ],
    "It counts the lines that `status` prints, and these are compared.": [
        r"\d+ (?:problem|warning)s?",
    ],
    "Only the broker has seen the file before it repaired it, or the error of its write.": [
        r"^broker \d: .*",
        r"\d+ findings? on disk(?:: see the warnings among the events)?",
        r"\S+: write to \S+: ENOSPC",
    ],
    "The witness finds the files by this path, so a wrong one fails all their figures.": [
        r"/\S+/(?:coordinator|broker-\d)$",
    ],
    "It names pages and keys.": [
        "^Overview Topics Groups Events Faults Learn",
        "/ filter .*",
        "I shows them",
        "G groups",
        "! details",
        "r start l log",
    ],
}
"""For each reason, the texts that are not compared."""
