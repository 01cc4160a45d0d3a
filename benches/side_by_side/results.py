"""The file of results: what was measured on what, and the figures of every round."""

import json
from collections import defaultdict
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

Figures = dict[str, float]

INSTALL, RELEASE, ETCD, REDIS = "install", "release", "etcd", "redis"
#: The requests in flight of the loads that look for a store's peak.
PEAK = 1024


@dataclass(frozen=True)
class Load:
    """What a store is asked to do, and by which program."""

    operation: str
    generator: str
    in_flight: int = 1
    connections: int = 1


@dataclass(frozen=True)
class Sample:
    """One round of one load on one store."""

    part: str
    round: int
    store: str
    load: Load
    figures: Figures


@dataclass(frozen=True)
class Cost:
    """Microseconds for one unit of work. 0 stands for a side that takes no part."""

    #: The CPU time of all nodes.
    nodes: float
    #: The CPU time of the client.
    client: float
    wall: float


@dataclass(frozen=True)
class Comparison:
    """One row of the part `width` at one size, on Quorate and on its peer."""

    row: str
    size: int
    unit: str
    peer: str
    ours: Cost
    theirs: Cost


@dataclass
class Results:
    """All samples of one machine, commit and set of programs, which `setup` describes."""

    setup: dict[str, Any]
    samples: list[Sample]
    comparisons: list[Comparison] = field(default_factory=list)

    @classmethod
    def read(cls, path: Path) -> "Results":
        """Reads what `write` has written."""
        found = json.loads(path.read_bytes())
        samples = [Sample(**{**it, "load": Load(**it["load"])}) for it in found["samples"]]
        comparisons = [
            Comparison(**{**it, "ours": Cost(**it["ours"]), "theirs": Cost(**it["theirs"])})
            for it in found.get("comparisons", [])
        ]
        return cls(found["setup"], samples, comparisons)

    def write(self, path: Path) -> None:
        """Replaces the file at once, so that an interrupted run can resume from it."""
        fields = [f'"setup": {json.dumps(self.setup, indent=1)}']
        for name, items in (("samples", self.samples), ("comparisons", self.comparisons)):
            lines = ",\n".join(json.dumps(asdict(item)) for item in items)
            fields.append(f'"{name}": [\n{lines}\n]')
        draft = path.with_suffix(".new")
        draft.write_text("{" + ",\n".join(fields) + "}\n")
        draft.replace(path)

    @property
    def builds(self) -> list[str]:
        """The builds of Quorate that are measured."""
        return list(self.setup["sha256"])

    def has(self, part: str, number: int, store: str) -> bool:
        """Whether a store has had its turn in this round of a part."""
        return any((it.part, it.round, it.store) == (part, number, store) for it in self.samples)

    def rounds(self, part: str, store: str, **wanted: object) -> list[list[Figures]]:
        """Returns the rounds of each load whose fields have the wanted values."""
        by_load = defaultdict(list)
        for it in self.samples:
            is_wanted = all(getattr(it.load, name) == value for name, value in wanted.items())
            if (it.part, it.store) == (part, store) and is_wanted:
                by_load[it.load].append(it.figures)
        return list(by_load.values())

    def only(self, part: str, store: str, **wanted: object) -> list[Figures]:
        """Returns the rounds of the one load that matches."""
        [rounds] = self.rounds(part, store, **wanted)
        return rounds

    def best(self, store: str, operation: str, in_flight: int, **wanted: object) -> list[Figures]:
        """Returns the rounds of the generator and connections with the highest median rate."""
        loads = self.rounds("peaks", store, operation=operation, in_flight=in_flight, **wanted)
        return max(loads, key=middle, default=[])

    def native(self, store: str, operation: str, in_flight: int) -> list[Figures]:
        """Like `best`, but a build of Quorate counts only with its own protocol."""
        if store in (INSTALL, RELEASE):
            return self.best(store, operation, in_flight, generator="quorate bench")
        return self.best(store, operation, in_flight)


def middle(rounds: list[Figures], figure: str = "per_second") -> float:
    """Returns the median of one figure."""
    return median(it[figure] for it in rounds)
