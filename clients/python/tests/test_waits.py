"""Waiting uses the session's connection, and a limit on waits or watches is reported by name."""

import asyncio

import pytest
from manual_node import manual_node, round_trip, until
from support import SMALL_FILES

import quorate
from quorate import testing


async def test_a_wait_beyond_the_limit_fails_with_its_name():
    with testing.Cluster(more=SMALL_FILES + "[limits]\nwatches = 2\n") as cluster:
        async with quorate.connect(cluster.endpoints) as db:
            workers = [asyncio.create_task(db.queue("a").take()) for _ in range(3)]
            done, waiting = await asyncio.wait(workers, return_when=asyncio.FIRST_COMPLETED)
            assert all("limits.watches" in str(worker.exception()) for worker in done)
            with pytest.raises(quorate.NotExecuted, match=r"limits\.watches"):
                await db.lock("a").acquire()
            for worker in waiting:
                worker.cancel()
            await asyncio.wait(workers)
            assert await db.lock("a").acquire()


async def test_what_needs_a_watch_fails_at_the_limit_of_connections_with_its_name():
    with testing.Cluster(more=SMALL_FILES + "[limits]\nconnections_per_address = 1\n") as cluster:
        async with quorate.connect(cluster.endpoints, deadline=600) as db:
            leaders = db.election("a").leaders()
            for starting in (db.view("a").ready(), db.watch("a").next(), leaders.next()):
                with pytest.raises(quorate.NotExecuted, match="connections_per_address") as refused:
                    await starting
                assert not refused.value.may_retry


async def test_a_running_watch_that_meets_a_limit_warns_once_and_goes_on(caplog):
    limit = {"error": {"code": "overloaded", "message": "too many (limits.watches)"}}
    async with manual_node("watch") as node, quorate.connect(node.address) as db:
        changes = db.watch("a", from_revision=1)
        request = await node.next()
        await request.succeed()
        for _ in range(3):
            await request.reply(limit)
            request = await node.next()
        assert ["limits.watches" in text for text in caplog.messages] == [True]
        await changes.aclose()


async def test_a_holder_whose_wait_is_refused_after_a_reconnect_keeps_its_lock(caplog):
    async with manual_node() as node, quorate.connect(node.address) as db, db.lock("a") as lock:
        node.held.add("wait")
        await node.all("wait")[0].socket.close()
        await (await node.next()).refuse("too_large")
        await until(lambda: caplog.messages)
        await round_trip(db)
        assert not lock.is_lost
