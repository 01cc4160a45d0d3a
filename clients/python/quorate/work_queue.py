"""Work queues, which the clients of all languages share.

`queue/NAME` counts the items, and each item is the key `queue/NAME/NUMBER`.
A worker claims an item with the key `queue/NAME/NUMBER/taker`, which ends with its lease.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import os
import re
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, overload

from .clock import Duration, WaitTimeoutError, as_limit, now, timeout
from .errors import Compacted, Lost, NotExecuted, Unknown, closed
from .lease import Lease, checked_ttl_ms
from .line import not_held, run_guarded
from .listing import after_page
from .lock import LEAVE_SECONDS, MIN_ASK_SECONDS
from .route import MAX_PAUSE_SECONDS, Backoff
from .txn import Committed, Txn
from .watch import Change
from .wire import Entry, Name, Result, Value, as_name, as_value

if TYPE_CHECKING:
    from .client import Client

NUMBER_DIGITS = 19
TAKER = b"/taker"
FIRST_PAGE_ENTRIES = 64
"""A free item is usually near the front, so a long queue is not read far."""


@dataclass(frozen=True, slots=True)
class Queued(Committed):
    """The result of `Queue.put` with a transaction. It is true if the item was added."""

    number: int | None
    """The item's number, or `None` if a condition did not hold."""


class Item:
    """An item that this program has taken. `async with` gives it back unless it is acknowledged."""

    def __init__(self, client: Client, entry: Entry, lease: Lease, fence: int) -> None:
        self._client = client
        self._entry = entry
        self._lease = lease
        self._fence = fence
        lease._subject = entry.key.decode()

    @property
    def number(self) -> int:
        """The number that `Queue.put` returned."""
        return int(self._entry.key[-NUMBER_DIGITS:])

    @property
    def value(self) -> bytes:
        """The value."""
        return self._entry.value

    @property
    def text(self) -> str:
        """The value as text."""
        return self._entry.text

    def json(self) -> Any:
        """Parse the value as JSON."""
        return self._entry.json()

    @property
    def lease(self) -> Lease:
        """The lease of the claim. Once it is lost, another worker may have the item."""
        return self._lease

    async def acknowledge(self, txn: Txn | None = None) -> Committed:
        """Remove the item and execute `txn`, atomically. Raise `Lost` if the claim is gone.

        The item is removed even if the conditions of `txn` do not hold. The claim always ends.
        """
        try:
            return await self._remove(self._client, txn)
        finally:
            # Do not wait for the release: a cancellation during that wait would hide the outcome.
            await self._lease._release(0)

    async def give_back(self) -> None:
        """Return the item to its place in the queue, unless it was acknowledged."""
        await self._lease.release()

    async def __aenter__(self) -> Item:
        self._lease._used_by(asyncio.current_task(), has_block=True)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.give_back()

    async def _remove(self, client: Client, txn: Txn | None) -> Committed:
        key = self._entry.key
        guard = Txn().if_created_at(key + TAKER, self._fence).delete(key).delete(key + TAKER)
        if self._lease._has_expired:
            raise not_held(key.decode())
        try:
            done = await run_guarded(client, guard, txn or Txn(), key.decode())
        except Lost:
            self._lease._report_loss()
            raise
        self._lease._subject = ""
        return done


