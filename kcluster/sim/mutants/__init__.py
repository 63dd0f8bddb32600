"""A mutant puts a historical bug back, to show that a simulation notices it.

`python -m kcluster.sim.mutants` measures how soon each of them is noticed.

    mutant      replaces functions of kcluster while a mutant is applied: begin here
    catalog     all mutants, and the command
    controller, log, replication, group, share, streams, transaction
                the mutants of one subject each
"""
