"""Locks: taking one, holding it, and reporting that it was lost."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import weakref
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from types import TracebackType
from typing import TYPE_CHECKING, Any

from .blocks import Block, checked_blocks
from .clock import Duration, WaitTimeoutError, as_limit, as_seconds, ends_within, now, timeout
from .errors import Lost, NotExecuted, is_temporary
from .lease import Lease
from .route import Backoff
from .tasks import coroutine_function, runs
from .transport import log
from .txn import Committed, Txn
from .wait_queue import Place
from .wire import Name, Value, as_name, as_value

if TYPE_CHECKING:
    from .client import Client

MIN_ASK_SECONDS = 1.0
"""The least time for finding out whether the lock is free, however short `wait` is."""
LEAVE_SECONDS = 1.0
"""How long a waiter that gives up waits for its place to go. The rest is done in the background."""


@dataclass(eq=False, slots=True)
class Hold:
    """One use of a lock, from taking it to releasing it."""

    place: Place
    block: Block
    owner: object = None
    """The task or thread that took it."""
    caller: object = None
    """The task or thread that asked for it. Not the owner under `wait_for` or `create_task`."""
    has_block: bool = False
    is_released: bool = False
    guard: asyncio.Task[None] | None = None
    cancelled_task: asyncio.Task[Any] | None = None
    """The task that was cancelled because the lock was lost."""
    earlier_cancellations: int = 0

    async def cancel_when_lost(self, task: asyncio.Task[Any] | None) -> None:
        """Notice a loss at once, and cancel the task that works under the lock."""
        await self.place.wait_until_lost()
        if task and task.cancel():
            self.cancelled_task = task

    async def lost(self) -> None:
        """Wait until the lock is lost or released."""
        if self.guard:
            await asyncio.wait({self.guard})

    def undo_cancel(self) -> bool:
        """Withdraw the lock's own cancellation. Return whether it was the only one."""
        if self.cancelled_task and sys.version_info >= (3, 11):
            return self.cancelled_task.uncancel() <= self.earlier_cancellations
        return self.cancelled_task is not None

    async def release(self) -> bool:
        """Leave the wait queue. Return whether the lock had been lost before."""
        if self.is_released:
            return False
        self.is_released = True
        was_lost = self.place.is_lost
        self.block.end(was_lost=was_lost)
        if self.guard:
            self.guard.cancel()
        lease = self.place.lease
        await lease.release()
        if was_lost or lease._was_emptied:
            lease._report_loss()
        return was_lost or lease._was_emptied


