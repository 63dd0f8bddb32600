"""The simulator. It runs the state machines of `core` with a simulated network, disk and clock.

Begin with `simulation`, which runs one seed. docs/simulator.md explains how to use the simulator.

The simulated cluster
    cluster                     processes, network and supervisor, all driven by one seed
    cores, process, world       creates the real state machines, and carries out their turns
    network, disk, scheduler    what replaces ZeroMQ, the disk and the clock
    compactors                  the compactor processes

What happens in it
    options                     draws the cluster, its load and its faults from the seed
    clients, consumer           producers and consumers
    *group*, consumer_group_members
                                members of consumer groups
    transaction*                producers with transactional ids
    share_groups, share_members members of share groups, and their administrator
    admin, changes              changes of topics, settings, partitions and quotas
    faults, disk_faults, role_faults

What is checked
    watch, turn_checks          pass each change of state to the checks of `kcluster.check`
    share_watch                 does the same with the requests and states of share groups
    verdict, peek               the checks after the last fault
    rare                        counts rare states, to see whether the seeds reach them

Runs
    trial, runner, worker, results, starter     one seed, and many seeds in worker processes
    shrink                      finds the fewest faults that make a seed fail
    mutant, mutants, *_mutants  historical bugs that can be put back; `mutants` measures how soon a
                                simulation notices each of them
"""
