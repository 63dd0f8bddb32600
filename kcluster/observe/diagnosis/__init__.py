"""Says what is wrong with a cluster, and the way back. All commands and the TUI print from it.

problems      `diagnose`, which finds the problems in a snapshot
steps         the commands that end problems, and the order in which they work
availability  which reads and writes fail meanwhile
texts         puts a diagnosis into lines and into errors

No module here does I/O.
"""
