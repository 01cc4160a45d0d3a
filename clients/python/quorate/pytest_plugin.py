"""Fixtures that pytest loads automatically."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from . import sync
from .testing import Cluster


@pytest.fixture(scope="session")
def quorate_cluster() -> Iterator[Cluster]:
    """Run one node for the whole test run. Pass `quorate_cluster.endpoints` to `connect`."""
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def quorate_empty_cluster(quorate_cluster: Cluster) -> Cluster:
    """Return the node of `quorate_cluster`, running and without the keys of earlier tests."""
    quorate_cluster.start()
    with sync.connect(quorate_cluster.endpoints) as db:
        db.delete_range(prefix="")
    return quorate_cluster
