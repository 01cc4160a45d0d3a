"""What the seed of the wide benchmark decides, and how its rows are judged."""

from pathlib import Path

from results import ETCD, REDIS, Comparison, Cost, Results
from width import summary
from width.sizes import Draw

THEIRS = Cost(nodes=10, client=10, wall=10)


def compared(row: str, ours: Cost, size: int = 1, peer: str = ETCD) -> Comparison:
    """Makes a comparison with a peer all of whose figures are 10."""
    return Comparison(row, size, "key", peer, ours, THEIRS)


def test_a_seed_decides_the_sizes_within_a_fifth() -> None:
    """A resumed run finds its rows by their sizes, and one task stays one task."""
    sizes = [Draw(seed).size(1000) for seed in range(100)]
    assert sizes == [Draw(seed).size(1000) for seed in range(100)]
    assert 800 <= min(sizes) < 850 < 1150 < max(sizes) <= 1200
    assert {Draw(seed, scale).size(1) for seed in range(100) for scale in (0.01, 1)} == {1}


def test_a_seed_decides_keys_that_all_differ() -> None:
    """The rows count the keys that they have written."""
    keys = [{draw.key(n) for n in range(1000)} for draw in (Draw(1), Draw(1), Draw(2))]
    assert (len(keys[0]), keys[1]) == (1000, keys[0])
    assert not keys[0] & keys[2]


def test_a_row_is_judged_only_by_figures_that_say_something_about_the_store() -> None:
    """Those are not the time of a client that both stores share, or of a side without a part."""
    ours = Cost(nodes=5, client=20, wall=30)
    assert summary.ratios(compared("a.b.js", ours)) == {summary.NODES: 0.5, summary.CLIENT: 2}
    assert summary.ratios(compared("a.b.grpc", ours)) == {summary.NODES: 0.5}
    assert summary.ratios(compared("a.b.js", ours, peer=REDIS)) == {summary.WALL: 3}
    assert summary.ratios(compared("a.b.cli", Cost(0, 20, 30))) == {summary.CLIENT: 2}


def test_the_summary_counts_each_size_and_lists_every_loss_the_worst_first() -> None:
    """A loss at one size is enough, and so is one of the client alone."""
    comparisons = [
        compared("list.all.grpc", Cost(5, 99, 99)),
        compared("list.all.js", Cost(10, 12, 1)),
        compared("lock.free.grpc", Cost(30, 1, 1), size=1000),
        compared("lock.free.grpc", Cost(4, 1, 1), size=100),
    ]
    results = Results({}, [], comparisons)
    assert summary.subjects(results).splitlines()[2:] == [
        "| list | 1 / 1 / 0 | 0 / 0 / 1 |  |",
        "| lock | 1 / 0 / 1 |  |  |",
        "| **all** | 2 / 1 / 1 | 0 / 0 / 1 |  |",
    ]
    assert summary.losses(results).splitlines()[2:] == [
        "| `lock.free` by `grpc` | 100; 1,000 | 0.40; **3.0** |  |  |",
        "| `list.all` by `js` | 1 | 1.0 | **1.2** |  |",
    ]
    assert summary.growth(results) == "These rows exceed it: `lock.free` by `grpc` (6.2 times)."


def test_saved_comparisons_are_read_back(tmp_path: Path) -> None:
    """An interrupted run resumes from them."""
    results = Results({"seed": 1}, [], [compared("list.all.js", Cost(1, 2, 3))])
    results.write(tmp_path / "saved.json")
    assert Results.read(tmp_path / "saved.json") == results
