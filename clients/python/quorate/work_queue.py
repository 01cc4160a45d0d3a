"""Work queues. Their rules are in the nodes, so each put, take and acknowledgement is one call."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Literal, NamedTuple, NoReturn, TypeAlias, overload

from .clock import Duration, WaitTimeoutError, as_limit, checked_ttl_ms, ends_within, now
from .errors import NotExecuted, QuorateError, Unknown, closed, is_out_of_space
from .item import Item as Item
from .lease import Lease
from .lock import MIN_ASK_SECONDS
from .route import Backoff
from .tasks import REVOKING
from .transport import log
from .txn import Committed, Txn, item_arguments
from .waits import Wait
from .wire import Arguments, Name, Result, Value, as_name, as_number

if TYPE_CHECKING:
    from .client import Client

ItemState: TypeAlias = Literal["ready", "taken", "delayed"]


@dataclass(frozen=True, slots=True)
class Queued(Committed):
    """The result of `Queue.put` with a transaction. It is true if the item was added."""

    number: int | None
    """The item's number, or `None` if a condition did not hold."""


class Counts(NamedTuple):
    """How many items of a queue are in each state."""

    ready: int
    taken: int
    delayed: int


@dataclass(frozen=True, slots=True)
class ListedItem:
    """An item as `Queue.items` saw it."""

    number: int
    state: ItemState
    value: bytes
    attempts: int
    """How many times it was taken."""
    last_error: str | None
    due: datetime | None
    """When a delayed item becomes ready."""

    @classmethod
    def of(cls, row: Result) -> ListedItem:
        """Make one from a reply."""
        due_ms = row.get("due_ms")
        due = datetime.fromtimestamp(due_ms / 1_000, timezone.utc) if due_ms else None
        value = row.get("value", b"")
        return cls(
            row["number"], row["state"], value, row.get("attempts", 0), row.get("error"), due
        )

    @property
    def text(self) -> str:
        """The value as text."""
        return self.value.decode()


