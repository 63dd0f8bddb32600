"""Measures what a schema registry adds to the start time and the memory (PSS) of a cluster.

The starts with and without a registry take turns. With --before, so do those of another checkout.

On the machine of docs/internals/benchmarks.md, a registry adds 0.1 s to the start, and 16 MiB to
the 69 MiB of all processes of a cluster. With one schema of each format, it adds 31 MiB. These are
medians.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path

import psutil

from kcluster.registry.client import RegistryClient
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.find import running_cluster

SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "A", "fields": [{"name": "a", "type": "int"}]}),
    "JSON": json.dumps({"type": "object", "properties": {"a": {"type": "integer"}}}),
    "PROTOBUF": 'syntax = "proto3"; message A { int32 a = 1; }',
}


def processes(cluster: ClusterFile) -> list[psutil.Process]:
    supervisor = psutil.Process(cluster.supervisor_pid)
    return [supervisor, *supervisor.children(recursive=True)]


def pss_mib(measured: list[psutil.Process]) -> float:
    return float(sum(process.memory_full_info().pss for process in measured)) / (1 << 20)


def measure(checkout: Path, *options: str) -> dict[str, float]:
    name = f"cost-{os.getpid()}"

    def kcluster(*words: str) -> None:
        command = [sys.executable, "-m", "kcluster.cli.main", *words, "-c", name]
        environment = os.environ | {"PYTHONPATH": str(checkout)}
        subprocess.run(command, cwd=checkout, env=environment, check=True, capture_output=True)

    begin = time.monotonic()
    kcluster("up", "-d", "--ephemeral", "--any-port", *options)
    try:
        figures = {"start s": time.monotonic() - begin}
        cluster = running_cluster(name)
        figures["MiB"] = pss_mib(processes(cluster))
        if cluster.registry_url:
            with RegistryClient(cluster.registry_url) as client:
                client.request("PUT", "/config", {"compatibility": "FULL"})
                figures["MiB with its topic"] = pss_mib(processes(cluster))
                for kind, text in SCHEMAS.items():
                    body = {"schema": text, "schemaType": kind}
                    client.request("POST", f"/subjects/{kind}/versions", body)
                    figures[f"MiB after {kind}"] = pss_mib(processes(cluster))
            registry = next(
                process for process in processes(cluster) if process.name() == "kc-registry"
            )
            figures["MiB of the registry"] = pss_mib([registry])
        return figures
    finally:
        kcluster("down")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--before", type=Path, help="another checkout of kcluster")
    options = parser.parse_args()
    here = Path(__file__).parents[3]
    kinds = {"without": (here, []), "with": (here, ["--schema-registry"])}
    if options.before:
        kinds["before"] = options.before, []
    results: dict[str, list[dict[str, float]]] = {kind: [] for kind in kinds}
    for _ in range(options.rounds):
        for kind, (checkout, words) in kinds.items():
            results[kind].append(measure(checkout, *words))
    for kind, runs in results.items():
        for figure in runs[0]:
            values = [run[figure] for run in runs]
            print(
                f"{kind:<8} {figure:<19} median {statistics.median(values):7.2f}"
                f"  from {min(values):.2f} to {max(values):.2f}"
            )


if __name__ == "__main__":
    main()
