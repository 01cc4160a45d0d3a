"""A lease that is returned is alive, and its holder learns soon when it is not."""

import asyncio
import time

import pytest
from manual_node import manual_node, round_trip, until

import quorate

TTL = 6_000
RENEW = "lease_keep_alive"


@pytest.fixture
def suspend(monkeypatch):
    """Advance the clock of leases by a share of `TTL`. The event loop's clock stands still."""
    read = time.clock_gettime
    shares = []
    monkeypatch.setattr(time, "clock_gettime", lambda clock: read(clock) + TTL * sum(shares))
    return shares.append


async def on_session(node):
    while (request := await node.next()).hello["session"] == 0:
        pass
    return request


async def test_a_slow_grant_is_renewed_or_replaced_until_the_lease_can_be_kept(suspend):
    async with manual_node("lease_grant", RENEW) as node, quorate.connect(node.address) as db:
        opening = asyncio.create_task(db.within(10 * TTL).lease(TTL).__aenter__())
        grant = await node.next()
        suspend(1)
        await grant.succeed(lease=1)
        await (await on_session(node)).refuse("not_found")
        for name, share in [("lease_grant", 0.4), (RENEW, 0.5), (RENEW, 0.4)]:
            request = await on_session(node)
            assert request.name == name
            assert not opening.done()
            suspend(share)
            await request.succeed(lease=2)
        lease = await opening
        assert lease.number == 2
        assert not lease.is_lost


async def test_a_slow_grant_raises_if_it_cannot_be_renewed_within_the_deadline(suspend):
    async with manual_node("lease_grant", RENEW) as node, quorate.connect(node.address) as db:
        opening = asyncio.create_task(db.within(TTL + 0.1).lease(TTL).__aenter__())
        grant = await node.next()
        suspend(1)
        await grant.succeed()
        with pytest.raises(quorate.NotExecuted, match="too slowly"):
            await opening


@pytest.mark.parametrize("is_renewing", [False, True])
async def test_a_loss_is_signalled_soon_after_a_suspend(suspend, is_renewing):
    async with manual_node(RENEW) as node, quorate.connect(node.address) as db:
        lease = await db.lease(TTL).__aenter__()
        await round_trip(db)
        if is_renewing:
            suspend(0.34)
            await node.next()
        suspend(1)
        await lease.lost()


async def test_a_failed_renewal_is_repeated_soon(suspend):
    async with manual_node(RENEW) as node, quorate.connect(node.address) as db, db.lease(TTL):
        suspend(0.34)
        await (await node.next()).refuse("internal")
        await round_trip(db)
        suspend(0.04)
        await node.next()


async def test_late_renewals_share_a_second_connection_while_they_need_it(suspend):
    async with manual_node(RENEW) as node, quorate.connect(node.address) as db:
        leases = [await db.lease(TTL).__aenter__() for _ in range(2)]
        suspend(0.34)
        stuck = [await node.next() for _ in leases]
        suspend(0.17)
        for request in [await node.next() for _ in leases]:
            assert request.hello["session"] == 0
            await request.succeed()
        assert len(node.sockets) == 2
        node.held.clear()
        suspend(0.34)
        await until(lambda: node.sockets == {stuck[0].socket})
        suspend(0.2)
        assert not any(lease.is_lost for lease in leases)
