"""Each item of a queue is acknowledged once, and none is left behind."""

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import pytest
from manual_node import manual_node, round_trip, until
from support import SMALL_FILES, fake_node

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


@pytest.mark.parametrize("has_answer", [False, True])
async def test_a_cancelled_take_keeps_no_item_and_uses_no_attempt(endpoints, has_answer):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("cancel", ttl=600, max_attempts=1)
        await queue.put("job")
        session = db._session
        worker = asyncio.create_task(queue.take())
        await asyncio.sleep(0)
        [call] = session._sent.values()
        if has_answer:
            # This runs between the arrival of the answer and the worker's next step.
            succeed = session.succeed
            session.succeed = lambda done, ok: (succeed(done, ok), done is call and worker.cancel())
        else:
            worker.cancel()
        await asyncio.wait({worker})
        assert worker.cancelled()
        item = await queue.take(wait=30)
        assert (item.attempts, db.unresolved()) == (1, [])
        await item.acknowledge()


async def test_an_unknown_take_is_reported_as_not_executed():
    async with manual_node("queue_take") as node, quorate.connect(node.address) as db:
        taking = asyncio.create_task(db.queue("a").try_take())
        await (await node.next()).refuse("internal")
        with pytest.raises(quorate.NotExecuted):
            await taking
        assert db.unresolved() == []


