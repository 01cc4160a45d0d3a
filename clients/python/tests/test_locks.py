"""A lock is held by a living program, or it is free."""

import asyncio
import inspect
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
from support import SMALL_FILES, wait_queue, wait_queue_reaches

import quorate
from quorate import Txn, sync, testing

LONG = 600
"""A time to live that no test outlasts, so that only a release can empty a wait queue."""


async def take(lock):
    async with lock:
        return lock.fence


async def test_wait_zero_takes_a_free_lock_and_leaves_a_held_one(endpoints):
    async with quorate.connect(endpoints) as db, db.lock("try", wait=0):
        for wait in (0, 0.001, 0.1):
            with pytest.raises(TimeoutError, match="lock/try/"):
                await take(db.lock("try", ttl=LONG, wait=wait))
            await wait_queue_reaches(db, "try", 1)


@pytest.mark.parametrize("is_held", [False, True])
async def test_a_waiter_leaves_wherever_and_however_often_it_is_cancelled(endpoints, is_held):
    async with quorate.connect(endpoints) as db:
        if is_held:
            await db.lock("cancel").acquire()
        for step in range(40):
            waiter = asyncio.create_task(take(db.lock("cancel", ttl=LONG)))
            for _ in range(step // 8):
                await db.put("pace", "")
            for _ in range(step % 8):
                await asyncio.sleep(0)
            while waiter.cancel():
                await asyncio.sleep(0)
        await wait_queue_reaches(db, "cancel", int(is_held))


async def test_tasks_that_share_a_lock_object_take_turns(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("tasks")
        await db.put("tasks", "")

        async def add():
            async with lock:
                entry = await db.get("tasks")
                await lock.transaction(Txn().put("tasks", entry.text + "x"))

        await asyncio.gather(*[add() for _ in range(8)])
        assert (await db.get("tasks")).text == "x" * 8
        assert await wait_queue(db, "tasks") == []


def test_threads_that_share_a_lock_object_take_turns(endpoints):
    with sync.connect(endpoints) as db, ThreadPoolExecutor(4) as pool:
        lock = db.lock("threads")
        db.put("threads", "")

        def add(_):
            with lock:
                db.put("threads", db.get("threads").text + "x")
                return lock.fence

        assert len(set(pool.map(add, range(12)))) == 12
        assert db.get("threads").text == "x" * 12


def test_a_thread_that_lost_a_shared_lock_cannot_act_for_the_next_holder(endpoints):
    with sync.connect(endpoints) as db, ThreadPoolExecutor(1) as other:
        lock = db.lock("stale").__enter__()
        db.delete_range(prefix="lock/stale/")
        other.submit(lock.__enter__).result()
        with pytest.raises(quorate.Lost):
            lock.transaction(Txn().put("stale", "late"))
        with pytest.raises(quorate.Lost):
            lock.__exit__(None, None, None)
        assert other.submit(lock.transaction, Txn()).result().succeeded


async def test_misuse_of_a_lock_or_lease_is_refused_by_name(endpoints):
    async with quorate.connect(endpoints) as db:
        async with db.lock("twice") as lock, db.lease() as lease:
            with pytest.raises(RuntimeError, match="not reentrant"):
                await take(lock)
            with pytest.raises(RuntimeError, match="already open"):
                await lease.__aenter__()
        with pytest.raises(RuntimeError, match="not been granted"):
            await db.lease().put("for ever", "")


async def test_a_lock_that_expired_while_its_block_computed_raises_lost(endpoints):
    async def compute(lock):
        async with lock:
            while not lock.is_lost:
                time.sleep(0.05)

    async with quorate.connect(endpoints) as db:
        with pytest.raises(quorate.Lost):
            await compute(db.lock("compute", ttl=1))


async def test_a_lock_that_was_removed_while_its_block_computed_raises_lost(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("removed", ttl=LONG)
        with sync.connect(endpoints) as other, pytest.raises(quorate.Lost):
            async with lock:
                other.delete(lock.key)
        async with lock:
            assert not lock.is_lost


async def test_release_warns_of_a_loss(endpoints, caplog):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("unnoticed", ttl=LONG)
        await lock.acquire()
        await db.delete(lock.key)
        await lock.release()
    assert "lock/unnoticed/ was lost before it was released" in caplog.text


async def test_releasing_inside_the_block_is_not_a_loss(endpoints):
    async with quorate.connect(endpoints) as db, db.lock("early") as lock:
        await lock.release()
        assert await wait_queue(db, "early") == []


async def test_waiting_continues_through_an_outage():
    with testing.Cluster() as cluster:
        async with quorate.connect(cluster.endpoints) as db, db.lock("out", ttl=LONG) as held:
            hasty = db.within(0.5)
            before = asyncio.create_task(take(hasty.lock("out", ttl=1)))
            quitter = asyncio.create_task(take(db.lock("out", ttl=LONG)))
            await wait_queue_reaches(db, "out", 3)
            cluster.kill(1)
            during = asyncio.create_task(take(hasty.lock("out")))
            quitter.cancel()
            with pytest.raises(TimeoutError):
                await take(hasty.lock("out", wait=2))
            await asyncio.to_thread(cluster.start)
            await held.release()
            assert min(await asyncio.gather(before, during)) > held.fence
            await wait_queue_reaches(db, "out", 0)


async def test_500_waiters_need_no_second_connection():
    limits = "[limits]\nconnections_per_address = 1\n"
    with testing.Cluster(more=SMALL_FILES + limits) as cluster:
        async with quorate.connect(cluster.endpoints) as db:
            fences = []

            async def wait():
                async with db.lock("many", ttl=LONG) as lock:
                    fences.append(lock.fence)

            await asyncio.gather(*[wait() for _ in range(500)])
            assert fences == sorted(set(fences))


async def test_a_lock_is_passed_on_by_nodes_without_watches():
    with testing.Cluster(more=SMALL_FILES + "history_bytes = 0\n") as cluster:
        async with quorate.connect(cluster.endpoints) as db:
            fences = await asyncio.gather(take(db.lock("poll")), take(db.lock("poll")))
            assert len(set(fences)) == 2


def test_a_blocking_lease_takes_its_keys_along(endpoints):
    with sync.connect(endpoints) as db:
        with db.lease() as lease:
            lease.put("worker", "here")
            [entry], _ = db.read_all(prefix="worker")
            assert entry.lease == lease.number
            assert not lease.is_lost
        lease.lost()
        assert db.get("worker") is None


async def test_a_lease_is_lost_after_the_machine_was_suspended(endpoints, monkeypatch):
    async with quorate.connect(endpoints) as db, db.lease(LONG) as lease:
        read = time.clock_gettime
        slept = {time.CLOCK_BOOTTIME: LONG}
        monkeypatch.setattr(time, "clock_gettime", lambda clock: read(clock) + slept.get(clock, 0))
        assert lease.is_lost


@pytest.mark.parametrize("name", ["acquire", "try_acquire", "release", "lost"])
async def test_the_methods_of_a_lock_are_coroutine_functions(endpoints, name):
    async with quorate.connect(endpoints) as db:
        method = getattr(db.lock("methods"), name)
        assert inspect.iscoroutinefunction(method)
        assert inspect.signature(method).parameters.keys() <= {"wait"}
        await asyncio.create_task(method())
    stand_in = getattr(mock.create_autospec(quorate.Lock, instance=True), name)
    await stand_in()
    stand_in.assert_awaited_once_with()


async def test_a_holder_may_wait_for_its_next_turn_in_a_task(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("turns")
        await lock.acquire()
        first = lock.fence
        waiting = asyncio.create_task(lock.acquire())
        await wait_queue_reaches(db, "turns", 2)
        await lock.release()
        await waiting
        assert lock.fence > first
        await lock.release()
        await wait_queue_reaches(db, "turns", 0)
