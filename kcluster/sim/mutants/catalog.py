"""All mutants, and the command that measures how soon a simulation notices each of them.

A mutant puts a historical bug back into the code. A simulation that runs with it must fail.

    python -m kcluster.sim.mutants [NAME ...]     count the seeds until each mutant is caught
                              --markdown          print the result as a table
                              --pin FILE          write down the cheapest seed for each mutant
                              --pin FILE --lost   only for mutants that their seed in FILE misses

The exit status is 1 when a mutant is never caught: then the simulation does not reach the
situation, or the invariants are too weak. `BUGS` lists the bugs that broke each invariant in Kafka
or another system. Each of them is one of the mutants, or is listed in `INEXPRESSIBLE` with the
reason why it cannot occur in kcluster.
"""

from __future__ import annotations

import argparse
import json
import sys
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import cache
from multiprocessing import get_context
from pathlib import Path
from statistics import median

from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.cluster import NotReached, StepLimit
from kcluster.sim.mutants.controller import CONTROLLER_MUTANTS
from kcluster.sim.mutants.files import FILE_MUTANTS
from kcluster.sim.mutants.group import GROUP_MUTANTS
from kcluster.sim.mutants.ledger import LEDGER_MUTANTS
from kcluster.sim.mutants.log import LOG_MUTANTS
from kcluster.sim.mutants.mutant import Mutant, RequiredClientCounts
from kcluster.sim.mutants.replication import REPLICATION_MUTANTS
from kcluster.sim.mutants.share import SHARE_MUTANTS
from kcluster.sim.mutants.streams import STREAMS_MUTANTS
from kcluster.sim.mutants.transaction import TRANSACTION_MUTANTS
from kcluster.sim.parent_watch import exit_with_parent
from kcluster.sim.simulation import Simulation

MUTANTS = REPLICATION_MUTANTS | CONTROLLER_MUTANTS | LOG_MUTANTS | FILE_MUTANTS | LEDGER_MUTANTS
ALL_MUTANTS = MUTANTS | GROUP_MUTANTS | TRANSACTION_MUTANTS | SHARE_MUTANTS | STREAMS_MUTANTS

STARTS = (1, 1001, 2001)
SEEDS_MAX = 1000

BUGS: dict[str, tuple[str, ...]] = {
    "INV-1": ("KIP-101", "KAFKA-1211"),
    "INV-2": ("KAFKA-7128",),
    "INV-3": ("KAFKA-6361", "KIP-279"),
    "INV-4": ("KAFKA-13091",),
    "INV-5": ("KAFKA-3978", "KAFKA-9491", "KAFKA-9196", "KAFKA-14704"),
    "INV-6": ("KAFKA-15583",),
    "INV-7": ("KIP-320", "KAFKA-7395", "KAFKA-7164", "KAFKA-13141"),
    "INV-8": ("KAFKA-7415", "KAFKA-10706", "KAFKA-10432", "KAFKA-7897", "KAFKA-20961"),
    "INV-9": ("KIP-497", "KAFKA-8836", "KAFKA-13916", "KAFKA-14144"),
    "INV-10": ("KIP-380", "KIP-903", "KAFKA-7235", "KAFKA-14617", "KAFKA-15221"),
    "INV-11": ("KIP-966",),
    "INV-14": ("KAFKA-6683", "KAFKA-9892", "KAFKA-12153"),
    "INV-15": ("KAFKA-7866", "KAFKA-10778"),
    "INV-16": ("KAFKA-9807",),
    "INV-17": ("KAFKA-10533", "KAFKA-12460", "KAFKA-13968", "NATS #7556"),
    "INV-18": ("KAFKA-3968",),
    "INV-19": ("etcd #20418",),
    "REP-2": ("KAFKA-6361",),
    "TXN-1": ("KAFKA-17754", "Redpanda #6018"),
    "TXN-2": ("KAFKA-5131", "KAFKA-10080"),
    "TXN-3": ("Redpanda #3036", "Redpanda #10671", "KAFKA-7866"),
    "TXN-4": ("KAFKA-5376", "KAFKA-13727"),
    "TXN-5": ("KAFKA-6119", "KAFKA-9600"),
    "TXN-6": ("KAFKA-12671", "KAFKA-14884"),
    "TXN-7": ("KAFKA-5351", "KAFKA-7519", "KAFKA-9749", "KAFKA-16352", "KAFKA-19999"),
    "TXN-8": ("KAFKA-9666", "KAFKA-19367", "KAFKA-20090"),
    "TXN-10": ("KAFKA-8351", "KAFKA-14055"),
    "TXN-14": ("KAFKA-9144",),
    "SHR-1": ("KAFKA-18084", "KAFKA-19954"),
    "SHR-2": ("KAFKA-19476",),
    "SHR-3": ("KAFKA-18494", "KAFKA-20742"),
    "SHR-4": ("KAFKA-19476",),
    "SHR-5": ("KAFKA-19476",),
    "SHR-6": ("KAFKA-19555",),
    "SHR-7": ("KAFKA-17796",),
    "SHR-8": ("KAFKA-20910",),
    "SHR-9": ("KAFKA-19953", "KAFKA-19950"),
    "SHR-10": ("KAFKA-19567",),
    "SHR-11": ("KAFKA-17351",),
    "SHR-12": ("KAFKA-19695",),
    "STR-1": ("KAFKA-19233",),
    "STR-2": ("KAFKA-19779",),
    "STR-3": ("KAFKA-20254",),
    "STR-4": ("KAFKA-20442",),
    "STR-5": ("KAFKA-20899",),
}
"""The bugs that broke each invariant or rule in Kafka or another system."""

