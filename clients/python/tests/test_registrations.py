"""A registration comes back without a gap, and leaves nothing behind however it ends."""

import asyncio

import pytest
from manual_node import cancelled, manual_node, until

import quorate
from quorate import sync


def revoked(node):
    return {request.arguments["lease"] for request in node.all("lease_revoke")}


async def test_watchers_see_no_delete_when_it_moves_to_a_new_lease(endpoints):
    async with quorate.connect(endpoints) as db, db.watch("gap") as changes:
        async with db.register("gap", "here", ttl=600) as registration:
            first = await anext(changes)
            registration._leases[0]._interrupt()
            second = await anext(changes)
            assert second.kind == "put"
            assert second.entry.lease != first.entry.lease
        assert await db.get("gap") is None
        assert (await db.call("leases", {}))["leases"] == []


async def test_it_warns_and_comes_back_after_a_revocation(endpoints, caplog, monkeypatch):
    # A renewal soon finds the revocation, and the lease cannot expire before that.
    monkeypatch.setattr("quorate.lease.RENEWAL_SHARE", 0.001)
    async with quorate.connect(endpoints) as db, db.register("back", "", ttl=600):
        async with db.watch("back") as changes:
            await db.call("lease_revoke", {"lease": (await db.get("back")).lease})
            while (await anext(changes)).kind != "put":
                pass
        assert "the registration back was lost" in caplog.text


async def test_its_end_in_the_middle_of_a_move_releases_both_leases():
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        registration = db.register("a", "", ttl=600)
        entering = asyncio.create_task(registration.ready())
        await (await node.next()).succeed()
        await entering
        registration._leases[0]._interrupt()
        await node.next()
        assert revoked(node) == set()
        await registration.close()
        assert revoked(node) == {put.arguments["lease"] for put in node.all("put")}
        assert db.unresolved() == []


async def test_a_cancelled_start_releases_its_lease():
    async with manual_node("put") as node, quorate.connect(node.address) as db:
        put = await cancelled(node, db.register("a", "", ttl=600).ready())
        await until(lambda: revoked(node) == {put.arguments["lease"]})


def test_a_permanent_refusal_or_its_time_limit_fails_it(endpoints, unused_address):
    with sync.connect(endpoints) as db, pytest.raises(quorate.NotExecuted, match="too_large"):
        db.register("k" * 5_000, "").ready()
    with sync.connect(unused_address, lazy=True) as db, pytest.raises(TimeoutError):
        db.register("a", "", wait=0.01).ready()


def test_closing_the_client_ends_it(endpoints):
    with sync.connect(endpoints) as db, db.register("closing", "", ttl=600):
        db.close()
    with sync.connect(endpoints) as db:
        assert db.get("closing") is None
