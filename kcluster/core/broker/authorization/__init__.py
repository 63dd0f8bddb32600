"""What clients may do in a cluster with ACLs. Without ACLs, nothing here is imported.

`needs.py` says which permissions each API needs. `rights.py` is the one place that enforces them,
for every request before its handler, and for every response. `client.py` says what one client may
do.
"""