INEXPRESSIBLE = {
    "KAFKA-14704": "a follower receives a high watermark only with pushed records, and nothing is "
    "pushed to it before it has truncated",
    "KAFKA-7897": "there is one message format, and every log has an epoch cache",
    "KAFKA-9807": "one thread reads and moves the high watermark and the last stable offset",
    "KAFKA-15221": "a position belongs to a stream, and a stream to one incarnation of its "
    "follower; the notice of the next incarnation closes the stream before the leader proposes "
    "an ISR",
    "KAFKA-12460": "the metadata log has one writer and no followers, so it is never truncated",
    "KAFKA-13968": "brokers write no snapshots of the metadata",
    "KAFKA-10080": "a state may be stored twice: the coordinator does so before responding to a "
    "repeated EndTxn",
    "KAFKA-13727": "compaction removes all records of aborted transactions, so a compacted segment "
    "needs no transaction index",
    "KAFKA-14055": "compaction does not read the keys of markers",
    "KAFKA-16352": "each decided transaction has an object of its own, so the end of one cannot "
    "remove another",
    "KAFKA-3968": "a state machine only requests that a file is synced; the disk that carries this "
    "out also syncs the directory, and its tests check that",
}


@dataclass(frozen=True, slots=True)
class MutantDetection:
    """How a simulation noticed a mutant."""

    by: str
    """The id of the violated invariant or rule, "convergence", names of anomalies, or the type of
    an exception."""
    steps: int
    """The steps that the simulation had made by then."""
    detail: str


def detect_mutant(mutant: Mutant, seed: int) -> MutantDetection | None:
    """Run one simulation with the mutant. Return None when it notices nothing."""
    with mutant.apply_temporarily():
        return _run_and_detect(seed, mutant.client_counts)


@cache
def passes_unmutated(seed: int, client_counts: RequiredClientCounts) -> bool:
    """Whether the seed passes without any mutant. A seed that fails by itself proves nothing."""
    return _run_and_detect(seed, client_counts) is None


def _run_and_detect(seed: int, client_counts: RequiredClientCounts) -> MutantDetection | None:
    simulation = Simulation(seed, **client_counts._asdict(), is_for_mutant=True)
    try:
        result = simulation.run()
    except InvariantViolated as violated:
        by = violated.rule
        detail = str(violated)
    except NotReached as missing:
        by = "convergence"
        detail = str(missing)
    except StepLimit as limit:
        by = "steps without end"
        detail = str(limit)
    except Exception as error:
        if not is_caused_by_mutant(error):
            raise
        by = f"{type(error).__name__} in a core"
        detail = str(error)
    else:
        unexpected_errors = ["unexpected client error"] if result.unexpected_errors else []
        by = ", ".join([*result.anomalies.counts, *unexpected_errors])
        detail = str(result)
    return MutantDetection(by, simulation.cluster.scheduler.steps, detail) if by else None


def is_caused_by_mutant(error: Exception) -> bool:
    """Return whether the error shows that the injected bug (the mutant) made kcluster's code fail.
    Otherwise the mutant itself is broken and nothing was tested: its signature does not fit the
    function that it replaces, or it raises the error itself."""
    raised_in = traceback.extract_tb(error.__traceback__)[-1].filename
    return not isinstance(error, TypeError) and Path(raised_in).parent != Path(__file__).parent


@dataclass(frozen=True, slots=True)
class SeedSearchResult:
    """The result of trying one seed after another until a simulation catches a mutant."""

    name: str
    seeds: int
    """The number of seeds that were tried."""
    seed: int
    """The last seed that was tried."""
    catch: MutantDetection | None
    """None when no seed caught the mutant."""


def find_seed_catching_mutant(name: str, start: int, seeds_max: int) -> SeedSearchResult:
    for seed in range(start, start + seeds_max):
        mutant = ALL_MUTANTS[name]
        detection = detect_mutant(mutant, seed)
        if detection is not None and passes_unmutated(seed, mutant.client_counts):
            return SeedSearchResult(name, seed - start + 1, seed, detection)
    return SeedSearchResult(name, seeds_max, start + seeds_max - 1, None)


def _process_pool(processes: int) -> ProcessPoolExecutor:
    return ProcessPoolExecutor(processes, get_context("spawn"), initializer=exit_with_parent)


