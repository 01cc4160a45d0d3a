"""Work queues of the blocking client."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any, overload

from .. import work_queue
from ..background import PerProcess
from ..clock import Duration
from ..errors import Lost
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
        if self._background.is_inherited:
            raise Lost("this item belongs to the parent process: nothing was done")
        try:
            return complete(self._item._remove(self._client._direct, txn))
        finally:
            self._background.clean_up(self._item.give_back(), 0)

    def give_back(self) -> None:
        """Return the item to its place in the queue, unless it was acknowledged."""
        self._lease.release()

    def __enter__(self) -> Item:
        self._item.lease._used_by(threading.current_thread(), has_block=True)
        return self

    def __exit__(self, *_: object) -> None:
        self.give_back()


class Queue:
    """A work queue. Threads and forked children may share it. See `quorate.Queue`."""

    def __init__(self, client: Client, name: Name, ttl: Duration) -> None:
        self._client = client
        self._queues = PerProcess(lambda: client._client.queue(name, ttl=ttl))
        self._directs = PerProcess(lambda: client._direct.queue(name, ttl=ttl))

    @overload
    def put(self, value: Value, txn: None = None) -> int: ...

    @overload
    def put(self, value: Value, txn: Txn) -> Queued: ...

    def put(self, value: Value, txn: Txn | None = None) -> int | Queued:
        """Add an item, alone or as a part of `txn`. See `quorate.Queue.put`."""
        queue = self._directs.get()
        return complete(queue.put(value)) if txn is None else complete(queue.put(value, txn))

    def take(self, *, wait: Duration | None = None) -> Item:
        """Wait for the first free item. `wait` limits the seconds until `TimeoutError`."""
        taking = self._queues.get().take(wait=wait)
        return Item(self._client, self._client._take(taking, _give_back, wait))

    def try_take(self) -> Item | None:
        """Take the first free item, if there is one."""
        item = self._client._run(self._queues.get().try_take(), _give_back)
        return Item(self._client, item) if item else None

    def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken."""
        return complete(self._directs.get().count())


async def _give_back(item: work_queue.Item | None) -> None:
    if item:
        await item.give_back()
