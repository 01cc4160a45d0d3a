"""Fixtures that pytest loads automatically."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from . import sync
from .testing import Cluster


@pytest.fixture(scope="session")
def _quorate_node() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def quorate_cluster(_quorate_node: Cluster) -> Cluster:
    """Return a running node without keys. Pass `quorate_cluster.endpoints` to `connect`."""
    _quorate_node.start()
    with sync.connect(_quorate_node.endpoints) as db:
        db.delete_range(all=True)
    return _quorate_node
