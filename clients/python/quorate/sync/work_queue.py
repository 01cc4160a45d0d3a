"""Work queues of the blocking client."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Generator
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn, overload

from .. import work_queue
from ..background import PerProcess
from ..clock import Duration
from ..errors import Lost, NotExecuted
from ..txn import ClaimStep, Committed, Txn
from ..wire import Arguments, Name, Value
from ..work_queue import Counts, ItemState, ListedItem, Queued
from .direct import complete, iterate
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
    def last_error(self) -> str | None:
        """Why an earlier attempt failed."""
        return self._item.last_error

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
            return complete(item._acknowledge(self._client._direct, txn))
        except BaseException as error:
            self._background.post(partial(item._begin_giving_back, item._failure(None, error)))
            raise

    def _own_item(self) -> work_queue.Item:
        if self._background.is_inherited:
            raise Lost("this item belongs to the parent process: nothing was done")
        return self._item

    def _guard(self) -> tuple[bytes, int]:
        return self._own_item()._guard()

    def _acknowledgement(self) -> ClaimStep:
        return self._own_item()._acknowledgement()

    def give_back(
        self, delay: Duration | None = None, *, error: BaseException | str | None = None
    ) -> None:
        """Return the item to its position in the queue. See `quorate.Item.give_back`."""
        self._give_back(self._item._failure(delay, error))

    def give_back_untried(self) -> None:
        """Return the item at once, and do not count this attempt."""
        self._give_back({"untried": True})

    def _give_back(self, arguments: Arguments) -> None:
        is_done = self._item._has_ended and not self._item._giving_back
        if not is_done and not self._background.is_inherited:
            # A client that was closed has given it back already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._item._give_back(arguments))

    def __enter__(self) -> Item:
        self._item.lease._used_by(threading.current_thread(), has_block=True)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.give_back(error=error)


class Queue:
    """A work queue. Threads and forked children may share it. See `quorate.Queue`."""

    def __init__(self, client: Client, name: Name, ttl: Duration, retries: Arguments) -> None:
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
        """Wait for the first ready item. `wait` limits the seconds until `TimeoutError`."""
        taking = self._queues.get().take(wait=wait)
        return Item(self._client, self._client._take(taking, _give_back, wait))

    def try_take(self) -> Item | None:
        """Take the first ready item, if there is one."""
        item = self._client._run(self._queues.get().try_take(), _give_back)
        return Item(self._client, item) if item else None

    def work(self, handler: Callable[[Item], object]) -> NoReturn:
        """Handle one item after another, until the client is closed. See `quorate.Queue.work`."""
        queue = self._queues.get()
        following = None
        while True:
            item = following or self.take()
            following = None
            with queue._logging_failure(item._item), item:
                finishing = queue._acknowledge_and_take(item._item, handler(item))
                taken = self._client._run(finishing, _give_back)
                following = Item(self._client, taken) if taken else None

    def cancel(self, number: int) -> bool:
        """Remove an item that is ready or delayed. Return false if it is taken or gone."""
        return complete(self._directs.get().cancel(number))

    def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken or delayed."""
        return complete(self._directs.get().count())

    def counts(self) -> Counts:
        """Return how many items are ready, taken and delayed."""
        return complete(self._directs.get().counts())

    def items(self, state: ItemState | None = None) -> Generator[ListedItem, None, None]:
        """Yield the items by number, and take none. See `quorate.Queue.items`."""
        return iterate(self._directs.get().items(state))


async def _give_back(item: work_queue.Item | None) -> None:
    if item:
        await item.give_back_untried()
