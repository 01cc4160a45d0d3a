"""The arithmetic of the tables, and that the pages show what the committed results say."""

from pathlib import Path

import pytest

from layout import rounded
from results import ETCD, INSTALL, PEAK, RELEASE, Load, Results, Sample, middle
from tables import BLOCKS, filled, ratio

ROOT = Path(__file__).resolve().parents[2]


def rounds(store: str, generator: str, connections: int, *rates: float) -> list[Sample]:
    """Makes the samples of puts at the peak."""
    load = Load("put", generator, PEAK, connections)
    return [Sample("peaks", n, store, load, {"per_second": it}) for n, it in enumerate(rates)]


def test_a_peer_counts_with_the_load_of_its_best_median() -> None:
    """One lucky round does not decide, and Quorate's figure is that of its own protocol."""
    samples = [
        *rounds(ETCD, "h2load", 32, 10, 90, 11),
        *rounds(ETCD, "h2load", 4, 15, 14, 16),
        *rounds(ETCD, "Go client", 4, 21, 20, 19),
        *rounds(INSTALL, "quorate bench", 4, 50, 70, 60),
        *rounds(INSTALL, "h2load", 4, 80, 80, 80),
    ]
    ours, theirs = (Results({}, samples).native(it, "put", PEAK) for it in (INSTALL, ETCD))
    assert (middle(ours), middle(theirs), ratio(ours, theirs)) == (60, 20, "3.0")


def test_figures_show_only_their_significant_digits() -> None:
    """The rounds differ too much for more."""
    figures = (102_449, 366.4, 13.46, 5.26, 0.347, 0)
    assert [rounded(it) for it in figures] == ["102,000", "366", "13", "5.3", "0.35", "0"]


@pytest.mark.parametrize("page", ["README.md", "docs/reference/benchmarks.md"])
def test_a_page_shows_the_committed_results(page: str) -> None:
    """No figure is edited by hand."""
    text = (ROOT / page).read_text()
    assert filled(text, Results.read(ROOT / "docs/reference/benchmarks.json")) == text


def test_a_run_without_the_release_leaves_none_of_its_figures() -> None:
    """The pages show one run, so nothing of an earlier one may stay."""
    results = Results.read(ROOT / "docs/reference/benchmarks.json")
    results.setup["sha256"] = {INSTALL: ""}
    results.samples = [it for it in results.samples if it.store != RELEASE]
    blocks = [block(results) for blocks in BLOCKS.values() for block in blocks]
    assert [text for text in blocks if RELEASE in text] == []
