"""Client libraries of every language, each in old and new releases, run the same steps.

`make test-clients` runs them against a cluster of its own, and with `KAFKA=HOST:PORT` also against
that Apache Kafka; the results have to be the same (`differences.py` lists those that may differ).

A program is called with the bootstrap addresses and a prefix for its topics and groups. It prints
one JSON object a line:

    {"step": NAME, "result": VALUE}       what a step gave; "error CODE" where Kafka returned one
    {"move": TOPIC, "partition": NUMBER}  asks that another broker leads it, with the old one alive
    {"kill": TOPIC, "partition": NUMBER}  asks for the death of its leader

After the last two the program waits for a line on its standard input: then it is done.

Results hold nothing that differs from run to run. `expected/` has those of Apache Kafka 4.3;
`KCLUSTER_REWRITE=1 make test-clients KAFKA=HOST:PORT` writes them anew, and a person reads the
difference.

Some tests have programs of their own: `test_faults.py` tests what four of the clients do while
requests fail, `test_security.py` lets the last release of each client sign in, and `test_share.py`
has three clients in one share group.
"""
