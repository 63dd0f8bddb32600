"""The simulator runs the state machines of `core` with a simulated network, disk and clock.

Begin with `simulation`, which runs one seed. docs/internals/simulator.md explains how to use the
simulator.

The simulated cluster
    cluster                     processes, network and supervisor, all driven by one seed
    state_machines, process, world  creates the real state machines, and carries out their turns
    network, disk, scheduler    what replaces ZeroMQ, the disk and the clock
    compactors                  the compactor processes
    ledger                      the ledger of all brokers, in memory

What happens in it
    random_options              draws the cluster, its load and its faults from the seed
    clients/                    producers, consumers, members of groups, and an administrator
    admin_changes               changes of topics, settings, partitions and quotas
    faults, disk_faults, file_faults, leader_faults
                                inject general faults, disk faults, deleted and old files, and
                                faults aimed at leaders and followers
    old_leader, unclean_elections, destruction
                                short runs on a separate cluster, which may lose records
    liveness_phase              a last phase in which one disk stays slow
    state_checks/               what is checked during a run, and at its end

Runs
    trial, runner, worker, results, parent_watch     one seed, and many seeds in worker processes
    shrink                      finds the fewest faults that make a seed fail
    mutants/                    historical bugs that can be put back
"""
