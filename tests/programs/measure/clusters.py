"""The cluster that a program measures: its own, one that runs, or any other Kafka cluster."""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from kcluster.supervisor_client.find import connect, running_cluster
from tests.support.live.killing import Brokers, KclusterBrokers, PeerBrokers

EXIT_LOST = 11


@contextlib.contextmanager
def own_cluster(brokers: int, options: list[str]) -> Iterator[Brokers]:
    """Start a new cluster, and delete it afterwards. It is not ephemeral, because it would then
    skip the syncs that a peer pays for."""
    name = f"kill-{os.getpid()}"
    kcluster = [sys.executable, "-m", "kcluster.cli.main"]
    up = ["up", "-c", name, "-n", str(brokers), "--any-port", "-d", *options]
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([*kcluster, *up, "--dir", directory], check=True, stdout=subprocess.DEVNULL)
        try:
            with connect(name) as control:
                yield KclusterBrokers(running_cluster(name).bootstrap, control)
        finally:
            for words in (["down"], ["purge", "--confirm", name]):
                subprocess.run([*kcluster, *words, "-c", name], check=False, capture_output=True)


@contextlib.contextmanager
def reach(options: argparse.Namespace, *for_up: str) -> Iterator[Brokers]:
    """A cluster of its own is started with the further options `for_up`."""
    # Also who is told to stop takes the cluster down.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    if options.bootstrap:
        yield PeerBrokers(options.bootstrap, options.peer_script)
    elif options.cluster:
        with connect(options.cluster) as control:
            yield KclusterBrokers(running_cluster(options.cluster).bootstrap, control)
    else:
        extra = [word for pair in options.X for word in ("-X", pair)]
        if options.like_kafka:
            extra += ["--like-kafka", options.like_kafka]
        with own_cluster(options.brokers, [*extra, *for_up]) as brokers:
            yield brokers


def parse(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Add the options that `reach` reads, and parse the command line."""
    parser.add_argument("--brokers", type=int, default=3)
    parser.add_argument("--cluster")
    parser.add_argument("--bootstrap")
    parser.add_argument("--peer-script")
    parser.add_argument("--like-kafka", metavar="VERSION")
    parser.add_argument("-X", action="append", default=[], metavar="key=value")
    options = parser.parse_args()
    if options.bootstrap and not options.peer_script:
        parser.error("--bootstrap needs --peer-script, which kills and starts its brokers")
    return options
