"""Weeks of everyday use in twenty minutes: a cluster of its own, and what it holds of the machine.

__main__   the program: rounds until the time is up, then a table of growth
rounds     one round: everyday operations, then a fault while records are written
measure    memory, descriptors, threads, files and disk at one moment
growth     which of these figures grew from the first rounds to the last; pure
"""
