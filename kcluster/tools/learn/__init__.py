"""The course of `kcluster learn` has lessons that a learner carries out on a real cluster.

lessons/      the lessons, one text file each, in a directory for each language
lesson        what such a file contains
lesson_files  reads and checks the files of a directory
conditions    what a step of a lesson waits for: an event, a state, a command or a key
placeholders  puts the figures of this cluster into the texts
course        the state machine: which lesson is open, and which step was noticed; begin here
progress      stores which lessons a user has finished
commands      runs the commands of a lesson in the background
hold          a worker for lessons, which holds a record of a share group
billing       a program for lessons, which `test-app` tests with the input `orders.txt`
session       all of that on a running cluster, for plain text and tests

`docs/internals/lessons.md` describes the format for people who write lessons. Only `progress`,
`lesson_files`, `commands`, `hold`, `billing` and `session` touch files or processes.
"""
