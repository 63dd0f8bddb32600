"""Log compaction keeps the last record of each key. Begin with `plan.py`.

plan                  in the broker      which log to compact, and which of its segments    -> Job
cleaning              in the compactor   reads the segments and writes `*.cleaned` files
cleaned_transactions  which ones were aborted, and which markers are needed
swap                  in the broker      replaces the segments by these files
job_files             the messages between the two processes
"""
