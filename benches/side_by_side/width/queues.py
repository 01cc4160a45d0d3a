"""What programs usually ask of Redis: queues, counters, expiring keys and appends."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import bullmq
import quorate

from results import REDIS, Cost
from width.drivers import js
from width.meter import expect
from width.rows import ONE, TASKS, Job, either, rows
from width.target import Target

ITEMS = 500
BALANCE = 10**9
SPEND = """
if tonumber(redis.call('get', KEYS[1])) >= 1 then
    redis.call('decr', KEYS[1])
    return redis.call('incr', KEYS[2])
end
"""
#: Takes a client and a key.
Call = Callable[[Any, str], Awaitable[object]]


class Handler:
    """Notes the items that the workers get."""

    def __init__(self) -> None:
        self.seen: list[object] = []
        self.has_all = asyncio.Event()

    async def __call__(self, item: Any, _token: object = None) -> None:
        """Handles an item of either store."""
        self.seen.append(item.id if isinstance(item, bullmq.Job) else item.number)
        if len(self.seen) == ITEMS:
            expect(len(set(self.seen)), ITEMS)
            self.has_all.set()


async def python_workers(target: Target, size: int) -> Cost:
    """Empties a queue with `size` workers that share a client."""
    handler = Handler()
    async with target.python() as db:
        queue = db.queue(target.new_name())
        await asyncio.gather(*(queue.put(target.value) for _ in range(ITEMS)))
        with target.meter(ITEMS) as meter:
            workers = [asyncio.create_task(queue.work(handler)) for _ in range(size)]
            await handler.has_all.wait()
        for worker in workers:
            worker.cancel()
        await asyncio.wait(workers)
    return meter.cost


async def bullmq_workers(target: Target, size: int) -> Cost:
    """Does the same with one worker of BullMQ that has this concurrency."""
    name, handler = target.new_name(), Handler()
    options = {"connection": f"redis://{target.node.address}"}
    queue = bullmq.Queue(name, options)
    for _ in range(ITEMS):
        await queue.add("job", target.value.decode(), {"removeOnComplete": True})
    with target.meter(ITEMS) as meter:
        worker = bullmq.Worker(name, handler, {**options, "concurrency": size})
        await handler.has_all.wait()
    await worker.close(force=True)
    await queue.close()
    return meter.cost


def counter(ours: Call, theirs: Call, step: int) -> Job:
    """Returns a job that repeats a call in `size` tasks. Each call adds `step` to a key."""

    async def job(target: Target, size: int) -> Cost:
        key, meter = target.new_name(), target.meter()
        call = ours if target.is_quorate else theirs
        async with target.python() as db:
            await (db.put if target.is_quorate else db.set)(key, BALANCE)
            # redis-py opens a connection for each task.
            await asyncio.gather(*(db.get(key) for _ in range(size)))
            await meter.repeat_async(lambda: call(db, key), tasks=size)
            found = await db.get(key)
        expect(int(found.value if target.is_quorate else found), BALANCE + meter.units * step)
        return meter.cost

    return job


async def append(target: Target, size: int) -> Cost:
    """Appends 100 bytes to one key `size` times, 50 at a time."""
    key = target.new_name()
    async with target.python() as db:
        await asyncio.gather(*(db.get(key) for _ in range(50)))
        with target.meter(size) as meter:
            for done in range(0, size, 50):
                appends = (db.append(key, target.value) for _ in range(min(50, size - done)))
                lengths = await asyncio.gather(*appends)
    expect(max(lengths), size * len(target.value))
    return meter.cost


ROWS = [
    *rows(ONE, TASKS, "item", {
        "queue.put.js": js("enqueue"),
        "queue.workers.js": js("workers"),
        "queue.idle-workers.js": js("idleWorkers"),
        "queue.workers.python": either(python_workers, bullmq_workers),
    }, REDIS),
    *rows(ONE, (2000, 20_000), "item", {
        "queue.backlog.js": js("backlog", "ready"),
        "queue.delayed.js": js("backlog", "delayed"),
    }, REDIS),
    *rows(ONE, TASKS, "call", {
        "counter.increment.python": counter(
            lambda db, key: db.increment(key), lambda db, key: db.incr(key), 1
        ),
        "counter.expiring.python": counter(
            lambda db, key: db.increment(key, ttl=60),
            lambda db, key: db.pipeline().incr(key).expire(key, 60, nx=True).execute(),
            1,
        ),
        "counter.spend.python": counter(
            lambda db, key: db.spend(key, 1, quorate.Txn().increment("paid")),
            lambda db, key: db.eval(SPEND, 2, key, "paid"),
            -1,
        ),
        "key.expiring.python": counter(
            lambda db, key: db.put(key, BALANCE, ttl=60),
            lambda db, key: db.set(key, BALANCE, ex=60),
            0,
        ),
    }, REDIS),
    *rows(ONE, (500, 5000), "append", {"key.append.python": append}, REDIS),
]  # fmt: skip
