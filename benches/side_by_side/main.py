"""Compares two builds of Quorate with etcd and Redis, as docs/reference/benchmarks.md describes.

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

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/benchmarks.md"


def parse() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="benches/side_by_side/run", description=__doc__)
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all")
    add("--install", required=True, help="the binary of `cargo install`")
    add("--release", required=True, help="the binary of `cargo xtask release binary`")
    add("--etcd", default="etcd", help="by default the one on the PATH")
    add("--commit", default="HEAD", help="what both binaries were built from; by default HEAD")
    add("--rounds", type=int, help="by default 1 to 5, depending on the part")
    add("--seconds", type=int, default=1, help="the length of the shortest loads; by default 1")
    add("--again", action="store_true", help="discard the saved rounds of these parts")
    options = parser.parse_args()
    for part in set(options.parts) - set(PARTS):
        parser.error(f"{part} is not one of {', '.join(PARTS)}")
    if options.seconds < 1 or (options.rounds is not None and options.rounds < 1):
        parser.error("--rounds and --seconds must be at least 1")
    programs = [options.install, options.release, options.etcd, "h2load", "node"]
    for program in (*programs, "redis-server", "redis-benchmark", "redis-cli"):
        if shutil.which(program) is None:
            parser.error(f"{program} is not installed: see {PAGE.relative_to(ROOT)}")
    options.parts = options.parts or list(PARTS)
    return options


def version_of(program: str) -> str:
    """Returns the first version number that a program prints."""
    return str(re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0])


def digest(program: str) -> str:
    """Identifies a binary."""
    return hashlib.sha256(Path(shutil.which(program) or program).read_bytes()).hexdigest()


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
        "sha256": {INSTALL: digest(options.install), RELEASE: digest(options.release)},
        "versions": {
            "Quorate": version_of(options.install),
            "etcd": version_of(options.etcd),
            "Redis": version_of("redis-server"),
            "h2load": version_of("h2load"),
            "Python": platform.python_version(),
            "aetcd": version("aetcd"),
            "Node.js": version_of("node"),
            "etcd3": json.loads(tool("node_modules/etcd3/package.json").read_bytes())["version"],
        },
    }


def resume(options: argparse.Namespace, saved: Path) -> Results:
    """Returns the saved rounds that still count."""
    setup = describe(options)
    if not saved.exists() or (options.again and set(options.parts) == set(PARTS)):
        return Results(setup, [])
    results = Results.read(saved)
    if changed := [name for name, it in setup.items() if results.setup.get(name) != it]:
        raise BenchError(
            f"the rounds in {saved} differ in {', '.join(changed)}: remove that file to start over"
        )
    if options.again:
        results.samples = [it for it in results.samples if it.part not in options.parts]
    return results


def turns(options: argparse.Namespace, part: str) -> list[tuple[int, str]]:
    """Returns each round's stores, in an order that shifts from round to round."""
    stores = PARTS[part].stores
    rounds = range(options.rounds or PARTS[part].rounds)
    return [(n + 1, stores[(n + k) % len(stores)]) for n in rounds for k in range(len(stores))]


def measure(options: argparse.Namespace, part: str, results: Results, saved: Path) -> None:
    """Runs the turns that are missing, and saves the results after each."""
    commands = {
        INSTALL: [options.install, "etcd"],
        RELEASE: [options.release, "etcd"],
        ETCD: [options.etcd],
        REDIS: ["redis-server"],
    }
    for number, name in turns(options, part):
        if results.has(part, number, name):
            continue
        began = time.monotonic()
        for load, figures in PARTS[part].turn(Store(name, commands[name]), options.seconds):
            short = {figure: round(value, 3) for figure, value in figures.items()}
            results.samples.append(Sample(part, number, name, load, short))
        results.write(saved)
        print(f"{part}, round {number}, {name}: {time.monotonic() - began:.0f} s", file=sys.stderr)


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
    saved = tool("rounds.json")
    results = resume(options, saved)
    for part in options.parts:
        measure(options, part, results, saved)
        for block in tables.BLOCKS[part]:
            print(f"\n{block(results)}\n", flush=True)
    if all(results.has(part, *turn) for part in PARTS for turn in turns(options, part)):
        publish(results)


if __name__ == "__main__":
    try:
        main()
    except BenchError as error:
        sys.exit(f"side_by_side: {error}")