class Queue:
    """A queue with a name. One worker at a time has an item, which stays until it is acknowledged.

    >>> async with await db.queue("mails").take() as mail:
    ...     await mail.acknowledge(Txn().increment("sent"))
    """

    def __init__(self, client: Client, name: Name, ttl: Duration, retries: Arguments) -> None:
        self._client = client
        self._name = as_name(name)
        self._ttl = ttl
        self._retries = retries
        self._take = {"queue": self._name, "ttl_ms": checked_ttl_ms(ttl), **retries}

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

        If a condition fails, the `Queued` is false, its `number` is `None`, and the operations
        after `otherwise()` run. With `if_held`, a program that has lost its lock or its leadership
        queues nothing.
        """
        arguments = item_arguments(self._name, value, delay)
        if txn is None:
            return int((await self._client.call("queue_put", arguments))["item"]["number"])
        steps = [*txn.arguments["success"], {"queue_put": arguments}]
        done = await self._client._transact({**txn.arguments, "success": steps})
        number = done["results"].pop()["item"]["number"] if done["succeeded"] else None
        return Queued(done["succeeded"], done["revision"], done["results"], number)

    async def take(self, *, wait: Duration | None = None) -> Item:
        """Wait for the first ready item, even through an outage.

        `wait` limits the seconds until `TimeoutError`. With 0 an item must be ready already.
        If a full store refuses the claim until then, that refusal is raised instead.

        A claim that is under way at the end of `wait` gets up to one more second. While a full
        store refuses claims, this logs a warning and tries again. A `take` that is cancelled gives
        its item back without counting an attempt.
        """
        seconds = as_limit(wait)
        if item := await self._take_within(math.inf if seconds is None else seconds):
            return item
        raise WaitTimeoutError(f"no item of queue/{self._name} was taken within {seconds:g} s")

    async def try_take(self) -> Item | None:
        """Take the first ready item, if there is one."""
        return await self._take_ready(self._client._deadline)

    async def work(self, handler: Callable[[Item], Awaitable[object]]) -> NoReturn:
        """Handle one item after another, until this task is cancelled.

        An item is acknowledged when the handler returns, together with the `Txn` that it may
        return. If the handler raises, the item is given back with that error, which is logged.

        The acknowledgement and the next take are one request. This goes on through outages, and
        ends when the client is closed. For several workers, run it in several tasks or threads.
        """
        following = None
        while True:
            item = following or await self.take()
            following = None
            with self._logging_failure(item):
                async with item:
                    following = await self._acknowledge_and_take(item, await handler(item))

    async def cancel(self, number: int) -> bool:
        """Remove an item that is ready or delayed. Return false if it is taken or gone."""
        arguments = {"queue": self._name, "number": as_number("number", number)}
        item = (await self._client.call("queue_remove", arguments))["item"]
        return item is not None and item["state"] == "removed"

    async def count(self) -> tuple[int, int]:
        """Return how many items there are, and how many of them are taken or delayed."""
        counts = await self.counts()
        return sum(counts), counts.taken + counts.delayed

    async def counts(self) -> Counts:
        """Return how many items are ready, taken and delayed."""
        [row] = (await self._client.call("queues", {"queue": self._name}))["queues"]
        return Counts(*(row.get(state, 0) for state in Counts._fields))

    async def items(self, state: ItemState | None = None) -> AsyncGenerator[ListedItem, None]:
        """Yield the items by number, and take none. Each page shows the queue as it is then."""
        arguments = {"queue": self._name, "state": state, "values": True, "after": 0}
        while True:
            page = await self._client.call("queue_items", arguments)
            for row in page["items"]:
                yield ListedItem.of(row)
            if not page.get("more"):
                return
            arguments["after"] = page["items"][-1]["number"]

    async def _take_within(self, wait: float) -> Item | None:
        until = now() + wait
        backoff = Backoff()
        has_warned = False
        while True:
            # A take that is under way at the end of `wait` gets the time to finish.
            left = max(until - now(), MIN_ASK_SECONDS) if wait > 0 else math.inf
            try:
                item = await self._take_ready(min(left, self._client._deadline))
                if item or now() >= until or not await self._wait_for_item(until - now()):
                    return item
            except NotExecuted as error:
                if not error.may_retry:
                    raise
                is_full = is_out_of_space(error)
                if is_full and not has_warned:
                    log.warning("a worker of queue/%s waits for space: %s", self._name, error)
                    has_warned = True
                await asyncio.sleep(min(backoff.next(), until - now()))
                if now() < until:
                    continue
                if is_full:
                    raise
                message = f"no item of queue/{self._name} was taken within {wait:g} s: {error}"
                raise WaitTimeoutError(message) from None

    async def _wait_for_item(self, seconds: float) -> bool:
        """Return whether the node has woken this caller in time."""
        wait = Wait(self._client._session, {"queue": self._name})
        try:
            return await ends_within(wait.leaves("asking", "waiting"), as_limit(seconds))
        finally:
            wait.end()

    async def _take_ready(self, deadline: float) -> Item | None:
        while True:
            with self._claiming() as sent_at:
                taken = await self._client.call("queue_take", self._take, deadline)
                item = await self._adopt(taken, sent_at)
            if not taken.get("more"):
                return item

    async def _acknowledge_and_take(self, item: Item, result: object) -> Item | None:
        """Finish an item whose handler has returned. Return the next one, if one is ready."""
        if item._has_ended:
            return None
        txn = result if isinstance(result, Txn) else Txn()
        try:
            with self._claiming() as sent_at:
                done = await item._remove_with(self._client, txn, {"queue_take": self._take})
                taken = done["results"][-1] if done["succeeded"] else {"item": None}
                return await self._adopt(taken, sent_at)
        except NotExecuted as error:
            if item._has_ended and error.code != "condition_failed":
                return None
            may_be_of_take = error.code in ("closed", "permission_denied", "too_large")
            if not (may_be_of_take or is_out_of_space(error)):
                raise
        # A refusal of the next take must not cost the work that was done.
        await item.acknowledge(txn)
        return None

    @contextlib.contextmanager
    def _logging_failure(self, item: Item) -> Iterator[None]:
        try:
            yield
        except Exception:
            log.warning("attempt %d at %s failed", item.attempts, item._key, exc_info=True)

    @contextlib.contextmanager
    def _claiming(self) -> Iterator[float]:
        """Undo the block's take if its outcome is unknown. Give the time at which it begins."""
        session = self._client._session
        resources = self._client._resources
        resources.refuse_if_closing()
        resources.claims += 1
        try:
            yield now()
        except Unknown as unknown:
            resources.spawn(self._undo_unknown(unknown), REVOKING)
            is_closed = session.state == "closed"
            raise closed() if is_closed else NotExecuted("unreachable", session.trouble) from None
        except asyncio.CancelledError as cancelled:
            if isinstance(cancelled.__cause__, Unknown):
                resources.spawn(self._undo_unknown(cancelled.__cause__), REVOKING)
                cancelled.__cause__ = None
            raise
        finally:
            resources.claims -= 1

    async def _adopt(self, taken: Result, sent_at: float) -> Item | None:
        if dead := taken.get("dead"):
            message = "%d items of queue/%s had no attempts left, and were moved"
            log.warning(message, dead, self._name)
        if not (row := taken["item"]):
            return None
        lease = Lease(self._client, self._ttl, is_plain=False)
        try:
            await lease._adopt(row["lease"], sent_at)
        except (QuorateError, asyncio.CancelledError):
            self._client._resources.spawn(self._undo(row), REVOKING)
            raise
        return Item(self._client, self._name, row, lease, self._retries)

    async def _undo_unknown(self, unknown: Unknown) -> None:
        try:
            done = await self._client.within(self._ttl).resolve(unknown)
        finally:
            self._client._forget(unknown)
        if done and (row := done.get("results", [done])[-1].get("item")):
            await self._undo(row)

    async def _undo(self, row: Result) -> None:
        """Return the item of a take that has failed. If this fails too, the claim expires."""
        if row["state"] == "taken":
            claim = {"queue": self._name, "number": row["number"], "fence": row["fence"]}
            await self._client.call("queue_give_back", {**claim, "untried": True}, self._ttl)
