"""Work queues of the blocking client."""

from __future__ import annotations

import contextlib
import threading
from typing import TYPE_CHECKING, Any, overload

from .. import work_queue
from ..background import PerProcess
from ..clock import Duration
from ..errors import Lost, NotExecuted
from ..retries import Retries
from ..txn import Committed, Txn
from ..wire import Name, Value
from ..work_queue import Queued
from .direct import complete
from .locks import Lease

if TYPE_CHECKING:
    from .client import Client


class Item:
    """An item that this program has taken. `with` gives it back unless it is acknowledged."""

    def __init__(self, client: Client, item: work_queue.Item) -> None:
        self._client = client
        self._background = client._background
        self._item = item
        self._lease = Lease(client, item.lease.ttl, lambda: item.lease)

    @property
    def number(self) -> int:
        """The number that `Queue.put` returned."""
        return self._item.number

    @property
    def attempts(self) -> int:
        """How many times it was taken, including this time."""
        return self._item.attempts

    @property
    def value(self) -> bytes:
        """The value."""
        return self._item.value

    @property
    def text(self) -> str:
        """The value as text."""
        return self._item.text

    def json(self) -> Any:
        """Parse the value as JSON."""
        return self._item.json()

    @property
    def lease(self) -> Lease:
        """The lease of the claim. Once it is lost, another worker may have the item."""
        return self._lease

    def acknowledge(self, txn: Txn | None = None) -> Committed:
        """Remove the item and execute `txn`, atomically. See `quorate.Item.acknowledge`."""
        item = self._own_item()
        try:
            return complete(item._remove(self._client._direct, txn))
        finally:
            self._background.clean_up(item.give_back(), 0)

    def _own_item(self) -> work_queue.Item:
        if self._background.is_inherited:
            raise Lost("this item belongs to the parent process: nothing was done")
        return self._item

    def _guard(self) -> tuple[bytes, int]:
        return self._own_item()._guard()

    def give_back(self, delay: Duration | None = None) -> None:
        """Return the item to its place in the queue. See `quorate.Item.give_back`."""
        if not self._background.is_inherited:
            # A client that was closed has given it back already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._item.give_back(delay))

    def __enter__(self) -> Item:
        self._item.lease._used_by(threading.current_thread(), has_block=True)
        return self

    def __exit__(self, *_: object) -> None:
        self.give_back()


class Queue:
    """A work queue. Threads and forked children may share it. See `quorate.Queue`."""

    def __init__(self, client: Client, name: Name, ttl: Duration, retries: Retries) -> None:
        self._client = client
        self._queues = PerProcess(lambda: work_queue.Queue(client._client, name, ttl, retries))
        self._directs = PerProcess(lambda: work_queue.Queue(client._direct, name, ttl, retries))

    @overload
    def put(self, value: Value, txn: None = None, *, delay: Duration = 0) -> int: ...

    @overload
    def put(self, value: Value, txn: Txn, *, delay: Duration = 0) -> Queued: ...

    def put(self, value: Value, txn: Txn | None = None, *, delay: Duration = 0) -> int | Queued:
        """Add an item, alone or as a part of `txn`. See `quorate.Queue.put`."""
        queue = self._directs.get()
        if txn is None:
            return complete(queue.put(value, delay=delay))
        return complete(queue.put(value, txn, delay=delay))

    def take(self, *, wait: Duration | None = None) -> Item:
        """Wait for the first free item. `wait` limits the seconds until `TimeoutError`."""
        taking = self._queues.get().take(wait=wait)
        return Item(self._client, self._client._take(taking, _give_back, wait))

    def try_take(self) -> Item | None:
        """Take the first free item, if there is one."""
        item = self._client._run(self._queues.get().try_take(), _give_back)
        return Item(self._client, item) if item else None

    def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken or delayed."""
        return complete(self._directs.get().count())


async def _give_back(item: work_queue.Item | None) -> None:
    if item:
        await item.give_back(0)
