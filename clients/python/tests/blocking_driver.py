"""Runs the steps of the seeded test with the blocking client. See driver.py."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor

from driver import Reconnects, serve

from quorate import sync

MOST_THREADS = 256


class Steps:
    def __init__(self, endpoints):
        self.endpoints = endpoints
        self.log = Reconnects()
        self.db = self.changes = self.lock = self.lease = None

    def open(self, deadline, token_file, relay):
        self.db = sync.connect(
            self.endpoints, deadline=deadline / 1_000, token_file=token_file, relay=relay
        )

    def close(self):
        self.db.close()

    def get(self, key):
        entry = self.db.get(key)
        return entry and entry.text

    def increment_within(self, key, deadline, _cancels):
        """A thread cannot be cancelled, so the call always has a deadline."""
        return str(self.db.within(deadline / 1_000).increment(key))

    def burst(self, key, count):
        """The calls of different threads have no order."""
        with ThreadPoolExecutor(MOST_THREADS) as pool:
            return sorted(pool.map(self.db.increment, [key] * count))

    def watch(self, prefix):
        self.changes = self.db.watch(prefix)
        self.changes.ready()

    def next(self):
        change = next(self.changes)
        return [change.kind, change.key.decode(), change.entry.text]

    def take_lock(self, name, ttl, wait=None):
        self.lock = self.db.lock(name, ttl=ttl / 1_000, wait=wait and wait / 1_000)
        self.lock.acquire()

    def release_lock(self):
        self.lock.release()

    def take_lease(self, ttl, key, value):
        self.lease = self.db.lease(ttl / 1_000).__enter__()
        was_lost = self.lease.is_lost
        self.lease.put(key, value)
        return "born lost" if was_lost else None

    def release_lease(self):
        self.lease.release()

    def is_lost(self, kind):
        return getattr(self, kind).is_lost

    def reconnects(self):
        return self.log.take()


class OnThreads:
    """Runs each step on a thread. All steps on a lock share one, because the lock belongs to it."""

    def __init__(self, steps):
        self.steps = steps
        self.unknown = None
        self.holder = ThreadPoolExecutor(1)

    async def resolve(self):
        result = await asyncio.to_thread(self.steps.db.resolve, self.unknown)
        return "not executed" if result is None else "executed"

    def __getattr__(self, name):
        pool = self.holder if name in ("take_lock", "is_lost", "release_lock") else None
        run = asyncio.get_running_loop().run_in_executor
        return lambda *arguments: run(pool, getattr(self.steps, name), *arguments)


asyncio.run(serve(OnThreads(Steps(sys.argv[1]))))
