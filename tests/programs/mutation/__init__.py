"""Mutation testing: `make mutate` puts small mistakes into the code, and sees which tests notice.

`mistakes.py` finds the possible mistakes of a file. `probes.py` learns in which tests a mistake
would make a difference. `forks.py` runs tests in a child process, whose code `patching.py` changes
in memory. `plugin.py` is the plugin of pytest that puts these together.

mutmut is not used, because it leaves out properties, and runs all tests of a function for each
mistake in it. Hundreds of tests pass through most functions of a broker.

The changed code really runs. It gets a home directory of its own, and Python refuses to delete or
replace a file that the tests have not created, but programs that it starts have no such limit. A
survivor can be false if its code runs only at import, in another process, or in a fixture that
tests share.

If a survivor can lose, repeat, reorder or expose a record, or turn a verdict green, write a test.
If it only changes a cost or a harmless boundary, leave it, because a test that restates the code is
worse than none. A survivor does not prove that its line is useless.
"""
