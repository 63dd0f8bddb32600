"""This package sends and reads the records of `kcluster produce` and `kcluster consume`.

transport_and_errors  opens the connection, and turns error codes into errors for the user
decoded_check         compares the schema ids of an import with the target's registry
produce_input         reads the lines of `produce`, and refuses a wrong format
target_topic          compares the topic of `produce` with its name and its records
sender                sends records, and counts those that are written
consume_conflicts     lists the options of `consume` that exclude or need each other
consume_session       decides what `consume` reads, at which rate, and when it ends
output_pipe           keeps a group from committing once the reader of a pipe has gone
consume_share         reads as a member of a share group
consume_masked        masks the records of `consume`, with the rules and the checks of `copy`
"""
