"""The harnesses, fakes and sample data that tests share, in folders named like the tests."""
