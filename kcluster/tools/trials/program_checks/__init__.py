"""The checker of `kcluster test-app`: pure functions from the histories of runs to a verdict.

    profile = learn_profile(options, references)     once, from the first two runs without faults
    run     = check(history, profile, references)    for each run of a trial
    report  = judge(histories)                       both together, for all runs

This package has no clock, no process and no cluster, so tests can give it any history.

Two files can say yes. All others give them evidence, or explain a no.

account          accepts a result, if it has a reason: begin here
decision         says whether the command passes

history          what has happened in one run
options          what the user has asked for, and the input records
results          a result and its fields, and the kinds of findings
fault_points     the targets of faults, and the requests of a record at which they strike
scenarios        the table of scenarios; a trial is a scenario and a target
profile          what the runs without faults show of the program
expected_output  learns which fields of an output vary, and how to compare it
agreed_values    learns what the references agree on in the fields that vary
tables           makes the rows of tables comparable: initial rows, generated ids and foreign keys
batches          divides a result that holds a batch into its elements
batch_inference  learns which lists are batches
ledger           says of each input record whether it is required, optional or forbidden
dead_letters     finds the input records that dead letters name
repetition       learns what the program does when a record takes effect twice
evidence         what the account of one output may rely on
run_comparison   collects that evidence for each output of a run
comparison       turns an account into findings
attribution      finds missing results that a run without faults lacks too
ordering         finds results that are all there, but in another order
waiting          the rule that says whether a run waits, restarts the program, or ends
refusals         the requests that the brokers have refused without a fault
check            judges the history of one run
diagnosis        chooses the cause of a finding
causes           the causes, and what has to be true to remove each
libraries        recognises the program's client libraries and its framework
fixes            the settings and calls that make a change in each of them
verdict          makes the report of all runs, and says which bugs they cannot find
"""
