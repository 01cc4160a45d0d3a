"""Judges the comparisons, and sums them up for the manual's page and the README."""

from collections import defaultdict
from collections.abc import Callable, Iterable

from layout import paragraph, rounded, table
from results import REDIS, Comparison, Results

NODES, CLIENT, WALL = FIGURES = ("nodes", "client", "wall time, beside Redis")
#: By these interfaces, one program of this benchmark is the client of both stores.
SAME_CLIENT = ("grpc", "json", "http")
NOT_MEASURED = "This run has not measured these rows."


def ratios(it: Comparison) -> dict[str, float]:
    """Returns the figures by which a comparison is judged: Quorate's divided by the peer's."""
    if it.peer == REDIS:
        return {WALL: it.ours.wall / it.theirs.wall}
    pairs = {NODES: (it.ours.nodes, it.theirs.nodes)}
    if not it.row.endswith(SAME_CLIENT):
        pairs[CLIENT] = (it.ours.client, it.theirs.client)
    return {name: ours / theirs for name, (ours, theirs) in pairs.items() if ours and theirs}


def counts(comparisons: Iterable[Comparison], figure: str) -> list[int]:
    """Counts the ratios of at most 0.5, the others of at most 1, and those above."""
    found = [0, 0, 0]
    for it in comparisons:
        if ratio := ratios(it).get(figure):
            found[(ratio > 0.5) + (ratio > 1)] += 1
    return found


def grouped(results: Results, name: Callable[[Comparison], str]) -> dict[str, list[Comparison]]:
    """Groups the comparisons, in the order of their rows' names and their sizes."""
    groups = defaultdict(list)
    for it in sorted(results.comparisons, key=lambda it: (it.row, it.size)):
        groups[name(it)].append(it)
    return groups


def title(row: str) -> str:
    """Names a row on the page, where its whole name would look like that of a source file."""
    feature, _, interface = row.rpartition(".")
    return f"`{feature}` by `{interface}`"


def line(it: Comparison) -> str:
    """Shows all figures of a comparison."""
    ours, theirs = vars(it.ours), vars(it.theirs)
    costs = ", ".join(f"{name} {rounded(ours[name])} / {rounded(theirs[name])}" for name in ours)
    judged = ", ".join(f"{name} {rounded(ratio)}" for name, ratio in ratios(it).items())
    return f"{it.row} {it.size:,}: {judged} (µs for each {it.unit}: {costs})"


def subjects(results: Results) -> str:
    """Counts the ratios of each subject."""
    if not results.comparisons:
        return NOT_MEASURED

    def cell(found: list[int]) -> str:
        return " / ".join(map(str, found)) if any(found) else ""

    groups = grouped(results, lambda it: it.row.partition(".")[0])
    rows = (
        [subject, *(cell(counts(group, figure)) for figure in FIGURES)]
        for subject, group in {**groups, "**all**": results.comparisons}.items()
    )
    return table(["at most 0.5 / at most 1 / above 1", *FIGURES], rows)


def losses(results: Results) -> str:
    """Lists the rows with a ratio above 1 at either size, the worst first."""
    lost = []
    for row, group in grouped(results, lambda it: it.row).items():
        cells = [title(row), "; ".join(f"{it.size:,}" for it in group)]
        for figure in FIGURES:
            found = (ratios(it)[figure] for it in group if figure in ratios(it))
            cells.append("; ".join(f"**{rounded(it)}**" if it > 1 else rounded(it) for it in found))
        if (worst := max(max(ratios(it).values()) for it in group)) > 1:
            lost.append((worst, cells))
    if not lost:
        return "No row loses." if results.comparisons else NOT_MEASURED
    return table(["row", "sizes", *FIGURES], (cells for _, cells in sorted(lost, reverse=True)))


def growth(results: Results) -> str:
    """Names the rows in which a unit costs Quorate over twice as much at the larger size."""
    grown = []
    for row, group in grouped(results, lambda it: it.row).items():
        small, large = (it.ours.nodes + it.ours.client for it in (group[0], group[-1]))
        if large > 2 * small:
            grown.append(f"{title(row)} ({rounded(large / small)} times)")
    if not grown:
        return "No row exceeds it." if results.comparisons else NOT_MEASURED
    return paragraph(f"These rows exceed it: {', '.join(grown)}.")


def headline(results: Results) -> str:
    """Writes the README's sentence."""
    half, less, more = counts(results.comparisons, NODES)
    total = half + less + more
    if not total:
        return ""
    return (
        f"In {half} of {total} measurements of single features, the nodes need at most half of "
        f"etcd's CPU time. In {more}, they need more than etcd."
    )
