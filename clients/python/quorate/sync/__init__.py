"""The blocking client, for scripts and threads.

>>> from quorate import sync
>>> with sync.connect("127.0.0.1:7101,127.0.0.1:7102") as db:
...     db.put("config/limit", "10")
...     for change in db.watch(prefix="config/"):
...         print(change.kind, change.key)

Threads may share a client. Its connection runs on a background thread.
After a fork, the child opens its own connection at its first call.

Open locks, leases, queue items and iterators stay with the parent.

The background thread renews leases, and Ctrl-C cannot interrupt it. It also runs `on_state` and the
token function. If one of those blocks the thread, calls raise `NotExecuted` (`timeout`) or
`Unknown` a second after their deadline or `wait`, and calls without a time limit keep waiting. If
an error ends the thread, every wait ends at once with `NotExecuted` (`closed`) or `Unknown`, and
locks count as lost.

Under gevent, the thread is still a real one, and a call blocks only its greenlet. Several clients
and `asyncio.run` work side by side. `on_state` must not spawn greenlets, because the client's
thread does not run them. Under eventlet, `connect` raises `RuntimeError`.
"""

from ..composed import Spent
from ..errors import Lost, NotExecuted, Unknown
from ..tracing import CallReport
from ..txn import Committed, Txn
from ..watch import Change
from ..wire import Entry
from ..work_queue import Counts, ListedItem, Queued
from .client import Client, connect
from .locks import Election, Lease, Lock
from .registration import Registration
from .streams import Follow, Leaders, View, Watch
from .work_queue import Item, Queue

__all__ = [
    "CallReport",
    "Change",
    "Client",
    "Committed",
    "Counts",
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
    "Registration",
    "Spent",
    "Txn",
    "Unknown",
    "View",
    "Watch",
    "connect",
]
