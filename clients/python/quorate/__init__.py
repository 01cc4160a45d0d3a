"""The Python client of Quorate: exactly-once writes, watches that resume, and fenced locks.

>>> import asyncio, quorate
>>> async def main():
...     async with quorate.connect("127.0.0.1:7101,127.0.0.1:7102") as db:
...         await db.put("config/limit", "10")
...         entry = await db.get("config/limit")
...         print(entry.text if entry else "no such key")
>>> asyncio.run(main())
10

`quorate.sync` is the blocking client. `quorate.testing` starts real nodes for tests.

Keys and values are bytes. Text is stored as UTF-8, and an integer value in decimal. A `bytearray`
or `memoryview` is copied when the call starts to run. The name of a lock, an election or a queue
may also be a path or a UUID. All times are seconds, or `timedelta` objects.

# Features

- reads and writes: `db.get(key)`, `db.put(key, value)`, `append`, `increment`, `delete`
- conditional writes: `db.put_if(key, value, expect)`, `db.delete_if(key, expect)`
- transactions: `db.transaction(txn)`
- scans: `db.scan(prefix)`, `db.scan(start=a, end=b)`, `db.read_all(prefix)`
- scans with a limit or keys only: `db.scan(prefix, limit=10, keys_only=True)`
- keys that expire: `db.put(key, value, ttl=60)`, `db.put_if(key, value, None, ttl=60)`,
  `txn.put(key, value, ttl=60)`
- time left: `db.ttl(key)`, `db.touch(key)`, `db.touch(key, ttl=60)`
- counters that expire: `db.increment(key, ttl=60)`
- payments: `db.spend(key, amount, txn)`
- failover: automatic, until the deadline of `connect` or `db.within(seconds)`
- unknown outcomes: `db.resolve(unknown)`, `db.unresolved()`
- watches: `db.watch(prefix)`, `db.watch(key=key, from_revision=7, previous=True)`
- following a range: `db.follow(prefix)`
- views: `db.view(prefix)`
- leases: `db.lease(ttl=10)`, `lease.put(key, value)`, `lease.lost()`
- lost leases: `lease.is_lost`, `lease.lost(wait=5)`, a warning in the log
- claims on a lease: `lease.claim(key, value)`, `db.put_if(key, value, old, lease=lease.number)`
- locks: `db.lock(name)`, `lock.acquire()`, `lock.release()`, `lock.lost()`
- trying a lock: `lock.try_acquire()`, `db.lock(name, wait=0)`
- elections: `db.election(name)`
- queues: `db.queue(name)`, `queue.work(handler)`, `queue.take()`
- retries in queues: `db.queue(name, retry_delay=5, max_attempts=5)`, `queue.put(value, delay=60)`,
  `item.give_back(error=error)`, `item.give_back_untried()`, `item.attempts`, `item.last_error`
- pipelines: `item.acknowledge(txn)`, `txn.enqueue(name, value)`, `txn.acknowledge(item)`
- looking into a queue: `queue.counts()`, `queue.items()`, `queue.cancel(number)`
- registrations: `db.register(key, value, ttl=10)`
- starting without the cluster: `connect(lazy=True)`, `view.ready(wait=5)`
- closing: `db.close()`
- settings from the environment: `connect()`
- changing the token: `connect(token_file=path)`, `connect(token=function)`
- changing the CA: `connect(ca=path)`, then replace the file
- reasons for reconnects: `logging.getLogger("quorate")`
"""

from .client import Client, Connecting, Consistency, connect
from .composed import Spent
from .election import Candidate, Election, Leaders
from .errors import Compacted, Lost, NotExecuted, QuorateError, Unknown
from .lease import Lease
from .lock import Lock
from .registration import Registration
from .session import State
from .streams import Follow, Watch
from .tracing import CallReport
from .txn import Committed, Txn
from .view import View
from .watch import Change
from .wire import Data, Entry
from .work_queue import Counts, Item, ListedItem, Queue, Queued

__all__ = [
    "CallReport",
    "Candidate",
    "Change",
    "Client",
    "Committed",
    "Compacted",
    "Connecting",
    "Consistency",
    "Counts",
    "Data",
    "Election",
    "Entry",
    "Follow",
    "Item",
    "Leaders",
    "Lease",
    "ListedItem",
    "Lock",
    "Lost",
    "NotExecuted",
    "Queue",
    "Queued",
    "QuorateError",
    "Registration",
    "Spent",
    "State",
    "Txn",
    "Unknown",
    "View",
    "Watch",
    "connect",
]
