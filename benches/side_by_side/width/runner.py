"""Runs the rows, on one store at a time."""

import asyncio
import sys
import time
import traceback
from collections import defaultdict
from collections.abc import Iterator
from fnmatch import fnmatch

from results import ETCD, INSTALL, Comparison, Cost, Results
from stores import PATIENCE_SECONDS, BenchError, Store
from width import backups, leases, lists, locks, moves, queues, security, summary, watches, writes
from width.rows import Row
from width.sizes import Draw
from width.target import Target

#: Rows, each with one of its sizes.
Work = list[tuple[Row, int]]

SUBJECTS = (lists, watches, writes, leases, locks, queues, security, backups, moves)
ROWS: list[Row] = [row for subject in SUBJECTS for row in subject.ROWS]


def select(patterns: list[str] | None) -> list[Row]:
    """Returns the rows whose names begin with one of these shell patterns, or all rows."""
    for pattern in patterns or ():
        if not any(fnmatch(row.name, f"{pattern}*") for row in ROWS):
            raise BenchError(f"{pattern} is not among {' '.join(row.name for row in ROWS)}")
    return [row for row in ROWS if any(fnmatch(row.name, f"{it}*") for it in patterns or ["*"])]


def missing(rows: list[Row], draw: Draw, results: Results) -> Work:
    """Returns what the results still lack of these rows."""
    done = {(it.row, it.size) for it in results.comparisons}
    work = ((row, size) for row in rows for size in sorted(set(map(draw.size, row.sizes))))
    return [(row, size) for row, size in work if (row.name, size) not in done]


def by_store(work: Work) -> list[Work]:
    """Groups the work that can share a store: by its data, or else by its subject."""
    groups = defaultdict(list)
    for row, size in work:
        shared = size if row.fixture.fill else row.name.partition(".")[0]
        place = shared if row.fixture.is_shared else (row.name, size)
        groups[row.fixture, row.peer, place].append((row, size))
    return list(groups.values())


def cost_on(target: Target, row: Row, size: int) -> Cost | None:
    """Runs a job. A failure is printed, so that the other rows can go on."""
    # The store may have closed this connection while it was idle.
    target.web.close()
    try:
        outcome = row.job(target, size)
        if isinstance(outcome, Cost):
            return outcome
        return asyncio.run(asyncio.wait_for(outcome, PATIENCE_SECONDS))
    except Exception:
        print(f"{row.name} {size:,} has failed on {target.store.name}:", file=sys.stderr)
        traceback.print_exc(limit=-3)
        return None


def compare(work: Work, stores: dict[str, Store], draw: Draw) -> Iterator[Comparison]:
    """Yields the comparisons that succeed, and then raises an error if any has failed."""
    failed = []
    for group in by_store(work):
        began = time.monotonic()
        first, data_size = group[0]
        costs = []
        for name in (INSTALL, first.peer):
            with first.fixture.running(stores[name], stores[ETCD], draw, data_size) as target:
                costs.append([cost_on(target, row, size) for row, size in group])
        for (row, size), ours, theirs in zip(group, *costs, strict=True):
            if ours and theirs:
                comparison = Comparison(row.name, size, row.unit, row.peer, ours, theirs)
                print(summary.line(comparison), flush=True)
                yield comparison
            else:
                failed.append(row.name)
        print(f"width, from {first.name}: {time.monotonic() - began:.0f} s", file=sys.stderr)
    if failed:
        raise BenchError(f"these rows have failed: {' '.join(dict.fromkeys(failed))}")
