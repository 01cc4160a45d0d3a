#!/usr/bin/env python3
"""Draws throughput against latency from the JSON of `side_by_side`: plot.py RESULTS PICTURE."""

import argparse
import json
from pathlib import Path
from statistics import median
from typing import TypedDict

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter, StrMethodFormatter


class Round(TypedDict):
    """One round of one load on one store."""

    per_second: float
    p99_ms: float


class Load(TypedDict):
    """The rounds of one load, by the store's name."""

    operation: str
    outstanding: int
    stores: dict[str, list[Round]]


TITLES = {"put": "Synced puts", "get": "Linearizable gets"}
# Okabe and Ito's colours, which colour-blind readers can tell apart. The markers differ too.
STYLES = {
    "Quorate": ("#0072b2", "o"),
    "etcd": ("#d55e00", "s"),
    "ZooKeeper": ("#009e73", "^"),
    "NATS KV": ("#cc79a7", "D"),
    "Valkey": ("#e69f00", "v"),
    "Redis": ("#777777", "x"),
}
LABELS = {"Redis": "Redis (one node)"}


def draw_panel(axes: Axes, loads: list[Load]) -> None:
    """Draws one line for each store, with a point for the medians of each load."""
    for store, (colour, marker) in STYLES.items():
        points = [load["stores"][store] for load in loads if store in load["stores"]]
        if points:
            rates = [median(it["per_second"] for it in rounds) for rounds in points]
            latencies = [median(it["p99_ms"] for it in rounds) for rounds in points]
            axes.loglog(
                rates, latencies, color=colour, marker=marker, label=LABELS.get(store, store)
            )
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter(StrMethodFormatter("{x:,g}"))
        axis.set_minor_formatter(NullFormatter())
    axes.set_xlabel("requests per second")
    axes.grid(alpha=0.3)


def draw(loads: list[Load]) -> Figure:
    """Draws one panel for each operation."""
    figure = Figure(figsize=(10, 4.4), dpi=110, layout="constrained")
    panels = figure.subplots(1, len(TITLES), sharey=True, squeeze=False)[0]
    for axes, (operation, title) in zip(panels, TITLES.items(), strict=True):
        draw_panel(axes, [load for load in loads if load["operation"] == operation])
        axes.set_title(title)
    panels[0].set_ylabel("p99 latency in ms")
    figure.legend(
        *panels[0].get_legend_handles_labels(), loc="outside lower center", ncols=len(STYLES)
    )
    counts = ", ".join(str(count) for count in sorted({load["outstanding"] for load in loads}))
    figure.suptitle(
        f"Requests in flight: {counts}. Lower and further right is better.", fontsize="medium"
    )
    return figure


def main() -> None:
    """Reads the results and saves the picture."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path)
    parser.add_argument("picture", type=Path)
    args = parser.parse_args()
    try:
        figure = draw(json.loads(args.results.read_bytes()))
    except (OSError, ValueError, KeyError, TypeError) as error:
        parser.error(f"{args.results} is not a file that `side_by_side --json` wrote: {error!r}")
    figure.savefig(args.picture)


if __name__ == "__main__":
    main()
