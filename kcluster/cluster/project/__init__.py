"""This package reads and applies the cluster in kcluster.toml (docs/guides/project.md).

tables           what each table may have
file             reads and checks the file, and finds the line of a mistake
initial_content  chooses the files and options that a start or a reset applies
plan             finds the changes that a cluster needs for them, and carries them out
schemas          parses and registers the schemas of a file
seed_records     checks and writes the records of a file
export           writes the tables for an existing cluster
start_options    stores what a cluster was started with, so that a reset can restore it
"""
