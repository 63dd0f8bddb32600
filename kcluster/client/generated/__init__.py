"""The public methods that wait, written out so that `help`, editors and type checkers see them.

There is one file for each client. `python -m tests.client.generate` writes them from the generators
`_waiting_*` of the classes `*Calls`, and from the operations of `client_core`.
"""
