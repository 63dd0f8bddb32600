"""Chooses the trials and their input, and runs them in parallel.

trial_runner    runs the trials and the sweeps in parallel
confirmation    makes the reference that confirms a loss, if possible while the run still waits
schedule        estimates how long they take, and chooses their order
trial_planning  chooses the trials, and divides the input around the fault of each
record_kinds    sorts the input into kinds that the program may treat differently
tracing         learns the requests that one record causes, which are the fault points
sweeps          fails one fault point after the other
"""
