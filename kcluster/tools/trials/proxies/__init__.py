"""Stands between the program and its databases and HTTP services, and makes their requests fail.

dependencies        the databases and HTTP services of a run, with their relays
dependency_options  reads the options that name a dependency, and checks its address
relay               the TCP relay to a dependency, which holds, resets or refuses on demand
request_selector    picks the request of a fault point, and its repetitions
http_sink           the HTTP service of --http-sink, whose requests are results
"""
