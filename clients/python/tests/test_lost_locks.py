"""Code that has lost its lock writes nothing. Other code goes on."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from manual_node import manual_node

import quorate
from quorate import Lost, Txn, sync

HOLDS = {"lock": lambda db: db.lock("a"), "leadership": lambda db: db.election("a").campaign("me")}


@pytest.mark.parametrize("kind", HOLDS)
def test_a_blocking_block_reads_but_writes_nothing_after_a_loss(quorate_cluster, kind):
    def work():
        db.within(60).delete(lock.key)
        lock.lost()
        for write in (
            lambda: db.put("a", ""),
            lambda: db.put("a", "", ttl=600),
            lambda: db.within(60).increment("a"),
            lambda: db.transaction(Txn().transaction(Txn().put("a", ""))),
            lambda: db.queue("a").put(""),
            lambda: lease.put("a", ""),
            db.lock("inner").acquire,
            db.register("a", "").ready,
        ):
            with pytest.raises(Lost):
                write()
        assert db.get("a") is None
        assert db.transaction(Txn().get("a"))
        assert pool.submit(db.put, "other thread", "").result()
        lease.release()

    with sync.connect(quorate_cluster.endpoints) as db, ThreadPoolExecutor(1) as pool:
        with db.lease() as lease, pytest.raises(Lost, match="while it was held"):  # noqa: SIM117
            with HOLDS[kind](db) as lock:
                work()
        db.put("after", "")
        assert [entry.key for entry in db.scan("")] == [b"after", b"other thread"]
        assert lease.number not in [row["lease"] for row in db.call("leases", {})["leases"]]


async def test_a_task_that_outlives_its_block_writes_unless_the_lock_was_lost(quorate_cluster):
    async def write_later(key):
        await later.wait()
        await db.put(key, "")

    later = asyncio.Event()
    async with quorate.connect(quorate_cluster.endpoints) as db:
        async with db.lock("a"):
            kept = asyncio.create_task(write_later("kept"))
        with contextlib.suppress(Lost):
            async with db.lock("a") as lock:
                lost = asyncio.create_task(write_later("lost"))
                lock.lease._held_until = 0
                await db.put("inside", "")
        await db.put("after", "")
        later.set()
        await kept
        with pytest.raises(Lost):
            await lost
        assert [entry.key async for entry in db.scan("")] == [b"after", b"kept"]


@pytest.mark.parametrize("releases", [True, False])
async def test_a_lost_lock_from_acquire_refuses_writes_until_released_or_taken(endpoints, releases):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("acquired")
        await asyncio.wait_for(lock.acquire(), 60)
        await db.delete(lock.key)
        await lock.lost()
        with pytest.raises(Lost):
            await db.put("a", "")
        await (lock.release() if releases else db.lock("acquired").acquire())
        assert await db.put("a", "")


async def test_a_loss_that_is_noticed_while_the_lock_is_asked_for_again_refuses_nothing(endpoints):
    async with quorate.connect(endpoints) as db:
        first, again = db.lock("again"), db.lock("again")
        await first.acquire()
        asking = again.acquire()
        await db.delete(first.key)
        await first.lost()
        assert await asking
        await again.release()
        assert await db.put("a", "")


async def test_a_failed_attempt_of_another_object_leaves_a_lost_lock_lost(endpoints):
    async with quorate.connect(endpoints) as db, quorate.connect(endpoints) as other:
        lock = db.lock("retried")
        await lock.acquire()
        await other.delete(lock.key)
        await lock.lost()
        async with other.lock("retried"):
            assert not await db.lock("retried").try_acquire()
            with pytest.raises(Lost):
                await db.put("a", "")


def test_a_thread_writes_again_after_another_has_left_its_block(endpoints):
    with sync.connect(endpoints) as db, ThreadPoolExecutor(1) as pool:
        lock = pool.submit(db.lock("handed over").__enter__).result()
        db.delete(lock.key)
        lock.lost()
        with pytest.raises(Lost):
            lock.__exit__(None, None, None)
        assert pool.submit(db.put, "a", "").result()


@pytest.mark.parametrize(("code", "error"), [("overloaded", Lost), ("timeout", quorate.Unknown)])
async def test_a_write_is_not_sent_again_once_its_lock_is_lost(code, error):
    async with manual_node("append") as node, quorate.connect(node.address) as db:
        lock = db.lock("a")
        await lock.acquire()
        writing = asyncio.create_task(db.append("a", ""))
        request = await node.next()
        lock.lease._held_until = 0
        await request.refuse(code)
        with pytest.raises(error):
            await writing
        await lock.release()
        await db.put("later", "")
        assert len(node.all("append")) == 1
