"""This package has `kcluster test-app`: does a program lose, duplicate or reorder records?

The program runs twice without faults, and then once for each trial, each time on a new cluster.
Each run records a history, and the checker in `program_checks/` judges the histories without any
process. It also works during a run: from the history so far, `program_checks/waiting.py` decides
how long the run waits.

    plan --> engine --> scheduling --> scenario_steps --> runs <--> checker --> report --> printing
                                                           |
                                           the program --> proxies --> its databases and services

The package has these words of its own:

reference   a run without faults; the checker looks up there what an input should give
portion     a part of the input that the program gets at once
result      a record, a request to the HTTP sink, a row of a table, or a line of --state
output      a topic, the HTTP sink, a table or the state: a place with results
row         a result that later input or a repetition changes
profile     what the first two references show of the program
scenario    one kind of failure, such as `hold-one`
trial       a scenario together with its target: a topic, a dependency or the commits
point       one request of one record, at which a fault can strike
sweep       the runs that make one point after the other fail in the same way
history     all that has happened in a run, without any judgement
ledger      which input records of a run are required, optional or forbidden
account     the reason for each result of a run; what has none is the remainder
obstacle    why a run does not show that the program has withstood its fault
finding     a loss, a duplicate or another problem, as the report names it

Its parts are:

engine                 runs the references, then the trials, and reports the verdict: begin here
plan                   what the user has asked for, and the records of the input files
scheduling/            chooses the trials and their input, and runs them in parallel
scenario_steps/        which fault each scenario triggers, and at which moment
runs/                  runs the program on one cluster, and records the history
proxies/               makes the requests to databases and HTTP services fail
request_shapes/        tells these requests apart
dependency_addresses/  finds the host, the port and the passwords in the address of a dependency
postgres/              gives each run a copy of the user's PostgreSQL database, and reads its tables
program_checks/        the checker: the histories, and the pure functions from them to a verdict
report                 the outcome as one value, which is also the JSON output
printing/              the progress, and the outcome as text, JUnit XML and HTML
"""
