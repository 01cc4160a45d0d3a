"""Compares Quorate with etcd and Redis, as docs/reference/benchmarks.md describes.

Only one store runs at a time. An interrupted run resumes where it has stopped. When all parts are
complete, the figures go into that page, its picture and its JSON file, and into the README.
"""

import argparse
import hashlib
import json
import os
import platform
import re
import shutil
import signal
import sys
import time
from importlib.metadata import version
from pathlib import Path
from typing import Any

import plot
import tables
from generators import tool
from parts import PARTS
from results import ETCD, INSTALL, REDIS, RELEASE, Results, Sample
from stores import BenchError, Store, output, written_mib
from width import runner
from width.sizes import Draw

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/benchmarks.md"
WIDTH = "width"
ALL_PARTS = [*PARTS, WIDTH]


def parse() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="benches/side_by_side/run", description=__doc__)
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help=f"{', '.join(ALL_PARTS)}; by default all")
    add("--install", required=True, help="the binary of `cargo install`")
    add("--release", help="also measure the binary of `cargo xtask release binary`")
    add("--etcd", default="etcd", help="with etcdctl and etcdutl beside it; by default on the PATH")
    add("--commit", default="HEAD", help="what the binaries were built from; by default HEAD")
    add("--rounds", type=int, help="by default 1 to 5, depending on the part")
    add("--seconds", type=int, default=1, help="the length of the shortest loads; by default 1")
    add("--rows", nargs="+", metavar="ROW", help="of `width`: names, their beginnings, or patterns")
    add("--seed", type=int, default=1, help="draws the sizes and keys of `width`; by default 1")
    add("--scale", type=float, default=1, help="multiplies those sizes, for a trial")
    add("--again", action="store_true", help="discard what is saved of these parts or rows")
    add("--saved", type=Path, default=tool("rounds.json"), help="the file to resume from")
    options = parser.parse_args()
    for part in set(options.parts) - set(ALL_PARTS):
        parser.error(f"{part} is not one of {', '.join(ALL_PARTS)}")
    if options.seconds < 1 or (options.rounds is not None and options.rounds < 1):
        parser.error("--rounds and --seconds must be at least 1")
    if not 0 < options.scale <= 1:
        parser.error("--scale must be above 0, and at most 1")
    options.parts = options.parts or ([WIDTH] if options.rows else ALL_PARTS)
    options.stores = stores_of(options)
    return options


def installed(program: str) -> str:
    """Returns the full path of a program."""
    path = shutil.which(program)
    if path is None:
        raise BenchError(f"{program} is not installed: see {PAGE.relative_to(ROOT)}")
    return os.path.abspath(path)


def stores_of(options: argparse.Namespace) -> dict[str, Store]:
    """Finds the stores, and fails early if a program is missing that the parts need."""
    commands = {
        INSTALL: [installed(options.install), "etcd"],
        ETCD: [installed(options.etcd)],
        REDIS: [installed("redis-server")],
    }
    if options.release:
        commands[RELEASE] = [installed(options.release), "etcd"]
    tools = ["h2load", "node", "redis-benchmark", "redis-cli"]
    if WIDTH in options.parts:
        beside_etcd = Path(commands[ETCD][0]).with_name
        tools += ["age", "openssl", str(beside_etcd("etcdctl")), str(beside_etcd("etcdutl"))]
    for program in tools:
        installed(program)
    return {name: Store(name, command) for name, command in commands.items()}


def version_of(program: str) -> str:
    """Returns the first version number that a program prints."""
    return str(re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0])


def npm_version(package: str) -> str:
    """Returns the version of a package that the script `run` has installed."""
    return str(json.loads(tool(f"node_modules/{package}/package.json").read_bytes())["version"])


def digest(program: str) -> str:
    """Identifies a binary."""
    return hashlib.sha256(Path(program).read_bytes()).hexdigest()


