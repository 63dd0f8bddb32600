"""Mutation testing: `make mutate` puts small mistakes into the code, and sees which tests notice.

`mistakes.py` finds the possible mistakes of a file. `probes.py` learns in which tests a mistake
would make a difference. `forks.py` runs tests in a child process, whose code `patching.py` changes
in memory. `plugin.py` is the plugin of pytest that puts these together.

mutmut is not used, because it leaves out properties, and runs all tests of a function for each
mistake in it. Hundreds of tests pass through most functions of a broker.
"""
