"""Samples what the nodes and the follower use, and judges whether it keeps growing.

A restart hides a leak. So only the second half of a run is judged, in which no process ends. After
a warm-up, that time is cut in thirds. A figure keeps growing if its median in the last third is
above the first third's by more than a tolerance, and is still rising.
"""

import contextlib
import os
import re
import time
from collections import defaultdict
from pathlib import Path
from statistics import median
from typing import NamedTuple

from machine import Machine
from soak.archive import FOLLOWER, Archive
from soak.cluster import HISTORY_BYTES, MIB, Cluster
from soak.verdict import Result, Verdict, judge
from soak.worker import Worker

CLAIM = "nothing keeps growing"
SAMPLE_SECONDS = 5
# The history, the log and the archive reach their limits in this time.
WARM_UP_SECONDS = 600
# Each third then has several checkpoints and bases.
JUDGED_SECONDS = 900


class Measure(NamedTuple):
    """Something that could grow, and by how much it may."""

    name: str
    tolerance: float
    # Growth up to this figure is intended.
    limit: float = 0


MEMORY = Measure("memory, MiB", 8)
FILES = Measure("open files", 6)
THREADS = Measure("threads", 3)
LOG = Measure("log, MiB", 4)
# A node reclaims unused space in these files only from 64 MiB on (src/store/README.md). The file
# that it is filling takes up to 16 MiB more.
VALUES = Measure("value files, MiB", 4, limit=64 + 16 + 2 * HISTORY_BYTES / MIB)
# The checkpoint's file grows in segments of 8 MiB, and has up to six before sled reuses the first
# (src/store/README.md). The node's reserve takes 16 MiB, and its small files less than one.
OTHER_DISK = Measure("other files, MiB", 8, limit=6 * 8 + 16 + 1)
# The archive has three or four bases, and each holds the history.
ARCHIVE = Measure("archive, MiB", 4 + HISTORY_BYTES / MIB)


class Growth(Worker):
    """Keeps the samples, and also writes them to `samples.csv`."""

    def __init__(self, machine: Machine, cluster: Cluster, archive: Archive) -> None:
        super().__init__("the sampler", SAMPLE_SECONDS)
        self._machine = machine
        self._directories = {node.name: cluster.data(node) for node in cluster.nodes}
        self._archive = archive.directory
        self._began = time.monotonic()
        self._judged_from = float("inf")
        self._series: dict[tuple[str, Measure], list[float]] = defaultdict(list)

    def begin_judging(self) -> None:
        """From now on, no node and no follower is restarted."""
        self._judged_from = time.monotonic() + WARM_UP_SECONDS

    def step(self) -> None:
        """Takes one sample of everything."""
        now = time.monotonic()
        with (self._machine.directory / "samples.csv").open("a") as file:
            for (who, measure), value in self._sample().items():
                file.write(f'{now - self._began:.0f},{who},"{measure.name}",{value:.1f}\n')
                if now >= self._judged_from:
                    self._series[who, measure].append(value)

    def verdict(self) -> Verdict:
        """Judges the samples. Call it after `finish`."""
        if self.faults:
            return judge(CLAIM, self.faults, "")
        seconds = time.monotonic() - self._judged_from
        if seconds < JUDGED_SECONDS:
            minutes = 2 * (WARM_UP_SECONDS + JUDGED_SECONDS) // 60
            return Verdict(CLAIM, Result.UNKNOWN, f"too short to judge: needs over {minutes}m")
        faults = []
        rows: dict[Measure, list[str]] = defaultdict(list)
        for (who, measure), values in self._series.items():
            first, middle, last = medians_of_thirds(values)
            figures = f"{who} {first:.0f} {middle:.0f} {last:.0f}"
            rows[measure].append(figures)
            if keeps_growing(measure, first, middle, last):
                faults.append(f"{measure.name}: {figures}")
        lines = [f"the medians in each third of the last {seconds / 60:.0f} minutes:"]
        lines += [f"{measure.name}: {', '.join(row)}" for measure, row in rows.items()]
        return judge(CLAIM, faults, "\n".join(lines))

    def _sample(self) -> dict[tuple[str, Measure], float]:
        sample: dict[tuple[str, Measure], float] = {}
        for who in (*self._directories, FOLLOWER):
            if pid := self._machine.pid(who):
                sample |= {(who, measure): value for measure, value in process_use(pid).items()}
        for who, directory in self._directories.items():
            sample[who, LOG] = disk_mib(directory / "log")
            sample[who, VALUES] = disk_mib(directory / "state" / "values")
            sample[who, OTHER_DISK] = disk_mib(directory) - sample[who, LOG] - sample[who, VALUES]
        if self._archive.exists():
            sample[FOLLOWER, ARCHIVE] = disk_mib(self._archive)
        return sample


def medians_of_thirds(values: list[float]) -> tuple[float, float, float]:
    """Medians ignore the peaks of checkpoints and events."""
    third = max(len(values) // 3, 1)
    return median(values[:third]), median(values[third:-third] or values), median(values[-third:])


def keeps_growing(measure: Measure, first: float, middle: float, last: float) -> bool:
    """Whether a figure has grown by more than its tolerance, and has not leveled off."""
    has_grown = last > max(first + measure.tolerance, measure.limit)
    return has_grown and last > middle + measure.tolerance / 4


def process_use(pid: int) -> dict[Measure, float]:
    """Returns what a process uses, or nothing if it has just ended."""
    try:
        fields = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
        return {
            # This leaves out the program's own pages, which the system loads and drops at will.
            MEMORY: (int(fields["RssAnon"]) + int(fields["VmSwap"])) / 1024,
            FILES: len(os.listdir(f"/proc/{pid}/fd")),
            THREADS: int(fields["Threads"]),
        }
    except (OSError, KeyError):
        return {}


def disk_mib(directory: Path) -> float:
    """Returns the space of the files in a directory, which may change meanwhile."""
    blocks = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += Path(parent, name).stat().st_blocks
    return blocks * 512 / MIB
