"""Runs the shared scenarios with the blocking client. See driver.py."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import os
import sys
from concurrent.futures import ThreadPoolExecutor

from driver import Driver, serve

import quorate
from quorate import background, sync
from quorate.sync.direct import BlockingAnswer

MOST_THREADS = 256


@functools.cache
def pool_of(_process):
    return ThreadPoolExecutor(MOST_THREADS)


async def on_thread(function, *arguments, pool=None, **named):
    # A step is not under the locks that earlier steps took on the same thread.
    call = functools.partial(contextvars.Context().run, function, *arguments, **named)
    loop = asyncio.get_running_loop()
    return wrap(await loop.run_in_executor(pool or pool_of(os.getpid()), call))


def wrap(value):
    if inspect.isgenerator(value):
        return all_of(value)
    return OnThreads(value) if type(value).__module__.startswith("quorate.sync") else value


async def all_of(generator):
    for item in await on_thread(list, generator):
        yield item


class OnThreads:
    """Gives a blocking object the interface of its asyncio twin."""

    def __init__(self, blocking):
        self.blocking = blocking
        self._twin = getattr(quorate, type(blocking).__name__)

    def __getattr__(self, name):
        member = getattr(self.blocking, name)
        if inspect.iscoroutinefunction(getattr(self._twin, name, None)):
            return functools.partial(on_thread, member)
        if callable(member):
            return lambda *arguments, **named: wrap(member(*arguments, **named))
        return wrap(member)

    async def __aenter__(self):
        return await on_thread(self.blocking.__enter__)

    async def __aexit__(self, *error):
        await on_thread(self.blocking.__exit__, *error)

    async def __anext__(self):
        return await on_thread(next, self.blocking)

    async def aclose(self):
        self.blocking.close()


class BlockingDriver(Driver):
    """The steps that differ, because threads have no order and cannot be cancelled."""

    async def connect(self, *endpoints, **settings):
        return await on_thread(sync.connect, *endpoints, **settings)

    async def increment_within(self, key, deadline, _cancels, *more):
        return await super().increment_within(key, deadline, False, *more)

    async def burst(self, key, count):
        return sorted(await super().burst(key, count))

    async def order(self, key, count):
        """Queue all writes before waiting, because a slow machine needs long for each answer."""

        def append_all():
            direct = self.db.blocking._direct
            writes = []
            for number in range(count):
                arguments = {"key": key, "value": f"{number},"}
                write = BlockingAnswer(direct._background, "append", arguments, direct._deadline)
                direct._submit(write.call)
                writes.append(write)
            for write in writes:
                write.wait()

        await on_thread(append_all)

    async def watch(self, prefix, from_revision=0):
        self.changes = await on_thread(self.db.blocking.watch, prefix, from_revision=from_revision)
        await self.changes.ready()

    async def take_lock(self, name, ttl=10_000, wait=None):
        self.lock = self.db.lock(name, ttl=ttl / 1_000, wait=wait and wait / 1_000)
        await self.lock.acquire()

    async def release_lock(self):
        await self.lock.release()

    async def lose_lock(self):
        await self.lock.lost()
        await self.lock.__aexit__(None, None, None)

    async def is_lost(self, kind):
        return getattr(self, kind).is_lost

    async def tasks(self):
        """Count the client's threads, which end a moment after `close` under gevent."""

        def count():
            return sum(not thread.is_inherited for thread in background._running.copy())

        with contextlib.suppress(asyncio.TimeoutError):
            async with quorate.clock.timeout(5):
                while count():
                    await asyncio.sleep(0.01)
        return count()


if __name__ == "__main__":
    asyncio.run(serve(BlockingDriver(sys.argv[1])))
