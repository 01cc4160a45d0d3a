"""Runs `async def` tests, and gives each test file its own node."""

import asyncio
import inspect

import pytest

from quorate import testing


def pytest_pyfunc_call(pyfuncitem):
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    asyncio.run(asyncio.wait_for(test(**arguments), 60))
    return True


@pytest.fixture(scope="module")
def endpoints():
    with testing.Cluster() as cluster:
        yield cluster.endpoints


@pytest.fixture
def unused_address():
    """An address where nothing listens. It is released with the test, not by a later collection."""
    unstarted = testing.Cluster()
    yield unstarted.endpoints
    unstarted.stop()
