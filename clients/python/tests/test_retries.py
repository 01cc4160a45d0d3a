"""A failing item waits and finally moves to another queue."""

import asyncio
import contextlib
import time

import pytest
from manual_node import manual_node, until

import quorate
from quorate import Txn, sync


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
        queue = db.queue("race", retry_delay=0, max_attempts=3)
        await queue.put("bad")
        await asyncio.gather(*[work() for _ in range(5)])
        await work()
        assert attempts == [1, 2, 3]
        assert (await queue.count(), await db.queue("race/dead").count()) == ((0, 0), (1, 0))
        assert ["moved" in text for text in caplog.messages] == [True]


async def test_by_default_a_failing_item_waits_longer_each_time_and_keeps_its_error(endpoints):
    async with quorate.connect(endpoints) as db:
        queue = db.queue("growing")
        await queue.put("bad")
        for delay in (1, 2):
            item = await queue.take(wait=30)
            failed_at = time.time()
            with contextlib.suppress(ValueError):
                async with item:
                    raise ValueError("no such address")
            item = await queue.take(wait=30)
            assert time.time() - failed_at > delay - 0.01
            assert item.last_error == "ValueError: no such address"
            await item.give_back_untried()


async def test_the_end_of_a_wait_does_not_use_up_an_attempt(monkeypatch):
    monkeypatch.setattr("quorate.work_queue.MIN_ASK_SECONDS", 50)
    async with manual_node("queue_take") as node, quorate.connect(node.address) as db:
        taking = asyncio.create_task(db.queue("a", ttl=600).take(wait=0.05))
        request = await node.next()
        await asyncio.sleep(0.1)
        await request.succeed(item={"number": 1, "fence": 1, "lease": 1, "attempts": 1})
        assert (await taking).attempts == 1


@pytest.mark.parametrize("wait", [0, 0.05])
async def test_a_wait_ends_although_a_claim_is_never_answered(wait):
    async with manual_node("queue_take") as node, quorate.connect(node.address) as db:
        with pytest.raises(TimeoutError):
            await db.within(0.5).queue("a").take(wait=wait)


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
        assert await db.queue("cancelled").counts() == (0, 0, 1)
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
