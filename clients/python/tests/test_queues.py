"""Each item of a queue is acknowledged once, and none is left behind."""

import asyncio

import pytest
from support import SMALL_FILES, error, fake_node

import quorate
from quorate import Txn, testing


@pytest.fixture(scope="module")
def endpoints():
    with testing.Cluster(more=SMALL_FILES + "[limits]\nrange_page_entries = 3\n") as cluster:
        yield cluster.endpoints


async def test_waiting_workers_get_one_item_each(endpoints):
    async with quorate.connect(endpoints) as db:
        await db.queue("a/nested").put("other")
        queue = db.queue("a")
        workers = asyncio.gather(*[queue.take() for _ in range(8)])
        numbers = [await queue.put("") for _ in range(8)]
        assert sorted(item.number for item in await workers) == numbers
        assert await queue.count() == (8, 8)
        for wait in (0, 0.05):
            with pytest.raises(TimeoutError):
                await queue.take(wait=wait)


async def test_a_lost_claim_passes_on_and_cannot_be_acknowledged(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("lost")
        await queue.put("job")
        first = await queue.take()
        waiting = asyncio.create_task(queue.take())
        await db.call("lease_revoke", {"lease": first.lease.number})
        second = await waiting
        with pytest.raises(quorate.Lost):
            await first.acknowledge(Txn().increment("done"))
        assert (await second.acknowledge(Txn().increment("done"))).results[0]["number"] == 1


async def test_a_cancelled_worker_keeps_no_item(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("cancel", ttl=600)
        await queue.put("job")
        for calls in (1, 2, 3):
            last_id = db._session._last_id + calls
            worker = asyncio.create_task(queue.take())
            while db._session._last_id < last_id:
                await asyncio.sleep(0)
            assert worker.cancel()
            await (await queue.take(wait=30)).give_back()


async def test_an_unknown_counter_is_not_reported_as_an_unknown_item():
    node = fake_node(lambda name, _: error("internal") if name == "increment" else None)
    async with node as address, quorate.connect(address) as db:
        with pytest.raises(quorate.NotExecuted):
            await db.queue("a").put("job")
        assert db.unresolved() == []


async def test_a_worker_finds_an_item_whose_change_has_left_the_history(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("gap")
        wait_for_item = queue._wait_for_item

        async def wait_too_late(revision):
            await queue.put("job")
            await db.call("compact", {"revision": await db.put("later", "")})
            await wait_for_item(revision)

        queue._wait_for_item = wait_too_late
        assert (await queue.take(wait=30)).text == "job"
