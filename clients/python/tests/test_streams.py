"""When watches begin and end, and what views show."""

import asyncio
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from manual_node import manual_node

import quorate
from quorate import Change, Entry, Txn, sync, testing
from quorate.listing import Listing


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


def put(key):
    return Change("put", Entry(key, b"", 1, 1, 1), 1)


def test_a_listing_is_sorted_again_only_after_a_key_that_is_out_of_order():
    listing = Listing({}, 0)
    listing.add({"entries": [put(key).entry for key in (b"a", b"c", b"d")]})
    entries = listing.in_order()
    for change in (put(b"a"), put(b"e"), Change("delete", put(b"d").entry, 1)):
        listing.apply(change)
        assert listing.in_order() is entries
    chance = random.Random(1)
    for _ in range(1_000):
        entry = put(bytes([chance.randrange(95, 110)])).entry
        listing.apply(Change(chance.choice(["put", "delete"]), entry, 1))
        if chance.random() < 0.3:
            assert list(listing.in_order()) == sorted(listing.entries)


async def test_a_shared_report_advances_each_watch_that_the_node_has_accepted_and_no_other():
    async with manual_node("watch") as node, quorate.connect(node.address) as db:
        watches = [db.watch(key=key, from_revision=2) for key in "abc"]
        first, second, _ = [await node.next() for _ in watches]
        assert first.arguments["shared_progress"]
        await first.succeed()
        await second.succeed()
        await first.reply({"event": {"revision": 9, "events": [], "all": True}})
        await first.socket.close()
        resumed = [(await node.next()).arguments for _ in watches]
        assert {it["key"]: it["from_revision"] for it in resumed} == {b"a": 10, b"b": 10, b"c": 2}
