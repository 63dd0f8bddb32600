"""This package has the commands, each in the file with its name unless its row in
`command_hints.SECTIONS` names another module. These files are parts of other commands:

acl_rules       turns the options of `acl` into ACLs and filters
chaos_run       chaos run
cleanup         topic cleanup
offsets         topic offsets, topic trim
top_web         top --web
"""
