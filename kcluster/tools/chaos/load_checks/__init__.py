"""These checkers compare what a load has sent with what the replicas hold and the readers received.

load                gives a finished load to the checkers, and builds its report: begin here
replicas            reads the batches of each replica
records             finds lost, duplicated and reordered records
transactions        checks what consumers with read_committed received
share_groups        checks what the members of a share group received
client_hazards      finds what brokers can see of the mistakes of a program of the user
check_result        the anomalies, and where they are
anomaly_causes      the cause of each anomaly, from the journal of the cluster
fault_periods       what was broken when, from the same journal
timeline_marks      how the cluster reacted, from the same journal
"""
