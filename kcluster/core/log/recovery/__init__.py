"""Recovery opens a log after a restart: it decides which parts of the files to check and repair.

Begin with `recovery.py`: it has the steps and the rules.

    files          completes compactions, and deletes what a crash has left
    confirmation   decides which files beside the segments may be trusted
    segments       finds the end of a segment, with or without a check of all batches
    epochs         the leader epoch cache, from its file and from checked batches
"""