class Queue:
    """A queue with a name. One worker at a time has an item, which stays until it is acknowledged.

    >>> async with await db.queue("mails").take() as mail:
    ...     await mail.acknowledge(Txn().increment("sent"))
    """

    def __init__(self, client: Client, name: Name, ttl: Duration) -> None:
        checked_ttl_ms(ttl)
        self._client = client
        self._ttl = ttl
        self._name = f"queue/{as_name(name)}"
        self._prefix = f"{self._name}/".encode()
        self._keys = {"prefix": self._prefix, "keys_only": True}
        # Other keys with this prefix belong to queues with longer names.
        item = re.escape(self._prefix) + b"[0-9]{%d}" % NUMBER_DIGITS
        self._is_item = re.compile(item).fullmatch
        self._is_taker = re.compile(item + TAKER).fullmatch

    @overload
    async def put(self, value: Value, txn: None = None) -> int: ...

    @overload
    async def put(self, value: Value, txn: Txn) -> Queued: ...

    async def put(self, value: Value, txn: Txn | None = None) -> int | Queued:
        """Add an item and return its number. After `Unknown`, `resolve` says if it was added.

        With `txn`, the item is added atomically with its operations, and only if its conditions
        hold. The result is then a `Queued`.
        """
        value = as_value(value)
        if txn is None:
            number = await self._next_number()
            await self._client.put(self._key_of(number), value)
            return number
        both = copy.deepcopy(txn.arguments)
        number = await self._next_number()
        both["success"].append({"put": {"key": self._key_of(number), "value": value}})
        done = await self._client.call("transaction", both)
        if not done["succeeded"]:
            return Queued(False, done["revision"], done["results"], None)
        return Queued(True, done["revision"], done["results"][:-1], number)

    async def take(self, *, wait: Duration | None = None) -> Item:
        """Wait for the first free item, even through an outage.

        `wait` limits the seconds until `TimeoutError`. With 0 an item must be free already.
        """
        wait = as_limit(wait)
        if wait is None:
            return await self._take_until(None)
        try:
            # This limit is for a cluster that is down.
            async with timeout(max(wait, MIN_ASK_SECONDS) if wait > 0 else self._client._deadline):
                return await self._take_until(now() + wait)
        except asyncio.TimeoutError:
            message = f"no item of {self._name} was taken within {wait:g} s"
            if self._client.state != "connected":
                message += f": {self._client._session.trouble}"
            raise WaitTimeoutError(message) from None

    async def try_take(self) -> Item | None:
        """Take the first free item, if there is one."""
        return await self._take_first_free(await self._first_page())

    async def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken."""
        items = 0
        taken = 0
        async for entry in self._client.scan(self._prefix, keys_only=True):
            items += bool(self._is_item(entry.key))
            taken += bool(self._is_taker(entry.key))
        return items, taken

    async def _next_number(self) -> int:
        counted = await self._prepare("increment", {"key": self._name.encode(), "by": 1})
        number = int(counted["number"])
        if number < 0:
            raise NotExecuted("bad_request", f"the counter {self._name} is negative")
        return number

    def _key_of(self, number: int) -> bytes:
        return self._prefix + b"%0*d" % (NUMBER_DIGITS, number)

    async def _prepare(self, name: str, arguments: dict[str, Any]) -> Result:
        """Make a write that adds or removes no item.

        `Unknown` becomes `NotExecuted`, because resolving this write would mislead the caller.
        """
        try:
            with self._client._housekeeping():
                return await self._client.call(name, arguments)
        except Unknown:
            raise self._unanswered() from None

    def _unanswered(self) -> NotExecuted:
        session = self._client._session
        return (
            closed() if session.state == "closed" else NotExecuted("unreachable", session.trouble)
        )

    async def _take_until(self, until: float | None) -> Item:
        backoff = Backoff()
        while True:
            try:
                page = await self._first_page()
                if item := await self._take_first_free(page):
                    return item
                if until is not None and now() >= until:
                    raise asyncio.TimeoutError
                async with timeout(None if until is None else until - now()):
                    await self._wait_for_item(page["revision"])
            except NotExecuted as error:
                # A watch that fell behind may have missed an item, so the queue is read again.
                if not error.may_retry and not isinstance(error, Compacted):
                    raise
                await asyncio.sleep(backoff.next())

    async def _wait_for_item(self, revision: int) -> None:
        try:
            with self._client._watcher({"prefix": self._prefix}, revision + 1) as watcher:
                while not self._frees_item(await watcher.take_all()):
                    pass
        except NotExecuted as error:
            if error.code != "unsupported":
                raise
            # Nodes that keep no history have no watches, so the queue is polled.
            await asyncio.sleep(MAX_PAUSE_SECONDS)

    def _frees_item(self, changes: list[Change]) -> bool:
        if any(change.kind == "put" and self._is_item(change.key) for change in changes):
            return True
        deleted = {change.key for change in changes if change.kind == "delete"}
        return any(
            self._is_taker(key) and key.removesuffix(TAKER) not in deleted for key in deleted
        )

    async def _first_page(self) -> Result:
        return await self._client.call("range", {**self._keys, "limit": FIRST_PAGE_ENTRIES})

    async def _free_items(self, page: Result) -> AsyncGenerator[bytes, None]:
        """Yield the items that look free. Only a claim can tell for certain."""
        while True:
            rows = {row["key"]: row for row in page["entries"]}
            for key, row in rows.items():
                if self._is_item(key) and key + TAKER not in rows:
                    yield key
                elif self._is_taker(key) and not row.get("lease"):
                    # Older nodes accepted claims without a lease, which would never end.
                    remove = Txn().if_unchanged(key, row["mod_revision"]).delete(key)
                    await self._prepare("transaction", remove.arguments)
                    yield key.removesuffix(TAKER)
            if not page["more"]:
                return
            page = await self._client.call("range", after_page(page, self._keys))

    async def _take_first_free(self, page: Result) -> Item | None:
        lease = Lease(self._client, self._ttl, is_plain=False)
        try:
            async with contextlib.aclosing(self._free_items(page)) as keys:
                async for key in keys:
                    if item := await self._claim(key, lease):
                        return item
        except (Exception, asyncio.CancelledError, KeyboardInterrupt, SystemExit):
            await lease._release(LEAVE_SECONDS)
            raise
        await lease._release(0)
        return None

    async def _claim(self, key: bytes, lease: Lease) -> Item | None:
        claim = Txn().if_present(key).if_absent(key + TAKER).get(key)
        expired = NotExecuted("timeout", "the lease ended while an item was being claimed")
        try:
            if not lease.number:
                await lease.__aenter__()
            claim.put(key + TAKER, f"process {os.getpid()}", lease=lease.number)
            done = await self._prepare("transaction", claim.arguments)
        except Unknown:
            raise self._unanswered() from None
        except NotExecuted as error:
            if error.code == "not_found":
                raise expired from None
            raise
        if lease.is_lost:
            raise expired
        if not done["succeeded"]:
            return None
        return Item(self._client, Entry.of(done["results"][0]["entry"]), lease, done["revision"])
