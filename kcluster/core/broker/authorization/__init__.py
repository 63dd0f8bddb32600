"""Authorization decides what clients may do. A broker imports it only in a cluster with ACLs.

required_permissions  the permissions that each API needs: begin here
authorizer            enforces them, for every request before its handler, and for every response
client                what one client may do
"""
