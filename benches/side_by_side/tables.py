"""Turns the results into the tables of the manual's page and the paragraph of the README."""

import re
from collections.abc import Callable
from itertools import product

from layout import paragraph, rounded, table
from results import ETCD, INSTALL, PEAK, REDIS, RELEASE, Figures, Results, middle
from width import summary

OPERATIONS = ("put", "get")


def ratio(ours: list[Figures], theirs: list[Figures], figure: str = "per_second") -> str:
    """Divides the median of Quorate's rounds by that of a peer's."""
    return rounded(middle(ours, figure) / middle(theirs, figure))


def speed(rounds: list[Figures]) -> str:
    """Shows the median rate, with the p99 latency if it was measured."""
    latency = f", {rounded(middle(rounds, 'p99_ms'))} ms" if "p99_ms" in rounds[0] else ""
    return rounded(middle(rounds)) + latency


def compared(ours: list[list[Figures]], theirs: list[Figures]) -> list[str]:
    """Returns a cell for the peer, and one with the ratio for each build."""
    return [speed(theirs), *(f"{speed(it)}, **{ratio(it, theirs)}**" for it in ours)]


def loads_of(results: Results, part: str) -> list[str]:
    """Returns the operations of a part, in the order of their measurement."""
    return list(dict.fromkeys(it.load.operation for it in results.samples if it.part == part))


def setup(results: Results) -> str:
    """Describes the machine and the programs."""
    about = results.setup
    versions = ", ".join(f"{name} {version}" for name, version in about["versions"].items())
    return paragraph(
        f"Commit {about['commit']}, on {about['cores']} cores ({about['processor']}) with "
        f"{about['memory_gib']} GiB, under Linux {about['linux']}. Versions: {versions}."
    )


def peaks(results: Results) -> str:
    """Compares Quorate's own protocol with etcd's best."""
    rows = []
    for operation, in_flight in product(OPERATIONS, (1, 64, PEAK)):
        ours = [results.native(build, operation, in_flight) for build in results.builds]
        theirs = results.best(ETCD, operation, in_flight)
        rows.append([operation, f"{in_flight:,}", *compared(ours, theirs)])
    return table(["", "in flight", ETCD, *results.builds], rows)


def spread(results: Results) -> str:
    """Shows the slowest and the fastest round of each peak."""

    def cell(store: str, operation: str) -> str:
        rates = [it["per_second"] for it in results.native(store, operation, PEAK)]
        return f"{rounded(min(rates))} to {rounded(max(rates))}"

    stores = (ETCD, *results.builds)
    rows = ([it, *(cell(store, it) for store in stores)] for it in OPERATIONS)
    return table([f"the rounds with {PEAK:,} in flight", *stores], rows)


def redis(results: Results) -> str:
    """Compares three nodes of Quorate with one Redis."""
    rows = []
    for in_flight in (1, 64, PEAK):
        ours = [results.native(build, "put", in_flight) for build in results.builds]
        rows.append([f"{in_flight:,}", *compared(ours, results.best(REDIS, "put", in_flight))])
    return table(["puts in flight", "one Redis", *results.builds], rows)


def etcd_api(results: Results) -> str:
    """Compares the stores under the same clients of etcd's API."""
    rows = []
    for generator, in_flight in (("h2load", 1), ("h2load", PEAK), ("Go client", PEAK)):
        for operation in OPERATIONS:
            theirs, *ours = (
                results.best(store, operation, in_flight, generator=generator)
                for store in (ETCD, *results.builds)
            )
            rows.append([f"{generator}, {operation}", f"{in_flight:,}", *compared(ours, theirs)])
    return table(["", "in flight", ETCD, *results.builds], rows)


def clients(results: Results) -> str:
    """Compares Quorate's clients on Quorate with etcd's usual clients on etcd."""
    languages = (("Python", "quorate", "aetcd"), ("Node.js", "quorate-client", "etcd3"))
    rows = []
    for (language, own, usual), tasks, operation in product(languages, (1, 100), OPERATIONS):
        load = {"operation": operation, "in_flight": tasks}
        ours = [results.only("clients", build, generator=own, **load) for build in results.builds]
        theirs = results.only("clients", ETCD, generator=usual, **load)
        rows.append([f"{language}, {operation}", str(tasks), *compared(ours, theirs)])
    return table(["", "tasks", ETCD, *results.builds], rows)