def run_seed_searches(
    names: Sequence[str], starts: Sequence[int], seeds_max: int, processes: int
) -> Iterator[tuple[Mutant, list[SeedSearchResult]]]:
    """Yield the searches for each mutant, in the order of `names`, as soon as they have ended."""
    with _process_pool(processes) as pool:
        running = [
            [pool.submit(find_seed_catching_mutant, name, start, seeds_max) for start in starts]
            for name in names
        ]
        for name, futures in zip(names, running, strict=True):
            yield ALL_MUTANTS[name], [future.result() for future in futures]


def _format_seed_count(searches: Sequence[SeedSearchResult]) -> str:
    """The median number of seeds, or how many searches never caught the mutant."""
    if missed := sum(search.catch is None for search in searches):
        return f"{missed} of {len(searches)} never"
    return f"{median(search.seeds for search in searches):g}"


def format_inapplicable_bug(bug: str) -> str:
    return f"- {bug}: {INEXPRESSIBLE[bug]}."


def format_result(
    mutant: Mutant, searches: Sequence[SeedSearchResult], *, is_markdown: bool
) -> str:
    seeds = _format_seed_count(searches)
    detectors = "; ".join(dict.fromkeys(search.catch.by for search in searches if search.catch))
    bugs = ", ".join(mutant.bugs) or "-"
    if is_markdown:
        cells = (f"`{mutant.name}`", mutant.description, mutant.breaks, bugs, seeds, detectors)
        return f"| {' | '.join(cells)} |"
    return f"{mutant.name:32} {seeds:>12}  {mutant.breaks:26} {bugs:24} {detectors}"


def cheapest_seeds(searches: Iterable[SeedSearchResult]) -> dict[str, dict[str, int]]:
    """For each mutant, the seed that catches it in the fewest steps."""
    cheapest: dict[str, dict[str, int]] = {}
    for search in searches:
        best = cheapest.get(search.name)
        if search.catch is not None and (best is None or search.catch.steps < best["steps"]):
            cheapest[search.name] = {"seed": search.seed, "steps": search.catch.steps}
    return cheapest


def mutants_with_stale_seeds(
    names: Sequence[str], pinned: Mapping[str, Mapping[str, int]], processes: int
) -> list[str]:
    """Return the mutants that their stored (pinned) seed no longer detects. That happens because
    any change of a state machine changes how a seed runs."""
    pinned_names = [name for name in names if name in pinned]
    seeds = [pinned[name]["seed"] for name in pinned_names]
    with _process_pool(processes) as pool:
        caught = pool.map(is_caught, pinned_names, seeds)
        return [name for name, is_still in zip(pinned_names, caught, strict=True) if not is_still]


def is_caught(name: str, seed: int) -> bool:
    return detect_mutant(ALL_MUTANTS[name], seed) is not None


def _write_pinned_seeds(path: Path, searches: Iterable[SeedSearchResult]) -> None:
    pins = json.loads(path.read_text()) if path.exists() else {}
    pins = {name: pin for name, pin in pins.items() if name in ALL_MUTANTS}
    pins |= cheapest_seeds(searches)
    path.write_text(json.dumps(pins, indent=2, sort_keys=True) + "\n")


def _print_line(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    option = parser.add_argument
    option("names", nargs="*", metavar="NAME", help="the mutants to search for (default: all)")
    option("--seeds", type=int, default=SEEDS_MAX, help="the most seeds to try from each start")
    option("--starts", default=",".join(map(str, STARTS)), help="the first seed of each search")
    option("--processes", type=int, default=2, help="how many processes to use")
    option("--markdown", action="store_true", help="print a Markdown table")
    option("--details", action="store_true", help="print how each mutant was noticed")
    option("--pin", type=Path, help="write the seeds that the tests use into this file")
    option("--lost", action="store_true", help="search only for mutants whose pinned seed misses")
    options = parser.parse_args()
    if options.lost and options.pin is None:
        parser.error("--lost needs --pin")
    unknown = [name for name in options.names if name not in ALL_MUTANTS]
    if unknown:
        parser.error(f"unknown mutants: {', '.join(unknown)}")
    starts = [int(start) for start in options.starts.split(",")]
    names = options.names or list(ALL_MUTANTS)
    if options.lost:
        names = mutants_with_stale_seeds(
            names, json.loads(options.pin.read_text()), options.processes
        )
    if options.markdown:
        _print_line("| mutant | what goes wrong | breaks | was | seeds | caught by |")
        _print_line("|---|---|---|---|---|---|")
    all_results: list[SeedSearchResult] = []
    for mutant, searches in run_seed_searches(names, starts, options.seeds, options.processes):
        _print_line(format_result(mutant, searches, is_markdown=options.markdown))
        if options.details:
            for search in searches:
                detail = search.catch.detail if search.catch else "nothing"
                _print_line(f"    seed {search.seed}: {detail}")
        all_results += searches
        if options.pin is not None:
            _write_pinned_seeds(options.pin, all_results)
    if options.markdown and not options.names:
        _print_line("\nThese bugs cannot occur in the design of kcluster:\n")
        for bug in INEXPRESSIBLE:
            _print_line(format_inapplicable_bug(bug))
    return 0 if all(search.catch is not None for search in all_results) else 1
