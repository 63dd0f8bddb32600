"""This package has the commands, each in the file with its name unless it is listed here.

brokers         start-broker, stop-broker, restart-broker, pause-broker, resume-broker, add-broker
clusters        down, purge, forget, ls, version
dump            dump-segment
elect           elect-leaders
group_ls_alias  groups
kill            kill-broker
remove          remove-broker

`framework.loader.MODULES` has that list for the loader. These files are parts of other commands:

acl_rules       turns the options of `acl` into ACLs and filters
chaos_run       chaos run
cleanup         topic cleanup
offsets         topic offsets, topic trim
top_web         top --web
"""