def costs(results: Results, part: str, first: str, figures: dict[str, str]) -> str:
    """Compares figures of which less is better."""
    rows = []
    for (figure, name), load in product(figures.items(), loads_of(results, part)):
        theirs, *ours = (
            results.only(part, store, operation=load) for store in (ETCD, *results.builds)
        )
        cells = (f"{rounded(middle(it, figure))}, **{ratio(it, theirs, figure)}**" for it in ours)
        rows.append([name, load, rounded(middle(theirs, figure)), *cells])
    return table(["", first, ETCD, *results.builds], rows)


def equal_work(results: Results) -> str:
    """Compares what the stores spend on the same puts."""
    figures = {
        "cpu_us_per_put": "CPU time for a put, µs",
        "written_kib_per_put": "written to disk for a put, KiB",
        "memory_mib": "memory, MiB",
    }
    parts = [costs(results, "equal-work", "puts a second", figures)]
    for load in loads_of(results, "equal-work"):
        theirs, ours = (
            middle(results.only("equal-work", it, operation=load)) for it in (ETCD, INSTALL)
        )
        if abs(ours - theirs) > theirs / 10:
            text = (
                f"At {load}, the work was not equal, because the machine did not keep the pace. "
                f"etcd took {rounded(theirs)} puts a second, and Quorate {rounded(ours)}. "
                "A higher rate lowers the cost of each put."
            )
            parts.append(paragraph(text))
    return "\n\n".join(parts)


def large_store(results: Results) -> str:
    """Compares the memory and the restart of a full node."""
    figures = {"memory_mib": "memory, MiB", "restart_s": "a restart, s"}
    return costs(results, "large-store", "data", figures)


def by_store(results: Results, part: str, first: str, cell: Callable[[list[Figures]], str]) -> str:
    """Lays out a row for each store, and a column for each load."""
    loads = loads_of(results, part)
    rows = (
        [store, *(cell(results.only(part, store, operation=load)) for load in loads)]
        for store in (ETCD, INSTALL)
    )
    return table([first, *loads], rows)


def failover(results: Results) -> str:
    """Shows how long writes pause."""

    def cell(rounds: list[Figures]) -> str:
        return f"{middle(rounds, 'pause_s'):.2f} s ({max(it['pause_s'] for it in rounds):.2f} s)"

    return by_store(results, "failover", "median pause (longest)", cell)


def distance(results: Results) -> str:
    """Shows how long a call takes between distant nodes."""
    return by_store(results, "distance", "median, ms", lambda it: rounded(middle(it, "p50_ms")))


def headline(results: Results) -> str:
    """Writes the README's paragraph."""

    def leads(build: str, generator: str) -> list[str]:
        ours = (results.best(build, it, PEAK, generator=generator) for it in OPERATIONS)
        theirs = (results.best(ETCD, it, PEAK) for it in OPERATIONS)
        return list(map(ratio, ours, theirs))

    puts, gets = (rounded(middle(results.native(INSTALL, it, PEAK))) for it in OPERATIONS)
    own, grpc = leads(INSTALL, "quorate bench"), leads(INSTALL, "h2load")
    about = results.setup
    text = (
        f"With three nodes and the load on {about['cores']} cores, the build of `cargo install` "
        f"peaks at {puts} synced puts or {gets} linearizable gets a second. That is **{own[0]} "
        f"times the puts and {own[1]} times the gets** of etcd {about['versions']['etcd']} at its "
        f"best. Through etcd's own API, the ratios are {grpc[0]} and {grpc[1]}."
    )
    if RELEASE in results.builds:
        release = " and ".join(leads(RELEASE, "quorate bench"))
        text += f" The release's binary, over Quorate's protocol, reaches {release}."
    return paragraph(f"{text} {summary.headline(results)}")


#: What each part of the measurement adds to the page. A block has the name of its function.
BLOCKS: dict[str, list[Callable[[Results], str]]] = {
    "peaks": [setup, headline, peaks, spread, redis, etcd_api],
    "clients": [clients],
    "equal-work": [equal_work],
    "failover": [failover],
    "distance": [distance],
    "large-store": [large_store],
    "width": [summary.subjects, summary.losses, summary.growth],
}


def filled(page: str, results: Results) -> str:
    """Replaces what is between each pair of `begin` and `end` comments that names a block."""
    for block in (block for blocks in BLOCKS.values() for block in blocks):
        begin, end = (f"<!-- {edge}: {block.__name__} -->" for edge in ("begin", "end"))
        page = re.sub(f"(?s){begin}.*?{end}", f"{begin}\n\n{block(results)}\n\n{end}", page)
    return page
