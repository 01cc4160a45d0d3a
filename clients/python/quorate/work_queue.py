"""Work queues, which the clients of all languages share.

`queue/NAME` counts the items, and each item is the key `queue/NAME/NUMBER`.
A worker claims an item with the key `queue/NAME/NUMBER/taker`, which ends with its lease.
Each claim appends nothing to the item, so that its version counts the attempts.
A delay is a taker on a lease that nobody renews.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import itertools
import math
import os
import re
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, overload

from .clock import Duration, WaitTimeoutError, as_limit, now, timeout
from .errors import Compacted, NotExecuted, Unknown, closed
from .item import DELAYED, NUMBER_DIGITS, TAKER
from .item import Item as Item
from .lease import Lease, checked_ttl_ms
from .listing import READ_ATTEMPTS, after_page
from .lock import LEAVE_SECONDS, MIN_ASK_SECONDS
from .retries import Retries, checked_delay
from .route import MAX_PAUSE_SECONDS, Backoff
from .transport import log
from .txn import Committed, Txn
from .watch import Change
from .wire import Arguments, Entry, Name, Result, Value, as_name, as_value

if TYPE_CHECKING:
    from .client import Client

FIRST_PAGE_ENTRIES = 64
"""A free item is usually near the front, so a long queue is not read far."""
MIN_CLAIM_SECONDS = 1.0
"""The least time for a claim, even at the end of `wait`. Giving one up would cost an attempt."""


@dataclass(frozen=True, slots=True)
class Queued(Committed):
    """The result of `Queue.put` with a transaction. It is true if the item was added."""

    number: int | None
    """The item's number, or `None` if a condition did not hold."""


