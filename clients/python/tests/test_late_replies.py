"""Calls that were cancelled or refused do not harm later ones."""

import asyncio

import pytest
from manual_node import cancelled, manual_node, round_trip, until

import quorate
from quorate.route import Route


@pytest.mark.parametrize("code", ["not_leader", "no_leader", "session_expired"])
async def test_a_late_refusal_moves_the_client_on(code):
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        put = await cancelled(node, db.put("a", ""))
        await put.refuse(code)
        await until(lambda: len(node.all("hello")) == 2)
        assert (node.all("hello")[1].hello["session"] is None) == (code == "session_expired")
        assert await db.resolve(*db.unresolved()) is None


async def test_a_cancelled_write_that_is_refused_is_acknowledged():
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        executed = await cancelled(node, db.put("a", ""))
        refused = await cancelled(node, db.put("b", ""))
        await executed.succeed(revision=5)
        await refused.refuse("overloaded")
        await round_trip(db)
        await db.delete("c")
        [later] = node.all("delete")
        assert later.acked >= refused.id
        assert later.socket is refused.socket
        first, second = db.unresolved()
        assert (await db.resolve(first))["revision"] == 5
        assert await db.resolve(second) is None


async def test_a_refused_write_in_doubt_is_left_behind_on_its_connection():
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        writing = asyncio.create_task(db.put("a", ""))
        await (await node.next()).refuse("unknown_outcome")
        refused = await cancelled(node, writing)
        await refused.refuse("overloaded")
        await round_trip(db)
        await db.delete("b")
        [later] = node.all("delete")
        assert later.acked < refused.id
        assert later.socket is not refused.socket


async def test_cancelled_writes_fill_the_window_and_unsent_ones_are_never_sent():
    async with manual_node("put", window=1) as node, quorate.connect(node.address) as db:
        put = await cancelled(node, db.put("a", ""))
        with pytest.raises(quorate.NotExecuted):
            await db.within(0.05).put("b", "")
        await put.succeed()
        await db.delete("c")
        assert node.all("put") == [put]


async def test_fewer_bytes_are_in_flight_after_overload_and_then_more_again():
    async with manual_node("put") as node, quorate.connect(node.address, deadline=50) as db:
        writing = asyncio.gather(*[db.put("a", bytes(500_000)) for _ in range(11)])
        for put in [await node.next() for _ in range(11)]:
            await put.refuse("overloaded")
        for count in (2, 2, 2, 2, 3):
            puts = [await node.next() for _ in range(count)]
            await round_trip(db)
            assert node.all("put")[-1].id == puts[-1].id
            for put in puts:
                await put.succeed()
        await writing


@pytest.mark.parametrize("is_draining", [True, False])
async def test_a_renewal_does_not_wait_after_overload(monkeypatch, is_draining):
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        monkeypatch.setattr(Route, "back_off", lambda _: 600)
        if is_draining:
            await cancelled(node, db.put("a", ""))
        writing = asyncio.create_task(db.put("b", ""))
        await (await node.next()).refuse("overloaded")
        for _ in range(3):
            await db.call("lease_keep_alive", {"lease": 1})
        assert len(node.all("hello")) == 1
        writing.cancel()


async def test_a_refused_resolve_leaves_the_write_unknown():
    async with manual_node("resolve") as node, quorate.connect(node.address) as db:
        resolving = asyncio.create_task(db.resolve(quorate.Unknown(7, 1, "no answer")))
        await (await node.next()).refuse("permission_denied")
        with pytest.raises(quorate.Unknown):
            await resolving
