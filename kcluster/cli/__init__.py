"""The command line.

main        runs a command, and prints errors
registry    finds the module of a command
output      prints: data to standard output, notes and errors to standard error
parameters  declares options and arguments, and reads their values
options     options that several commands share
login       how commands with --bootstrap connect and authenticate; `registry_login` for --registry
defaults    option values from config files and environment variables
precedence  which cluster a command uses when the command line, variables and files name several
changes     refuses, announces or confirms a change of a cluster that has a saved name

A command is in the file with its name, or in the one that `registry.MODULES` names. These commands
of groups are in other files:

offsets     topic offsets, topic trim
cleanup     topic cleanup
chaos_run   chaos run, ls and show
top_web     top --web
grep        the progress of consume --grep
reading     the limits and the rate of consume; `consume_share` has consume --share

The remaining files help several commands: `records` and `schema_records` for produce and consume,
`kafka` for requests to a broker, `suggest` and `elsewhere` for corrections of wrong command lines,
`ahead` for a fast start of `up`, `scenario` and `scenario_steps` for chaos run, `verdict` for
commands with a load, `copy_report` for what `copy` prints, `configs` for the settings of topics and
groups, `share_group` for the records in flight of share groups.
"""
