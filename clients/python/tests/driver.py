"""Runs the shared scenarios: reads one JSON line for each step, and prints one for its result."""

import asyncio
import contextlib
import json
import sys
from contextlib import aclosing

import quorate


class Driver:
    def __init__(self, endpoints):
        self.endpoints = endpoints
        self.db = None
        self.unknown = None
        self.changes = None
        self.lock = None
        self.lease = None

    async def open(self, deadline=10_000):
        self.db = await quorate.connect(self.endpoints, deadline=deadline / 1_000)

    async def close(self):
        await self.db.close()

    async def put(self, key, value):
        await self.db.put(key, value)

    async def get(self, key, consistency="linearizable"):
        entry = await self.db.get(key, consistency=consistency)
        return entry and entry.text

    async def append(self, key, value):
        return await self.db.append(key, value)

    async def increment(self, key, by=1):
        return str(await self.db.increment(key, int(by)))

    async def delete(self, key):
        return await self.db.delete(key)

    async def delete_prefix(self, prefix):
        return await self.db.delete_range(prefix=prefix)

    async def put_if(self, key, value, expect):
        return await self.db.put_if(key, value, expect)

    async def put_if_unchanged(self, key, value, meanwhile):
        """Read, optionally write in between, then write conditionally."""
        entry = await self.db.get(key)
        if meanwhile is not None:
            await self.db.put(key, meanwhile)
        return await self.db.put_if(key, value, entry)

    async def delete_if(self, key, expect):
        return await self.db.delete_if(key, expect)

    async def scan(self, prefix):
        return [f"{entry.key.decode()}={entry.text}" async for entry in self.db.scan(prefix=prefix)]

    async def fill(self, prefix, count):
        await asyncio.gather(
            *[self.db.put(f"{prefix}{number:05}", str(number)) for number in range(count)]
        )

    async def count(self, prefix):
        return len([entry async for entry in self.db.scan(prefix=prefix)])

    async def transfer(self, source, target, balance, amount):
        """Both or neither, and only if the source has that balance."""
        txn = (
            quorate.Txn()
            .if_value(source, balance)
            .increment(source, -amount)
            .increment(target, amount)
        )
        return (await self.db.transaction(txn)).succeeded

    async def increments(self, key, count, at_once):
        """Count each increment once, resolving unknown outcomes."""
        left = iter(range(count))

        async def one_after_the_other():
            for _ in left:
                while True:
                    try:
                        await self.db.increment(key)
                    except quorate.Unknown as unknown:
                        if await self.resolve_with_retries(unknown) is None:
                            continue
                    except quorate.NotExecuted as refused:
                        if not refused.may_retry:
                            raise
                        continue
                    break

        await asyncio.gather(*[one_after_the_other() for _ in range(at_once)])

    async def resolve_with_retries(self, unknown):
        while True:
            try:
                return await self.db.resolve(unknown)
            except quorate.NotExecuted as refused:
                if not refused.may_retry:
                    raise

    async def order(self, key, count):
        """Writes of one client take effect in the order in which they were made."""
        writes = [
            asyncio.ensure_future(self.db.append(key, f"{number},")) for number in range(count)
        ]
        await asyncio.gather(*writes)

    async def resolve(self):
        return (
            "not executed" if await self.resolve_with_retries(self.unknown) is None else "executed"
        )

    async def watch(self, prefix, from_revision=0):
        self.changes = self.db.watch(prefix=prefix, from_revision=from_revision)

    async def follow(self, prefix):
        self.changes = self.db.follow(prefix)

    async def next(self):
        change = await anext(self.changes)
        return [change.kind, change.key.decode(), change.entry.text]

    async def unwatch(self):
        async with aclosing(self.changes):
            pass

    async def take_lock(self, name, ttl=10_000, wait=None):
        self.lock = self.db.lock(name, ttl=ttl / 1_000, wait=wait and wait / 1_000)
        taken = asyncio.Event()
        self.given_up = asyncio.Event()
        self.held = asyncio.create_task(self.hold(taken))
        waiting = asyncio.create_task(taken.wait())
        await asyncio.wait({self.held, waiting}, return_when="FIRST_COMPLETED")
        waiting.cancel()
        if self.held.done():
            self.held.result()

    async def hold(self, taken):
        async with self.lock:
            taken.set()
            await self.given_up.wait()

    async def release_lock(self):
        self.given_up.set()
        await self.held

    async def lose_lock(self):
        """Wait until the lock's block ends with `Lost`."""
        await self.held

    async def send_holder_away(self):
        await self.db.call("lease_revoke", {"lease": self.lock.lease.number})

    async def put_under_lock(self, key, value):
        return (await self.lock.transaction(quorate.Txn().put(key, value))).succeeded

    async def take_lease(self, ttl, key, value):
        self.lease = await self.db.lease(ttl / 1_000).__aenter__()
        await self.lease.put(key, value)

    async def release_lease(self):
        await self.lease.release()

    async def compact(self):
        """Drop all history."""
        await self.db.call("compact", {"revision": await self.db.put("compact", "")})

    async def state(self):
        return self.db.state

    async def tasks(self):
        """Count the client's tasks."""
        await asyncio.sleep(0)
        return len([task for task in asyncio.all_tasks() if task.get_name().startswith("quorate")])

    async def open_and_close(self, count):
        for _ in range(count):
            async with quorate.connect(self.endpoints) as db:
                await db.get("a", consistency="stale")

    async def close_while(self, key):
        """Close in the middle of a call: it ends, and says how."""
        call = asyncio.ensure_future(self.db.increment(key))
        await asyncio.sleep(0)
        await self.db.close()
        with contextlib.suppress(quorate.Unknown, quorate.NotExecuted):
            await call
        await self.db.close()


def describe(error):
    if isinstance(error, quorate.Compacted):
        return "compacted"
    if isinstance(error, quorate.NotExecuted):
        return f"not executed: {error.code}"
    if isinstance(error, quorate.Unknown):
        return "unknown"
    if isinstance(error, asyncio.TimeoutError):
        return "timeout"
    return "lost" if isinstance(error, quorate.Lost) else repr(error)


async def do(driver, line):
    step = json.loads(line)
    name, *arguments = step["do"]
    try:
        result = {"ok": await getattr(driver, name.replace(" ", "_"))(*arguments)}
    except Exception as error:
        if isinstance(error, quorate.Unknown):
            driver.unknown = error
        result = {"fails": describe(error)}
    print(json.dumps({"tag": step["tag"], **result}), flush=True)


async def main():
    driver = Driver(sys.argv[1])
    tasks = set()
    reader = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    while line := await reader.readline():
        tasks.add(task := asyncio.create_task(do(driver, line), name="driver"))
        task.add_done_callback(tasks.discard)


asyncio.run(main())
