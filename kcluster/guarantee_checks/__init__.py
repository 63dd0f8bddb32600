"""This package checks a cluster's correctness, without I/O, for simulations and `kcluster load`.

What the processes do, compared after every event of a simulation
    invariants      the committed records and the replicas of each partition: begin here
    elections, deletions, producers, transaction_rules, compacted, ownership
                    the invariants about one subject each
    share_states, share_deliveries
                    the rules of share groups: what is committed, and what leaders deliver
    streams_groups  the rules of streams groups, in their committed records
    committed_records
                    the committed records of one partition
    observations    the data that these checks get about logs and replicas

What clients sent and received
    anomalies       lost, duplicated and reordered records, under the names that Jepsen gives them
    history         the sends and polls in which `anomalies` searches
    groups          the same for the members of consumer groups
    losses          compares the losses in the ledger with those that have happened
"""
