"""This package spells out the public methods that wait, for `help`, editors and type checkers.

There is one file for each client. `python -m tests.programs.generate` writes them from the
generators `_impl_*` of the classes `*Base`, and from the operations of `client_core`.
"""
