"""Fixtures that pytest loads automatically."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .testing import Cluster


@pytest.fixture(scope="session")
def quorate_cluster() -> Iterator[Cluster]:
    """Run one node for the whole test run. Pass `quorate_cluster.endpoints` to `connect`."""
    with Cluster() as cluster:
        yield cluster