class Queue:
    """A queue with a name. One worker at a time has an item, which stays until it is acknowledged.

    >>> async with await db.queue("mails").take() as mail:
    ...     await mail.acknowledge(Txn().increment("sent"))
    """

    def __init__(self, client: Client, name: Name, ttl: Duration, retries: Retries) -> None:
        checked_ttl_ms(ttl)
        self._client = client
        self._ttl = ttl
        self._retries = retries
        self._name = f"queue/{as_name(name)}"
        self._prefix = f"{self._name}/".encode()
        # Only keys that go on with a digit, which leaves out the default queue of failed items.
        self._range = {"start": self._prefix + b"0", "end": self._prefix + b":"}
        self._keys = {**self._range, "keys_only": True}
        # Other keys in this range belong to queues with longer names.
        item = re.escape(self._prefix) + b"[0-9]{%d}" % NUMBER_DIGITS
        self._is_item = re.compile(item).fullmatch
        self._is_taker = re.compile(item + TAKER).fullmatch

    @overload
    async def put(self, value: Value, txn: None = None, *, delay: Duration = 0) -> int: ...

    @overload
    async def put(self, value: Value, txn: Txn, *, delay: Duration = 0) -> Queued: ...

    async def put(
        self, value: Value, txn: Txn | None = None, *, delay: Duration = 0
    ) -> int | Queued:
        """Add an item and return its number. After `Unknown`, `resolve` says if it was added.

        With `txn`, the item is added atomically with its operations, and only if its conditions
        hold. The result is then a `Queued`. No worker gets the item for `delay` seconds.
        """
        value = as_value(value)
        seconds = checked_delay(delay)
        both = copy.deepcopy((txn or Txn()).arguments)
        number = await self._next_number()
        if txn is None and not seconds:
            await self._client.put(self._key_of(number), value)
            return number
        given = len(both["success"])
        done = await self._put_in(both, self._key_of(number), value, seconds)
        if txn is None:
            return number
        if not done["succeeded"]:
            return Queued(False, done["revision"], done["results"], None)
        return Queued(True, done["revision"], done["results"][:given], number)

    async def _put_in(self, txn: Arguments, key: bytes, value: bytes, delay: float) -> Result:
        txn["success"].append({"put": {"key": key, "value": value}})
        if not delay:
            return await self._client.call("transaction", txn)
        taker = {"key": key + TAKER, "value": DELAYED}
        txn["success"].append({"put": taker})
        return await self._client._call_with_ttl("transaction", txn, taker, delay)

    async def take(self, *, wait: Duration | None = None) -> Item:
        """Wait for the first free item, even through an outage.

        `wait` limits the seconds until `TimeoutError`. With 0 an item must be free already.
        """
        wait = as_limit(wait)
        if wait is None:
            return await self._take_until(math.inf, math.inf)
        patience = max(wait, MIN_ASK_SECONDS) if wait > 0 else self._client._deadline
        try:
            return await self._take_until(now() + wait, now() + patience)
        except asyncio.TimeoutError:
            message = f"no item of {self._name} was taken within {wait:g} s"
            if self._client.state != "connected":
                message += f": {self._client._session.trouble}"
            raise WaitTimeoutError(message) from None

    async def try_take(self) -> Item | None:
        """Take the first free item, if there is one."""
        return await self._take_first_free(await self._first_page())

    async def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken or delayed."""
        for _ in range(READ_ATTEMPTS - 1):
            with contextlib.suppress(Compacted):
                return await self._count()
        return await self._count()

    async def _count(self) -> tuple[int, int]:
        items = 0
        taken = 0
        async for entry in self._client.scan(
            start=self._range["start"], end=self._range["end"], keys_only=True
        ):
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

    async def _take_until(self, until: float, give_up_at: float) -> Item:
        """Wait for an item until the first moment, and for the cluster until the second."""
        backoff = Backoff()
        while now() < give_up_at:
            try:
                async with timeout(as_limit(give_up_at - now())):
                    page = await self._first_page()
                async with timeout(as_limit(max(give_up_at - now(), MIN_CLAIM_SECONDS))):
                    if item := await self._take_first_free(page):
                        return item
                if now() >= until:
                    break
                async with timeout(as_limit(until - now())):
                    await self._wait_for_item(page["revision"])
            except NotExecuted as error:
                # A watch that fell behind may have missed an item, so the queue is read again.
                if not error.may_retry and not isinstance(error, Compacted):
                    raise
                await asyncio.sleep(min(backoff.next(), give_up_at - now()))
        raise asyncio.TimeoutError

    async def _wait_for_item(self, revision: int) -> None:
        try:
            with self._client._watcher(self._range, revision + 1) as watcher:
                while not self._frees_item(await watcher.take_all()):
                    pass
        except NotExecuted as error:
            if error.code != "unsupported":
                raise
            # Nodes that keep no history have no watches, so the queue is polled.
            await asyncio.sleep(MAX_PAUSE_SECONDS)

    def _frees_item(self, changes: list[Change]) -> bool:
        revisions = itertools.groupby(changes, lambda change: change.revision)
        return any(self._revision_frees_item(list(revision)) for _, revision in revisions)

    def _revision_frees_item(self, changes: list[Change]) -> bool:
        put = {change.key for change in changes if change.kind == "put"}
        deleted = {change.key for change in changes if change.kind == "delete"} - put
        return any(self._is_item(key) and key + TAKER not in put for key in put) or any(
            self._is_taker(key) and key.removesuffix(TAKER) not in deleted for key in deleted
        )

    async def _first_page(self) -> Result:
        return await self._client.call("range", {**self._keys, "limit": FIRST_PAGE_ENTRIES})

    async def _free_items(self, page: Result) -> AsyncGenerator[tuple[bytes, int], None]:
        """Yield the key and version of each item that looks free. Only a claim is certain."""
        while True:
            rows = {row["key"]: row for row in page["entries"]}
            for key, row in rows.items():
                if self._is_item(key) and key + TAKER not in rows:
                    yield key, row["version"]
                elif self._is_taker(key) and not row.get("lease"):
                    # Stored data needs this: a claim without a lease would never end.
                    remove = Txn().if_unchanged(key, row["mod_revision"]).delete(key)
                    await self._prepare("transaction", remove.arguments)
                    item = key.removesuffix(TAKER)
                    yield item, rows.get(item, {}).get("version", 1)
            if not page["more"]:
                return
            page = await self._client.call("range", after_page(page, self._keys))

    async def _take_first_free(self, page: Result) -> Item | None:
        lease = Lease(self._client, self._ttl, is_plain=False)
        try:
            async with contextlib.aclosing(self._free_items(page)) as items:
                async for key, version in items:
                    if self._retries.are_used_up(version):
                        await self._move_to_dead(key)
                    elif item := await self._claim(key, lease):
                        return item
        except (Exception, asyncio.CancelledError, KeyboardInterrupt, SystemExit):
            await lease._release(LEAVE_SECONDS)
            raise
        lease._begin_release()
        return None

    async def _move_to_dead(self, key: bytes) -> None:
        entry = await self._client.get(key)
        if entry is None or not self._retries.are_used_up(entry.version):
            return
        dead = self._client.queue(self._retries.dead)
        dead_key = dead._key_of(await dead._next_number())
        move = Txn().if_unchanged(key, entry.mod_revision).if_absent(key + TAKER)
        move.delete(key).put(dead_key, entry.value)
        if (await self._prepare("transaction", move.arguments))["succeeded"]:
            message = "%s has failed %d times, and was moved to %s"
            log.warning(message, key.decode(), entry.version - 1, dead_key.decode())

    async def _claim(self, key: bytes, lease: Lease) -> Item | None:
        claim = Txn().if_present(key).if_absent(key + TAKER).append(key, b"").get(key)
        if most := self._retries.max_attempts:
            claim._if(key, "version", "<", most + 1)
        expired = NotExecuted("timeout", "the lease ended while an item was being claimed")
        try:
            if not lease._number:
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
        entry = Entry.of(done["results"][1]["entry"])
        retry_delay = 0 if self._retries.are_used_up(entry.version) else self._retries.delay
        return Item(self._client, entry, lease, done["revision"], retry_delay)