async def test_a_take_and_an_acknowledgement_are_one_request_each(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("cheap")
        await queue.put("job")
        leases = (await db.call("leases", {}))["leases"]
        before = db._session._last_id
        async with await queue.take() as item:
            await item.acknowledge()
        assert (db._session._last_id - before, item.lease.is_lost) == (2, True)
        assert len((await db.call("leases", {}))["leases"]) <= len(leases)


async def test_a_claim_is_renewed_and_other_keys_on_its_lease_end_with_it(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("long", ttl=3)
        await queue.put("job")
        item = await queue.take()
        await item.lease.put("progress", "half")
        assert not await item.lease.lost(wait=3.5)
        await item.acknowledge()
        while await db.get("progress"):
            assert not item.lease._has_expired


def test_a_false_condition_gives_the_item_back(endpoints):
    with sync.connect(endpoints) as db:
        queue = db.queue("unmet", retry_delay=0)
        queue.put("job")
        txn = Txn().if_present("absent").enqueue("unmet-next", "")
        with pytest.raises(quorate.NotExecuted, match="condition_failed"):
            queue.take().acknowledge(txn)
        done = queue.try_take().acknowledge(txn.otherwise().increment("unmet"))
        assert (bool(done), [result["number"] for result in done.results]) == (False, [1])
        item = queue.try_take()
        assert (item.attempts, item.last_error) == (3, "a condition is false")
        db.delete("queue/unmet/0000000000000000001/taker")
        with pytest.raises(quorate.Lost):
            item.acknowledge(txn)
        assert (db.get("unmet").text, db.queue("unmet-next").count()) == ("1", (0, 0))


def test_a_transaction_acknowledges_items_only_if_those_steps_run(endpoints, caplog):
    with sync.connect(endpoints) as db:
        queue = db.queue("pair")
        db.transaction(Txn().enqueue("pair", "a").enqueue("pair", "b"))
        with queue.take() as first, queue.take() as second, db.lock("pair") as lock:
            both = Txn().if_present("go").acknowledge(first).acknowledge(second)
            assert not db.transaction(both)
            assert queue.counts() == (0, 2, 0)
            db.put("go", "")
            assert lock.transaction(both)
            with pytest.raises(quorate.Lost):
                db.transaction(both)
        assert (queue.count(), caplog.messages) == ((0, 0), [])


async def test_work_stores_results_passes_errors_and_needs_one_request_an_item(endpoints):
    async def double(item):
        return Txn().enqueue("doubled", 2 * int(item.text))

    async with quorate.connect(endpoints) as db, quorate.connect(endpoints) as worker:
        for value in ("1", "two", "3", "4", "5"):
            await db.queue("numbers").put(value)
        before = worker._session._last_id
        working = asyncio.create_task(worker.queue("numbers", max_attempts=1).work(double))
        await until(lambda: worker._session.waits)
        # Two takes, one return, four acknowledgements, then a take and a wait at the empty queue.
        assert worker._session._last_id - before == 9
        working.cancel()
        assert [item.text async for item in db.queue("doubled").items()] == ["2", "6", "8", "10"]
        [dead] = [item async for item in db.queue("numbers/dead").items()]
        assert dead.last_error.startswith("ValueError: invalid literal")


def test_blocking_work_lasts_until_the_client_is_closed(endpoints):
    with sync.connect(endpoints) as db, ThreadPoolExecutor(1) as pool:
        worker = sync.connect(endpoints)
        working = pool.submit(
            worker.queue("sums").work, lambda it: Txn().increment("sum", it.json())
        )
        with db.view("sum") as view:
            for value in range(5):
                db.queue("sums").put(value)
            while not (entry := view.get("sum")) or entry.text != "10":
                view.changed(wait=30)
        worker.close()
        assert working.exception(30).code == "closed"
        assert db.queue("sums").count() == (0, 0)


def test_items_are_listed_across_pages(endpoints):
    with sync.connect(endpoints) as db:
        queue = db.queue("listed")
        numbers = [queue.put(value, delay=600 * (value % 2)) for value in range(8)]
        assert [item.number for item in queue.items()] == numbers
        delayed = list(queue.items("delayed"))
        assert [item.text for item in delayed] == ["1", "3", "5", "7"]
        assert all(item.due > datetime.now(timezone.utc) for item in delayed)


async def test_a_full_store_is_not_an_empty_queue(caplog):
    full = {"error": {"code": "overloaded", "message": "out of space: on purpose"}}
    node = fake_node(lambda name, _: full if name == "queue_take" else None)
    async with node as address, quorate.connect(address) as db:
        queue = db.queue("a")
        for taking in (queue.try_take(), queue.take(wait=0.3)):
            with pytest.raises(quorate.NotExecuted, match="out of space"):
                await taking
    assert ["out of space" in text for text in caplog.messages] == [True]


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


async def acknowledge_alone(db):
    await (await db.queue("q", ttl=1).take()).acknowledge()


async def acknowledge_nested(db):
    item = await db.queue("q", ttl=1).take()
    await db.transaction(Txn().transaction(Txn().acknowledge(item)))


async def acknowledge_as_worker(db):
    await db.queue("q", ttl=1).work(lambda _: asyncio.sleep(0))


@pytest.mark.parametrize("is_executed", [True, False])
@pytest.mark.parametrize("way", [acknowledge_alone, acknowledge_nested, acknowledge_as_worker])
async def test_a_refused_renewal_is_a_loss_only_if_the_acknowledgement_fails(
    caplog, way, is_executed
):
    held = ("queue_take", "queue_acknowledge", "transaction", "lease_keep_alive")
    async with manual_node(*held) as node, quorate.connect(node.address) as db:
        working = asyncio.create_task(way(db))
        row = {"number": 1, "fence": 2, "lease": 3, "attempts": 1, "state": "taken"}
        await (await node.next()).succeed(item=row)
        acknowledgement = await node.next()
        [lease] = db._resources.open
        await (await node.next()).refuse("not_found")
        await lease.lost()
        if is_executed:
            step = {"succeeded": True, "results": [{}]}
            await acknowledgement.succeed(succeeded=True, results=[step, {"item": None}])
        else:
            await acknowledgement.refuse("bad_request")
        await round_trip(db)
        assert caplog.text.count("was lost") == (0 if is_executed else 1)
        working.cancel()
        await asyncio.gather(working, return_exceptions=True)
