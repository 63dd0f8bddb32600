"""Tests a real cluster: writes and reads records during faults, then checks every replica.

The load
    plan            the settings of a load
    load_run        runs a load from its first record to its report
    load            the whole test, step by step: begin here
    writer, reader, client_thread, topic
                    the clients and the topic of the test
    transaction_writer
                    writes in transactions
    share_reader, share_group, deliveries
                    the members of a share group, the group itself, and what they have seen
    workload        keys and values that say which send they belong to
    ledger          the outcome of every send, and the figures of all clients
    latencies, samples, waits
                    latencies, the course of the load over time, time without service
    seen            the records that the readers received
    kills           kills brokers again and again
    leader_ahead    kills a leader while its followers lack its newest records
    published       lets the TUI show the figures and the verdict

Scenarios
    scenario_run    runs a scenario with its load, and returns the report: begin here
    program         starts and ends a program of the user
    scenario        reads the files of scenarios; scenarios/ has those of kcluster
    scenario_steps  runs the commands of a scenario when they are due

The verdict
    load_judge      gives a finished load to the judges, and builds its report: begin here
    replicas        reads the batches of each replica
    judge, transaction_judge, share_judge
                    compare all of these, and find lost, duplicated and reordered records
    verdict         the anomalies, and where they are
    findings        the cause of each, from the journal of the cluster
    faults, marks   what was broken when, and how the cluster reacted, from the same journal
    report          all of this as one value, which is also the JSON output
    last_verdict    stores it for `kcluster chaos report`
    wording, markup, junit, page, chart
                    the report as text, JUnit XML and HTML
"""
