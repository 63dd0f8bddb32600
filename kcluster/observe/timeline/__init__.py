"""Folds the events of a cluster into intervals with causes.

`kcluster why`, the TUI, `kill-broker` and the verdicts of loads all learn from the timeline what
broke, when and why, so they agree. The present state comes from a snapshot, never from the
timeline. `find_obstacle` decides for both whether a partition takes writes. Which records are lost
is known only from the ledger (`core/ledger`).

- Events arrive out of order, except those of one process. So queries go by time, and an event from
  before an interval does not end it.
- After a boot, the timeline shifts the times of events so that they keep rising.
- An interval that was open at a gap explains nothing after it, and an outage with a gap reports no
  effects. A rotation drops only the events about partitions, so processes and faults stay known.
- A timeline belongs to one journal. The TUI builds a new one for each supervisor, so an emptied
  cluster has no past.
- Code reads the fields of events, not their sentences. The only exception is `old_events.py`.

timeline    applies each event once, and finds gaps, boots and stops of the cluster
intervals   the time from one event to another
processes   when each process served nobody
faults      when each fault was active
partitions  the leaders and ISRs of each partition, and when it took no writes
victims     the steps of one process, from a kill, a pause or a fault until it has recovered
outages     which changes belong to which kill, pause or fault
"""
