"""Quotas limit how many bytes, and how much request time, each client may use per second.

Begin with `quotas.py`, which finds a client's quotas and throttles it. `rate.py` measures rates.
"""
