"""Programs that measure a cluster, or use it for minutes to hours. They are not tests.

Run one with `python -m tests.programs.measure.NAME`; `--help` lists its options. They share the
clusters, clients and faults of `tests/live`.
"""
