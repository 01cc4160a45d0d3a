"""A failing item waits and finally moves to another queue."""

import asyncio

import pytest
from manual_node import until

import quorate
from quorate import Txn, sync, work_queue


@pytest.mark.parametrize(
    "options",
    [{"dead": "b"}, {"max_attempts": 0}, {"max_attempts": 1, "dead": b"a"}, {"retry_delay": -1}],
)
def test_options_that_make_no_sense_are_refused(unused_address, options):
    with sync.connect(unused_address, lazy=True) as db, pytest.raises((TypeError, ValueError)):
        db.queue("a", **options)


async def test_racing_workers_move_an_item_once_after_its_attempts(endpoints, caplog):
    async def work():
        while item := await queue.try_take():
            attempts.append(item.attempts)
            await item.give_back()

    attempts = []
    async with quorate.connect(endpoints) as db:
        queue = db.queue("race", max_attempts=3)
        await queue.put("bad")
        await asyncio.gather(*[work() for _ in range(5)])
        await work()
        assert attempts == [1, 2, 3]
        assert (await queue.count(), await db.queue("race/dead").count()) == ((0, 0), (1, 0))
        assert ["moved" in text for text in caplog.messages] == [True]


async def test_the_end_of_a_wait_does_not_use_up_an_attempt(endpoints, monkeypatch):
    async def first_page_at_once():
        return page

    async def claim_until_after_the_wait(*arguments):
        item = await claim(*arguments)
        await asyncio.sleep(work_queue.MIN_ASK_SECONDS + 0.1)
        return item

    async with quorate.connect(endpoints) as db:
        queue = db.queue("polled", max_attempts=1)
        await queue.put("job")
        page = await queue._first_page()
        claim = queue._claim
        monkeypatch.setattr(queue, "_first_page", first_page_at_once)
        monkeypatch.setattr(queue, "_claim", claim_until_after_the_wait)
        monkeypatch.setattr(work_queue, "MIN_CLAIM_SECONDS", 60)
        assert (await queue.take(wait=0.05)).attempts == 1


@pytest.mark.parametrize("wait", [0, 0.05])
async def test_a_wait_ends_although_a_claim_is_never_answered(endpoints, monkeypatch, wait):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("unanswered")
        await queue.put("job")
        hasty = db.within(0.5).queue("unanswered")
        monkeypatch.setattr(hasty, "_claim", lambda *_: asyncio.Event().wait())
        with pytest.raises(TimeoutError):
            await hasty.take(wait=wait)


async def test_a_worker_that_is_cancelled_twice_delays_its_item(endpoints, caplog, monkeypatch):
    async def work():
        async with await queue.take() as item:
            taken.append(item)
            await asyncio.Event().wait()

    # If `close` stopped waiting for the delay, that could be written after the count.
    monkeypatch.setattr("quorate.tasks.CLEANUP_SECONDS", 50)
    taken = []
    async with quorate.connect(endpoints) as db:
        queue = db.queue("cancelled", retry_delay=600)
        await queue.put("")
        working = asyncio.create_task(work())
        await until(lambda: taken)
        while working.cancel():
            await asyncio.sleep(0)
    async with quorate.connect(endpoints) as db:
        assert await db.queue("cancelled").count() == (1, 1)
        assert [entry.text async for entry in db.scan("queue/cancelled/")] == ["", "delayed"]
    assert caplog.messages == []


def test_an_item_whose_acknowledgement_is_refused_waits(endpoints):
    with sync.connect(endpoints) as db:
        queue = db.queue("refused", retry_delay=600)
        queue.put("")
        db.put("word", "no number")
        with pytest.raises(quorate.NotExecuted), queue.take() as item:
            item.acknowledge(Txn().increment("word"))
        assert queue.try_take() is None
        with pytest.raises(quorate.Lost):
            item.acknowledge()


async def test_a_worker_that_lost_its_claim_delays_nobody(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("stale", ttl=600)
        await queue.put("")
        first = await queue.take()
        await db.call("lease_revoke", {"lease": first.lease.number})
        second = await queue.take()
        await first.give_back(600)
        assert await second.acknowledge()


async def test_claims_and_delays_wake_no_waiter(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("quiet")
        await queue.put("")
        async with db.watch("queue/quiet/") as changes:
            await (await queue.take()).give_back(600)
            queued = await queue.put("", Txn().get("a"), delay=600)
            assert (queued.number, len(queued.results)) == (2, 1)
            await queue.put("free")
            seen = []
            while (change := await anext(changes)).value != b"free":
                seen.append(change)
        assert not queue._frees_item(seen)
        assert queue._frees_item([*seen, change])
