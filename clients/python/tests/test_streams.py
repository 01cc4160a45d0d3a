"""When watches begin and end, and what views show."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from quorate import Txn, sync, testing


@pytest.mark.parametrize("sessionless", [False, True])
@pytest.mark.parametrize("keys", [{"key": "a"}, {"prefix": ""}, {"start": "a", "end": ""}])
async def test_a_watch_begins_when_it_is_made(endpoints, keys, sessionless):
    async with quorate.connect(endpoints, sessionless=sessionless) as db:
        for _ in range(10):
            changes = db.watch(**keys)
            revision = await db.put("a", "")
            assert (await asyncio.wait_for(anext(changes), 50)).revision == revision


def test_a_blocking_watch_sees_other_clients_and_is_closed_by_another_thread(endpoints):
    with ThreadPoolExecutor() as pool, sync.connect(endpoints) as db:
        changes = db.watch(prefix="b")
        with sync.connect(endpoints) as other:
            assert other.put("b", "") == pool.submit(next, changes).result(10).revision
        rest = pool.submit(list, changes)
        db.get("b")
        changes.close()
        assert rest.result(10) == []


@pytest.mark.parametrize("method", ["watch", "follow"])
async def test_a_timeout_does_not_end_a_stream(endpoints, method):
    async with quorate.connect(endpoints) as db:
        changes = getattr(db, method)(prefix=method)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(changes), 0.05)
        assert await db.put(method, "") == (await anext(changes)).revision


async def test_a_stream_that_is_dropped_ends(endpoints):
    async with quorate.connect(endpoints) as db:
        await db.follow("dropped").ready()
        db.watch("dropped")
        assert db._watches.tasks
        _, running = await asyncio.wait(db._watches.tasks, timeout=10)
        assert not running


def test_follow_says_when_the_existing_keys_are_over(endpoints):
    with sync.connect(endpoints) as db:
        early = db.follow("f/")
        assert early.existing() == []
        db.transaction(Txn().put("f/1", "").put("f/2", ""))
        assert next(early).key == b"f/1"
        late = db.follow("f/")
        assert [next(late) and late.is_caught_up for _ in range(2)] == [False, True]


def test_a_view_shows_whole_transactions_and_survives_a_restart():
    with testing.Cluster() as cluster, sync.connect(cluster.endpoints, deadline=30) as db:
        view = db.view("v/")
        empty = view.entries()
        for count in range(1, 20):
            if count == 10:
                cluster.kill(1)
                assert view.get("v/a").text == "9"
                cluster.start()
            revision = db.transaction(Txn().increment("v/b").increment("v/a")).revision
            view.changed()
            assert [entry.json() for entry in view.entries().values()] == [count, count]
            assert view.revision == revision
        assert empty == {}
        view.close()
        with pytest.raises(quorate.NotExecuted, match="closed"):
            view.changed()
