"""This package reads and applies the cluster in kcluster.toml (docs/guides/project.md).

tables     what each table may have
file       reads and checks the file, and finds the line of a mistake
apply      creates in a running cluster what it lacks of the file
export     writes the tables for an existing cluster
origin     remembers in the directory of a cluster to what a reset returns it
"""
