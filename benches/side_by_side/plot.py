#!/usr/bin/env python3
"""Draws throughput against latency from the JSON of `side_by_side`: plot.py RESULTS PICTURE."""

import argparse
from pathlib import Path

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter, StrMethodFormatter

from results import ETCD, INSTALL, PEAK, REDIS, RELEASE, Results, middle

TITLES = {"put": "Synced puts", "get": "Linearizable gets"}
IN_FLIGHT = (1, 64, PEAK)
# Okabe and Ito's colours, which colour-blind readers can tell apart. The markers differ too.
STYLES = {
    INSTALL: ("Quorate, install", "#0072b2", "o"),
    RELEASE: ("Quorate, release", "#009e73", "^"),
    ETCD: ("etcd", "#d55e00", "s"),
    REDIS: ("Redis (one node)", "#777777", "x"),
}


def draw_panel(axes: Axes, results: Results, operation: str) -> None:
    """Draws one line for each store, with a point for the medians of each load."""
    for store, (label, colour, marker) in STYLES.items():
        points = [results.native(store, operation, count) for count in IN_FLIGHT]
        if all(points):
            rates = [middle(rounds) for rounds in points]
            latencies = [middle(rounds, "p99_ms") for rounds in points]
            axes.loglog(rates, latencies, color=colour, marker=marker, label=label)
    for axis in (axes.xaxis, axes.yaxis):
        axis.set_major_formatter(StrMethodFormatter("{x:,g}"))
        axis.set_minor_formatter(NullFormatter())
    axes.set_xlabel("requests per second")
    axes.grid(alpha=0.3)


def draw(results: Results) -> Figure:
    """Draws one panel for each operation."""
    figure = Figure(figsize=(10, 4.4), dpi=110, layout="constrained")
    panels = figure.subplots(1, len(TITLES), sharey=True, squeeze=False)[0]
    for axes, (operation, title) in zip(panels, TITLES.items(), strict=True):
        draw_panel(axes, results, operation)
        axes.set_title(title)
    panels[0].set_ylabel("p99 latency in ms")
    figure.legend(
        *panels[0].get_legend_handles_labels(), loc="outside lower center", ncols=len(STYLES)
    )
    counts = ", ".join(map(str, IN_FLIGHT))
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
        figure = draw(Results.read(args.results))
    except (OSError, ValueError, KeyError, TypeError) as error:
        parser.error(f"{args.results} is not a file that `side_by_side` wrote: {error!r}")
    figure.savefig(args.picture)


if __name__ == "__main__":
    main()