class Lock:
    """A fair lock with a name, shared with the clients of all other languages.

    >>> async with db.lock("report") as lock:
    ...     await lock.transaction(Txn().put("report", "done"))

    If the lock is lost, the block is cancelled and raises `Lost`, as do its further writes.
    Several tasks may share one object: each waits for its turn. The lock is not reentrant.

    After a loss, each write of the block through this client raises `Lost`, and a write that is
    being retried is not sent again. That covers the tasks that the block has started. It also
    covers the caller of `acquire`, until it releases the lock or asks for it again. Reads go on, as
    do other tasks and threads, such as those of a pool.

    If the holder takes the lock again through the same object, that raises `RuntimeError`. Through
    a second object, the holder waits for itself.

    Waiting needs no further connection. Each waiter and holder counts towards the node's
    `limits.watches`, beyond which locks and `Queue.take` raise `NotExecuted` (`too_large`). A
    waiter leaves the wait queue at once on a timeout, a cancellation, Ctrl-C, `close` or a normal
    exit. A normal exit also releases the locks and leases of the tasks and threads that have ended.
    SIGTERM and SIGHUP kill Python outright, unless you handle them, for example by calling
    `sys.exit`.

    A task or thread may abandon `acquire` or `release`, for example on a timeout. Its later
    `release` and `transaction` then do not use the lock while another running task or thread holds
    it. A `try_acquire` that returns false does not count as abandoned. A call belongs to the task
    that makes it, even if you pass the call to `wait_for` or `create_task`. If you pass them your
    own coroutine, that coroutine counts as another task.
    """

    def __init__(
        self,
        client: Client,
        name: Name,
        ttl: Duration,
        holder: Value,
        wait: Duration | None,
        kind: str = "lock",
    ) -> None:
        self._client = client
        self._name = f"{kind}/{as_name(name)}/"
        self._ttl = as_seconds(ttl)
        self._holder = as_value(holder)
        self._wait = as_limit(wait)
        self._holds: dict[object, Hold] = {}
        """By owner. There are several if a block that has lost the lock is still running."""
        self._nothing = Hold(self._new_place(), self._new_block(), is_released=True)
        self._latest = self._nothing
        self._gave_up: weakref.WeakSet[object] = weakref.WeakSet()
        """The tasks and threads whose latest attempt to take or release it has not finished."""

    @property
    def fence(self) -> int:
        """The fencing token. It grows with each holder, so other systems can refuse lower ones."""
        return self._hold_of(_current_task()).place.fence

    @property
    def key(self) -> bytes:
        """The holder's key in the wait queue."""
        return self._hold_of(_current_task()).place.key

    @property
    def lease(self) -> Lease:
        """The lease of the holder's key."""
        return self._hold_of(_current_task()).place.lease

    @property
    def is_lost(self) -> bool:
        """Whether it is no longer held, or may be lost at any moment. This sends no request."""
        return self._hold_of(_current_task()).place.is_lost

    # These methods are not `async def`: their body could then run in another task, and would not
    # know which task called it.

    @coroutine_function
    def transaction(self, txn: Txn) -> Coroutine[Any, Any, Committed]:
        """Execute a transaction only if the lock is held when it arrives. Else raise `Lost`."""
        return self._transaction(_current_task(), txn)

    @coroutine_function
    def acquire(self) -> Coroutine[Any, Any, bool]:
        """Wait for the lock, and return true. Unlike `async with`, a loss cancels nothing."""
        return self._acquire(self._begin_attempt(), self._new_block().enter())

    @coroutine_function
    def try_acquire(self) -> Coroutine[Any, Any, bool]:
        """Take the lock only if it is free. Return whether it was taken."""
        return self._try_acquire(self._begin_attempt(), self._new_block().enter())

    @coroutine_function
    def lost(self, *, wait: Duration | None = None) -> Coroutine[Any, Any, bool]:
        """Wait until the lock is lost or released. Return false if `wait` has passed first."""
        return self._lost(_current_task(), as_limit(wait))

    @coroutine_function
    def release(self) -> Coroutine[Any, Any, None]:
        """Pass the lock on to the next waiter. This does not raise for a lost lock."""
        return self._release(_current_task())

    def _guard(self) -> tuple[bytes, int]:
        return self._hold_of(_current_task()).place._guard()

    def _begin_attempt(self) -> object:
        """Record the calling task and return it. It may give up before its coroutine starts."""
        if caller := _current_task():
            self._gave_up.add(caller)
        return caller

    async def _transaction(self, caller: object, txn: Txn) -> Committed:
        return await self._hold_of(caller).place.transaction(txn)

    async def _acquire(self, caller: object, block: Block) -> bool:
        await self._take(_current_task(), None, block, has_block=False, caller=caller)
        return True

    async def _try_acquire(self, caller: object, block: Block) -> bool:
        hold = await self._take(
            _current_task(), None, block, has_block=False, only_if_free=True, caller=caller
        )
        return hold is not None

    async def _lost(self, caller: object, seconds: float | None) -> bool:
        return await ends_within(self._hold_of(caller).lost(), seconds)

    async def _release(self, caller: object) -> None:
        hold = self._hold_of(caller)
        if hold is self._nothing and not self._latest.is_released:
            log.info(
                "%s was not released: this caller gave up, and another caller holds it", self._name
            )
        if not hold.has_block:
            self._forget(hold)
        with self._noting_failure(caller):
            # Raising for a loss would hide the error of a caller that releases in `finally`.
            await hold.release()

    @contextlib.contextmanager
    def _noting_failure(self, caller: object) -> Iterator[None]:
        try:
            yield
        except BaseException:
            if caller:
                self._gave_up.add(caller)
            raise

    async def _undo(self, hold: Hold | None) -> None:
        """Release a hold that its owner has stopped waiting for."""
        if hold:
            self._gave_up.add(hold.owner)
            await self._finish(hold)

    async def __aenter__(self) -> Lock:
        task = _current_task()
        await self._take(task, task, self._new_block(is_with=True).enter(), has_block=True)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        hold = self._hold_of(_current_task())
        hold.block.leave()
        was_interrupted = hold.undo_cancel() and kind is asyncio.CancelledError
        was_lost = await self._finish(hold)
        if was_interrupted or (was_lost and kind is None):
            raise Lost(f"{self._name} was lost while it was held") from error

    def _hold_of(self, caller: object) -> Hold:
        holds = list(self._holds.values())
        asked_for = (hold for hold in reversed(holds) if hold.caller is caller)
        if hold := self._holds.get(caller) or next(asked_for, None):
            return hold
        # A helper task may work for any open block. It gets the oldest one, so that work
        # which has lost the lock never writes with the fence of the next holder.
        blocks = (hold for hold in holds if hold.has_block and not hold.is_released)
        hold = next(blocks, self._latest)
        # A caller that gave up and cleans up must not release a hold that another has taken since.
        takers = (hold.owner, hold.caller)
        is_foreign = caller in self._gave_up and caller not in takers and any(map(runs, takers))
        return self._nothing if is_foreign else hold

    def _forget(self, hold: Hold) -> None:
        if self._holds.get(hold.owner) is hold:
            del self._holds[hold.owner]

    async def _finish(self, hold: Hold) -> bool:
        """End a block. Return whether the lock had been lost."""
        self._forget(hold)
        return await hold.release()

    def _new_place(self) -> Place:
        return Place(self._client, self._name.encode(), self._ttl)

    def _new_block(self, *, is_with: bool = False) -> Block:
        return Block(self._client._session, self._name, is_with)

    async def _take(
        self,
        owner: object,
        task: asyncio.Task[Any] | None,
        block: Block,
        has_block: bool,
        only_if_free: bool = False,
        caller: object = None,
    ) -> Hold | None:
        caller = caller or owner
        if earlier := self._holds.get(owner):
            if not earlier.is_released and (earlier.has_block or not earlier.place.is_lost):
                raise RuntimeError(f"{self._name} is not reentrant: the caller already holds it")
            await earlier.release()
        place = None
        try:
            with self._noting_failure(caller):
                place = await (self._take_if_free() if only_if_free else self._wait_within_limit())
        finally:
            if not place:
                block.end()
        if caller:
            self._gave_up.discard(caller)
        if not place:
            return None
        place.lease._subject = self._name
        place.lease._used_by(caller, has_block)
        block.place = place
        hold = Hold(place, block, owner, caller, has_block)
        if task and sys.version_info >= (3, 11):
            hold.earlier_cancellations = task.cancelling()
        hold.guard = self._client._resources.spawn(hold.cancel_when_lost(task), "quorate lock")
        self._holds[owner] = hold
        self._latest = hold
        return hold

    async def _take_if_free(self) -> Place | None:
        """Return `None` only if the lock is held. An outage raises `NotExecuted` instead."""
        try:
            async with timeout(self._client._deadline):
                with contextlib.suppress(asyncio.TimeoutError):
                    return await self._wait_in_queue(now())
        except asyncio.TimeoutError:
            raise NotExecuted("unreachable", self._client._session.trouble) from None
        return None

    async def _wait_within_limit(self) -> Place:
        if self._wait is None:
            return await self._wait_in_queue(None)
        limit = max(self._wait, MIN_ASK_SECONDS) if self._wait > 0 else self._client._deadline
        try:
            # This limit applies if the cluster is down. Otherwise `_wait_in_queue` enforces `wait`.
            async with timeout(limit):
                return await self._wait_in_queue(now() + self._wait)
        except asyncio.TimeoutError:
            message = f"{self._name} was not acquired within {self._wait:g} s"
            if self._client.state != "connected":
                message += f": {self._client._session.trouble}"
            raise WaitTimeoutError(message) from None

    async def _wait_in_queue(self, until: float | None) -> Place:
        """Wait to be first in the wait queue. Join again if the place is lost, as in an outage."""
        backoff = Backoff()
        while True:
            # The loss of an outer lock must not pass for that of a place.
            checked_blocks(self._client._session)
            place = self._new_place()
            try:
                await place.join(self._holder)
                await place.wait_for_turn(until)
                return place
            except (Exception, asyncio.CancelledError, KeyboardInterrupt, SystemExit) as error:
                await place.lease._release(LEAVE_SECONDS)
                if not isinstance(error, Lost) and not is_temporary(error):
                    raise
            await asyncio.sleep(backoff.next())


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # A worker thread has no event loop.
        return None
