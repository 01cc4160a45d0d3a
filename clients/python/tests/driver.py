"""Runs the shared scenarios: reads one JSON line for each step, and prints one for its result."""

import asyncio
import contextlib
import json
import logging
import math
import sys
from contextlib import aclosing

import quorate


class Log(logging.Handler):
    def __init__(self, level, words=""):
        super().__init__(level)
        self.words = words
        self.lines = []
        logging.getLogger("quorate").addHandler(self)
        logging.getLogger("quorate").setLevel(logging.INFO)

    def emit(self, record):
        if self.words in record.getMessage():
            self.lines.append(record.getMessage())

    def take(self):
        lines = self.lines
        self.lines = []
        return lines


def pair(entry):
    return f"{entry.key.decode()}={entry.text}"


class Driver:
    def __init__(self, endpoints):
        self.endpoints = endpoints
        self.db = None
        self.unknown = None
        self.changes = None
        self.lock = None
        self.lease = None
        self.held = None
        self.leadership = None
        self.leaders = None
        self.item = None
        self.copy = None
        self.registration = None
        self.options = {}
        self.reconnect_log = Log(logging.INFO, "reconnecting")
        self.warning_log = Log(logging.WARNING)

    async def connect(self, *endpoints, **settings):
        return await quorate.connect(*endpoints, **settings)

    async def open(self, deadline=10_000, token_file=None, relay=None):
        self.db = await self.connect(
            self.endpoints, deadline=deadline / 1_000, token_file=token_file, relay=relay
        )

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
        return [pair(entry) async for entry in self.db.scan(prefix=prefix)]

    async def fill(self, prefix, count):
        await asyncio.gather(
            *[self.db.put(f"{prefix}{number:05}", str(number)) for number in range(count)]
        )

    async def count(self, prefix):
        return len([entry async for entry in self.db.scan(prefix=prefix)])

    async def transfer(self, source, target, balance, amount):
        """Move an amount between two keys atomically, if the source has that balance."""
        txn = (
            quorate.Txn()
            .if_value(source, balance)
            .increment(source, -amount)
            .increment(target, amount)
        )
        return (await self.db.transaction(txn)).succeeded

    async def increment_within(self, key, deadline, cancels, kind=None, account=None):
        async def write(db):
            if kind == "spend":
                return int(bool(await db.spend(account, 1, quorate.Txn().increment(key))))
            return await db.increment(key, ttl=3_600 if kind == "expiring" else None)

        if cancels:
            return str(await asyncio.wait_for(write(self.db), deadline / 1_000))
        return str(await write(self.db.within(deadline / 1_000)))

    async def increment_for(self, key, ttl):
        return str(await self.db.increment(key, ttl=ttl / 1_000))

    async def spend(self, key, amount, target, receipt=None):
        txn = quorate.Txn().increment(target, amount)
        if receipt:
            txn.if_absent(receipt).put(receipt, "")
        spent = await self.db.spend(key, amount, txn)
        return "paid" if spent else "short" if spent.is_short else "condition failed"

    async def burst(self, key, count):
        return await asyncio.gather(*[self.db.increment(key) for _ in range(count)])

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
        done = await self.resolve_with_retries(self.unknown)
        if done is None:
            return "not executed"
        return "executed" if done.get("succeeded", True) else "not paid"

    async def watch(self, prefix, from_revision=0):
        self.changes = self.db.watch(prefix=prefix, from_revision=from_revision)
        await self.changes.ready()

    async def follow(self, prefix):
        self.changes = self.db.follow(prefix)
        await self.changes.ready()

    async def next(self):
        change = await anext(self.changes)
        return [change.kind, change.key.decode(), change.entry.text]

    async def unwatch(self):
        async with aclosing(self.changes):
            pass

    async def take_lock(self, name, ttl=10_000, wait=None):
        self.lock = self.db.lock(name, ttl=ttl / 1_000, wait=wait and wait / 1_000)
        taken = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.held = asyncio.create_task(self.hold(taken))
        waiting = asyncio.create_task(taken.wait())
        await asyncio.wait({self.held, waiting}, return_when="FIRST_COMPLETED")
        waiting.cancel()
        if self.held.done():
            self.held.result()

    async def hold(self, taken):
        async with self.lock:
            taken.set()
            await self.cancelled.wait()

    async def release_lock(self):
        if self.held:
            self.cancelled.set()
            await self.held
        else:
            await self.lock.release()

    async def lose_lock(self):
        """Wait until the lock's block ends with `Lost`."""
        await self.held

    async def send_holder_away(self):
        await self.db.call("lease_revoke", {"lease": self.lock.lease.number})

    async def put_under_lock(self, key, value):
        return (await self.lock.transaction(quorate.Txn().put(key, value))).succeeded

    async def take_lease(self, ttl, key, value):
        self.lease = await self.db.lease(ttl / 1_000).__aenter__()
        was_lost = self.lease.is_lost
        await self.lease.put(key, value)
        return "born lost" if was_lost else None

    async def release_lease(self):
        await self.lease.release()

    async def is_lost(self, kind):
        return self.held.done() or self.lock.is_lost if kind == "lock" else self.lease.is_lost

    async def open_from_environment(self):
        self.db = await self.connect()

    async def reconnects(self):
        return self.reconnect_log.take()

    async def warnings(self):
        return self.warning_log.take()

    async def open_lazily(self):
        self.db = await self.connect(self.endpoints, lazy=True)

    async def put_on_lease(self, key, value):
        await self.lease.put(key, value)

    async def end_lease(self):
        await self.db.call("lease_revoke", {"lease": self.lease.number})
        await self.lease.lost()

    async def put_for(self, key, value, ttl):
        await self.db.put(key, value, ttl=ttl / 1_000)

    async def put_for_together(self, key, counter, ttl):
        txn = quorate.Txn().put(key, "1", ttl=ttl / 1_000).increment(counter, ttl=ttl / 1_000)
        await self.db.transaction(txn)

    async def ttl(self, key):
        left = await self.db.ttl(key)
        return "for ever" if left == math.inf else left and math.ceil(left / 60)

    async def touch(self, key, ttl):
        return await self.db.touch(key, ttl=ttl / 1_000)

    async def scan_first(self, prefix, limit):
        return [pair(entry) async for entry in self.db.scan(prefix, limit=limit)]

    async def count_first(self, prefix, limit):
        return len(await self.scan_first(prefix, limit))

    async def scan_keys(self, prefix):
        entries = [entry async for entry in self.db.scan(prefix, keys_only=True)]
        assert not any(entry.value for entry in entries)
        return [entry.key.decode() for entry in entries]

    async def claim(self, key, value):
        return await self.lease.claim(key, value)

    async def try_lock(self, name):
        lock = self.db.lock(name)
        if not await lock.try_acquire():
            return False
        self.lock = lock
        self.held = None
        return True

    async def campaign(self, name, value):
        self.leadership = self.db.election(name).campaign(value)
        await self.leadership.acquire()

    async def resign(self):
        await self.leadership.release()

    async def leader(self, name):
        leader = await self.db.election(name).leader()
        return leader and leader.text

    async def observe(self, name):
        self.leaders = self.db.election(name).leaders()

    async def next_leader(self):
        leader = await anext(self.leaders)
        return leader and leader.text

    async def unobserve(self):
        await self.leaders.aclose()

    def queue(self, name):
        return self.db.queue(name, **self.options)

    async def queue_options(self, options):
        delay = options.get("retry_delay")
        self.options = {**options, "retry_delay": delay and delay / 1_000}

    async def enqueue(self, name, value, delay=0):
        return await self.queue(name).put(value, delay=delay / 1_000)

    async def take(self, name):
        self.item = await self.queue(name).take()
        return self.item.text

    async def try_take(self, name):
        item = await self.queue(name).try_take()
        self.item = item or self.item
        return item and item.text

    async def queue_count(self, name):
        return await self.queue(name).count()

    async def acknowledge(self, key=None):
        await self.item.acknowledge(key and quorate.Txn().increment(key))

    async def give_back(self, delay=None):
        await self.item.give_back(delay and delay / 1_000)

    async def acknowledge_if_absent(self, key):
        await self.item.acknowledge(quorate.Txn().if_absent(key).put(key, ""))

    async def pass_on(self, name, value):
        await self.item.acknowledge(quorate.Txn().enqueue(name, value))

    async def give_back_failed(self, error):
        await self.item.give_back(error=error)

    async def give_back_untried(self):
        await self.item.give_back_untried()

    async def last_error(self):
        return self.item.last_error

    async def cancel(self, name, number):
        return await self.queue(name).cancel(number)

    async def queue_counts(self, name):
        return await self.queue(name).counts()

    async def queue_items(self, name):
        return [f"{it.number} {it.state} {it.text}" async for it in self.queue(name).items()]

    async def attempts(self):
        return self.item.attempts

    async def fail(self):
        with contextlib.suppress(ValueError):
            async with self.item:
                raise ValueError

    async def register(self, key, value, ttl):
        self.registration = await self.db.register(key, value, ttl=ttl / 1_000).__aenter__()

    async def unregister(self):
        await self.registration.__aexit__(None, None, None)

    async def end_lease_of(self, key):
        await self.db.call("lease_revoke", {"lease": (await self.db.get(key)).lease})

    async def view(self, prefix):
        self.copy = self.db.view(prefix)
        await self.copy.ready()

    async def view_entries(self):
        return [pair(entry) for entry in self.copy.entries().values()]

    async def view_until(self, key, value):
        while ((entry := self.copy.get(key)) and entry.text) != value:
            await self.copy.changed()

    async def close_view(self):
        await self.copy.close()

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
            async with await self.connect(self.endpoints) as db:
                await db.get("a", consistency="stale")

    async def close_while(self, key):
        """Close in the middle of a call, which must end with a result or a known error."""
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


async def serve(driver):
    tasks = set()
    reader = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    while line := await reader.readline():
        tasks.add(task := asyncio.create_task(do(driver, line), name="driver"))
        task.add_done_callback(tasks.discard)


if __name__ == "__main__":
    asyncio.run(serve(Driver(sys.argv[1])))
