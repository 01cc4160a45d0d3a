"""Each item of a queue is acknowledged once, and none is left behind."""

import asyncio
import contextvars

import pytest
from support import SMALL_FILES, error, fake_node

import quorate
from quorate import Txn, sync, testing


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


async def test_an_item_is_queued_with_its_transaction_or_not_at_all(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("once")
        txn = Txn().if_absent("sent").increment("sent").otherwise().get("sent")
        first = await queue.put("a", txn)
        second = await queue.put("b", txn)
        assert (bool(first), first.succeeded, len(first.results)) == (True, True, 1)
        assert (bool(second), second.succeeded, second.number) == (False, False, None)
        assert second.results[0]["entry"]["value"] == b"1"
        await db.put("word", "no number")
        with pytest.raises(quorate.NotExecuted):
            await queue.put("c", Txn().increment("word"))
        with pytest.raises(quorate.Lost):
            await queue.put("d", Txn().if_held(db.lock("never taken")))
        assert await queue.count() == (1, 0)
        item = await queue.take()
        assert (item.number, item.text) == (first.number, "a")


async def test_schedulers_that_are_deposed_queue_each_job_once(endpoints):
    jobs = 40
    refused = []

    async def schedule(db):
        leading = db.election("scheduler").campaign("me")
        job = 0
        while job < jobs:
            await leading.acquire()
            counter = await db.get("next job")
            job = int(counter.text) if counter else 0
            for turn in range(min(8, jobs - job)):
                if turn == 7:  # Continue like a paused leader that has not noticed its loss.
                    await db.call("lease_revoke", {"lease": leading.lease.number})
                advance = Txn().if_held(leading).put("next job", str(job + 1))
                # A new context is not under the lock, so only the cluster can refuse this.
                putting = db.queue("plan").put(str(job), advance)
                if await contextvars.Context().run(asyncio.create_task, putting):
                    job += 1
                else:
                    refused.append(job)
            await leading.release()

    async with quorate.connect(endpoints) as db, quorate.connect(endpoints) as other:
        await asyncio.gather(schedule(db), schedule(other))
        assert [int(item.text) async for item in db.scan("queue/plan/")] == list(range(jobs))
        assert sorted(refused) == [7, 14, 21, 28, 35]


def test_a_blocking_lock_guards_an_item(endpoints):
    with sync.connect(endpoints) as db:
        queue = db.queue("guarded")
        with db.lock("guard") as lock:
            guarded = Txn().if_held(lock)
            assert queue.put("held", guarded).number == 1
        with lock:
            assert not queue.put("of the earlier turn", guarded)
        assert queue.count() == (1, 0)
