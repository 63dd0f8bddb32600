"""This package has Kafka's everyday scripts, as front ends on `Admin`, `Producer` and `Consumer`.

Their defaults, effects, exit codes and data are those of the tools of Apache Kafka 4.4.
docs/reference/scripts.md lists the differences, and `make test-java` compares the two.

    catalog      the names of the scripts, also of those that kcluster lacks
    replacements chooses and fills in the command that replaces a script that kcluster lacks
    launchers    writes the programs with these names that `kcluster env --scripts` puts on the PATH
    script       a script's table of options, and the parser of its command line: begin here
    clients      reads the properties of a client, and connects it
    patterns     chooses topics by a regular expression
    console      what the console producer and consumer share. `line_reader` parses the lines of the
                 producer, and `formatter` and `deserializers` make those of the consumer
    group_*      the parts of `consumer_groups`: its tables, and the changes of offsets

Each other file is one script, and has it as `SCRIPT`.
"""
