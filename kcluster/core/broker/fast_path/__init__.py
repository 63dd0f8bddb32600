"""The fast path serves requests that a connection repeats, without decoding them again.

repeated_produce    serves Produce requests that differ only in their records
produce_template    the bytes that these requests, and their responses, have in common
repeated_fetch      serves Fetch requests that differ only in their offset
fetch_template      the bytes that these requests, and their responses, have in common
"""
