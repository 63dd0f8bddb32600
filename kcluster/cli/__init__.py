"""The command line.

main        finds the module of a command, runs it, and prints errors
output      prints: data to standard output, notes and errors to standard error
parameters  declares options and arguments, and reads their values
options     options that several commands share
login       how commands with --bootstrap connect and sign in
defaults    option values from config files and environment variables

A command is in the file with its name. These are in other files:

kill        kill-broker
brokers     start-, stop-, restart-, pause-, resume- and add-broker
remove      remove-broker
clusters    down, purge, forget, ls, version
dump        dump-segment
elect       elect-leaders
offsets     topic offsets, topic trim
chaos_run   chaos run, ls and show

The remaining files help several commands: `records` for produce and consume, `kafka` for requests
to a broker, `suggest` and `elsewhere` for corrections of wrong command lines, `ahead` for a fast
start of `up`, `scenario` and `scenario_steps` for chaos run, `verdict` for commands with a load.
"""
