"""A client that is dropped without `close` frees what it has, unless it is still in use."""

import asyncio
import gc
import weakref

import pytest
from manual_node import cancelled, manual_node, until

import quorate
from quorate import sync


async def disconnects(node):
    while node.sockets:
        gc.collect()
        await asyncio.sleep(0.05)


@pytest.mark.parametrize("has_unknown", [False, True])
async def test_a_dropped_client_disconnects_and_leaves_unknown_writes_resolvable(has_unknown):
    async with manual_node("put") as node:
        tasks = asyncio.all_tasks()
        db = await quorate.connect(node.address)
        if has_unknown:
            await cancelled(node, db.put("a", ""))
        del db
        await disconnects(node)
        assert bool(node.all("bye")) != has_unknown
        await until(lambda: asyncio.all_tasks() <= tasks)


async def test_a_dropped_blocking_client_ends_its_session_and_its_thread():
    def use():
        db = sync.connect(node.address)
        with db.lease():
            return db._background._thread

    async with manual_node() as node:
        thread = await asyncio.to_thread(use)
        await disconnects(node)
        assert node.all("bye")
        await until(lambda: not thread.is_alive())


async def test_a_lease_keeps_its_dropped_client_until_it_is_released():
    async with manual_node() as node:
        db = await quorate.connect(node.address)
        lease = weakref.ref(await db.within(30).lease(600).__aenter__())
        del db
        gc.collect()
        for _ in range(3):
            await lease().put("a", "")
        assert not node.all("bye")
        await lease().release()
        await disconnects(node)


def test_locks_and_iterators_keep_their_dropped_blocking_clients(endpoints):
    lock = sync.connect(endpoints).lock("dropped", ttl=600)
    lock.acquire()
    lease = weakref.ref(lock._lock.lease)
    del lock
    changes = sync.connect(endpoints).watch("a")
    entries = sync.connect(endpoints).scan("a")
    gc.collect()
    revision = sync.connect(endpoints).within(30).put("a", "")
    assert next(changes).revision == next(entries).mod_revision == revision
    assert lease()._client.state == "connected"
