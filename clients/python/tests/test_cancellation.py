"""A call that was cancelled undoes only what it did itself, whenever its requests arrive."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import msgpack
import pytest
from websockets.asyncio.client import connect
from websockets.asyncio.server import serve
from websockets.exceptions import ConnectionClosed

import quorate
from quorate import sync
from quorate.clock import timeout

TTL = 600
RECIPES = ["lock", "election", "queue"]


def ids(message):
    values = msgpack.Unpacker()
    values.feed(message)
    return [value[0] for value in values]


class Detour:
    """A relay in front of a node. It holds back the first message that contains a word."""

    def __init__(self, node, word):
        self.url = f"ws://{node}/v1/session"
        self.word = word
        self.is_holding = asyncio.Event()
        self.lets_go = asyncio.Event()
        self.is_answered = asyncio.Event()

    async def deliver(self):
        self.lets_go.set()
        await self.is_answered.wait()

    async def relay(self, client):
        awaited = []

        async def answer():
            async for message in node:
                if set(awaited) & set(ids(message)):
                    self.is_answered.set()
                with contextlib.suppress(ConnectionClosed):
                    await client.send(message)

        async def hold(message):
            await self.lets_go.wait()
            awaited.extend(ids(message))
            await node.send(message)
            await self.is_answered.wait()

        async with connect(self.url, proxy=None) as node:
            answering = asyncio.create_task(answer())
            holding = []
            with contextlib.suppress(ConnectionClosed):
                async for message in client:
                    if self.word in message and not self.is_holding.is_set():
                        self.is_holding.set()
                        holding.append(asyncio.create_task(hold(message)))
                    else:
                        await node.send(message)
            await asyncio.gather(*holding)
            answering.cancel()


@contextlib.asynccontextmanager
async def through_detour(endpoints, word):
    detour = Detour(endpoints, word)
    async with serve(detour.relay, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{next(iter(server.sockets)).getsockname()[1]}"
        try:
            async with quorate.connect(address, deadline=50) as db:
                yield db, detour
        finally:
            detour.lets_go.set()


async def acquire(db, recipe, name):
    """Return the lease of the place or the claim."""
    if recipe == "queue":
        return (await db.queue(name, ttl=TTL).take()).lease
    election = db.election(name, ttl=TTL)
    is_lock = recipe == "lock"
    lock = db.lock(name, ttl=TTL, holder="contender") if is_lock else election.campaign("contender")
    await lock.acquire()
    return lock.lease


async def leased(db, recipe, name, count):
    while True:
        found = [entry async for entry in db.scan(f"{recipe}/{name}/") if entry.lease]
        if len(found) == count:
            return found
        await asyncio.sleep(0.02)


@pytest.mark.parametrize("recipe", RECIPES)
async def test_a_write_that_arrives_last_leaves_the_retry_alone(endpoints, recipe):
    word = b"queue_take" if recipe == "queue" else b"contender"
    async with through_detour(endpoints, word) as (db, detour):
        await db.queue("last").put("item")
        first = asyncio.create_task(acquire(db, recipe, "last"))
        await detour.is_holding.wait()
        first.cancel()
        lease = await acquire(db, recipe, "last")
        before = await leased(db, recipe, "last", 1)
        await detour.deliver()
        assert await leased(db, recipe, "last", 1) == before
        assert before[0].lease == lease.number
        assert not lease.is_lost


@pytest.mark.parametrize("recipe", RECIPES)
async def test_a_write_that_arrived_first_is_undone_alone(endpoints, recipe):
    async with through_detour(endpoints, b"lease_revoke") as (db, detour):
        for item in ("one", "two"):
            await db.queue("first").put(item)
        first = await acquire(db, recipe, "first")
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(first.release(), 0.05)
        await detour.is_holding.wait()
        retry = asyncio.create_task(acquire(db, recipe, "first"))
        written = [it for it in await leased(db, recipe, "first", 2) if it.lease != first.number]
        await detour.deliver()
        await first.release()
        assert (await retry).number == written[0].lease
        assert await leased(db, recipe, "first", 1) == written


async def directly(work, seconds):
    async with timeout(seconds):
        return await work


async def in_a_task(work, seconds):
    """Like `asyncio.wait_for` before Python 3.12, but it does not wait for the cancelled task."""
    task = asyncio.create_task(work)
    await asyncio.wait({task}, timeout=seconds)
    if task.cancel():
        raise asyncio.TimeoutError
    return task.result()


WAYS = [directly, asyncio.wait_for, in_a_task]


@contextlib.asynccontextmanager
async def held_by_another_task(lock, waits=directly):
    has_it = asyncio.Event()

    async def hold():
        await waits(lock.acquire(), 30)
        has_it.set()
        await lock.lost()

    task = asyncio.create_task(hold())
    await has_it.wait()
    yield task
    task.cancel()


async def test_a_task_that_gave_up_waiting_does_not_use_or_release_the_lock_of_another(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("shared", ttl=TTL, wait=0.1)
        async with held_by_another_task(lock):
            with pytest.raises(TimeoutError):
                await lock.acquire()
            with pytest.raises(quorate.Lost):
                await lock.transaction(quorate.Txn().put("stolen", "1"))
            await lock.release()
            assert not await db.lock("shared").try_acquire()


async def test_a_release_that_is_repeated_after_a_cancellation_spares_the_next_holder(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("again", ttl=TTL)
        await lock.acquire()
        asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)
        with pytest.raises(asyncio.CancelledError):
            await lock.release()
        async with held_by_another_task(lock):
            await lock.release()
            assert not await db.lock("again").try_acquire()


async def test_a_lock_that_a_finished_task_took_for_the_caller_is_released(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("handed", ttl=TTL)
        async with db.lock("handed"):
            assert not await lock.try_acquire()
        await asyncio.create_task(lock.acquire())
        await lock.release()
        assert await db.lock("handed").try_acquire()


def test_a_thread_that_gave_up_does_not_release_the_lock_of_another(endpoints):
    def give_up():
        with contextlib.suppress(TimeoutError):
            try:
                lock.acquire()
            finally:
                lock.release()

    with sync.connect(endpoints) as db:
        lock = db.lock("threads", ttl=TTL, wait=0.1)
        lock.acquire()
        thread = threading.Thread(target=give_up)
        thread.start()
        thread.join()
        assert not lock.is_lost
        assert not db.lock("threads").try_acquire()


@pytest.mark.parametrize("holder_waits", WAYS)
@pytest.mark.parametrize("waits", WAYS)
@pytest.mark.parametrize("seconds", [0, 0.1])
async def test_any_time_limit_on_acquire_spares_the_holder(endpoints, holder_waits, waits, seconds):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("limit", ttl=TTL)
        async with held_by_another_task(lock, holder_waits):
            with pytest.raises(asyncio.TimeoutError):
                await waits(lock.acquire(), seconds)
            with pytest.raises(quorate.Lost):
                await waits(lock.transaction(quorate.Txn().put("stolen", "1")), 30)
            await waits(lock.lost(), 30)
            await waits(lock.release(), 30)
            assert not await db.lock("limit").try_acquire()


async def test_a_release_that_timed_out_in_a_task_spares_the_next_holder(endpoints):
    async with through_detour(endpoints, b"lease_revoke") as (db, detour):
        lock = db.lock("slow", ttl=TTL)
        await asyncio.create_task(lock.acquire())
        releasing = asyncio.create_task(lock.release())
        await detour.is_holding.wait()
        releasing.cancel()
        await detour.deliver()
        async with held_by_another_task(lock):
            await lock.release()
            assert not await db.lock("slow").try_acquire()


async def test_a_lock_that_was_taken_in_a_task_and_lost_spares_the_next_holder(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("lost", ttl=TTL)
        await asyncio.create_task(lock.acquire())
        await db.delete(lock.key)
        async with held_by_another_task(lock):
            await lock.release()
            assert not await db.lock("lost").try_acquire()


async def test_a_task_that_found_the_lock_taken_still_acts_for_a_later_holder(endpoints):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("supervised", ttl=TTL)
        async with db.lock("supervised"):
            assert not await lock.try_acquire()
        async with held_by_another_task(lock):
            assert not lock.is_lost
            assert lock.fence == (await db.get(lock.key)).create_revision
            await lock.release()
            assert await db.lock("supervised").try_acquire()


def test_a_thread_that_found_the_lock_taken_still_acts_for_a_later_holder(endpoints):
    with sync.connect(endpoints) as db, ThreadPoolExecutor(1) as worker:
        lock = db.lock("pooled", ttl=TTL)
        with db.lock("pooled"):
            assert not lock.try_acquire()
        worker.submit(lock.acquire).result()
        assert not lock.is_lost
        lock.release()
        assert db.lock("pooled").try_acquire()
