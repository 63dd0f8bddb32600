"""A test of a user that needs no cluster."""

import sys
from importlib.machinery import SourceFileLoader


def test_without_a_cluster() -> None:
    loaded = {
        name for name in sys.modules if name.partition(".")[0] in ("kcluster", "zmq", "msgspec")
    }
    assert loaded == {"kcluster", "kcluster.pytest_plugin"}


def test_modules_are_not_rewritten() -> None:
    import kcluster.cluster

    assert type(kcluster.cluster.__loader__) is SourceFileLoader