def describe(options: argparse.Namespace) -> dict[str, Any]:
    """Returns all that must be the same for the rounds of one measurement."""
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {
        "commit": output("git", "-C", ROOT, "rev-parse", "--short=8", options.commit).strip(),
        "processor": models[0] if models else platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "linux": ".".join(platform.release().split(".")[:2]),
        "seconds": options.seconds,
        "seed": options.seed,
        "scale": options.scale,
        "sha256": {
            name: digest(store.command[0])
            for name, store in options.stores.items()
            if store.is_quorate
        },
        "versions": {
            "Quorate": version_of(options.install),
            "etcd": version_of(options.etcd),
            "Redis": version_of("redis-server"),
            "h2load": version_of("h2load"),
            "Python": platform.python_version(),
            "aetcd": version("aetcd"),
            "redis-py": version("redis"),
            "BullMQ for Python": version("bullmq"),
            "Node.js": version_of("node"),
            "etcd3": npm_version("etcd3"),
            "BullMQ": npm_version("bullmq"),
        },
    }


def resume(options: argparse.Namespace) -> Results:
    """Returns the saved rounds that still count."""
    saved = options.saved
    setup = describe(options)
    if not saved.exists() or (options.again and set(options.parts) == set(ALL_PARTS)):
        return Results(setup, [])
    results = Results.read(saved)
    if changed := [name for name, it in setup.items() if results.setup.get(name) != it]:
        raise BenchError(
            f"the rounds in {saved} differ in {', '.join(changed)}: remove that file to start over"
        )
    if options.again:
        results.samples = [it for it in results.samples if it.part not in options.parts]
    if options.again and WIDTH in options.parts:
        again = {row.name for row in runner.select(options.rows)}
        results.comparisons = [it for it in results.comparisons if it.row not in again]
    return results


def turns(options: argparse.Namespace, part: str) -> list[tuple[int, str]]:
    """Returns each round's stores, in an order that shifts from round to round."""
    stores = [name for name in PARTS[part].stores if name in options.stores]
    rounds = range(options.rounds or PARTS[part].rounds)
    return [(n + 1, stores[(n + k) % len(stores)]) for n in rounds for k in range(len(stores))]


def measure(options: argparse.Namespace, part: str, results: Results) -> None:
    """Runs the turns that are missing, and saves the results after each."""
    for number, name in turns(options, part):
        if results.has(part, number, name):
            continue
        began = time.monotonic()
        for load, figures in PARTS[part].turn(options.stores[name], options.seconds):
            short = {figure: round(value, 3) for figure, value in figures.items()}
            results.samples.append(Sample(part, number, name, load, short))
        results.write(options.saved)
        print(f"{part}, round {number}, {name}: {time.monotonic() - began:.0f} s", file=sys.stderr)


def measure_width(options: argparse.Namespace, results: Results) -> None:
    """Runs the chosen rows that are missing, and saves the results after each."""
    draw = Draw(options.seed, options.scale)
    work = runner.missing(runner.select(options.rows), draw, results)
    for comparison in runner.compare(work, options.stores, draw):
        results.comparisons.append(comparison)
        results.write(options.saved)


def is_complete(options: argparse.Namespace, results: Results) -> bool:
    """Whether every part and row is measured, at its full size."""
    has_rounds = all(results.has(part, *turn) for part in PARTS for turn in turns(options, part))
    has_rows = not runner.missing(runner.ROWS, Draw(options.seed), results)
    return has_rounds and has_rows and options.scale == 1


def publish(results: Results) -> None:
    """Writes the figures wherever the project shows them."""
    results.write(PAGE.with_suffix(".json"))
    plot.draw(results).savefig(PAGE.with_suffix(".png"))
    for page in (PAGE, ROOT / "README.md"):
        page.write_text(tables.filled(page.read_text(), results))
    print(f"All parts are complete, and are in README.md and {PAGE.relative_to(ROOT)}.")


def main() -> None:
    """Measures the chosen parts, and prints their tables."""
    options = parse()
    # An exit unwinds, and so stops the stores.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # This fails early if the data would not be on a disk.
    written_mib()
    results = resume(options)
    for part in options.parts:
        if part == WIDTH:
            measure_width(options, results)
        else:
            measure(options, part, results)
        for block in tables.BLOCKS[part]:
            print(f"\n{block(results)}\n", flush=True)
    if is_complete(options, results):
        publish(results)


if __name__ == "__main__":
    try:
        main()
    except BenchError as error:
        sys.exit(f"side_by_side: {error}")
