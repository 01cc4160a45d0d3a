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
