"""Leases, locks and elections of the blocking client."""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Callable, Coroutine
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from ..background import STUCK_SECONDS, PerProcess
from ..clock import Duration, as_limit, as_seconds, ends_within, now
from ..election import Candidate
from ..election import Election as AsyncElection
from ..errors import Lost, NotExecuted
from ..lease import Lease as AsyncLease
from ..lock import Hold
from ..lock import Lock as AsyncLock
from ..txn import Committed, Txn
from ..wait_queue import Place
from ..wire import Data, Value, as_value
from .direct import complete
from .streams import Leaders

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")


class Lease:
    """A lease that is renewed in the background while its block is open. See `quorate.Lease`."""

    def __init__(
        self, client: Client, ttl: Duration, make: Callable[[], AsyncLease] | None = None
    ) -> None:
        self.ttl: float = as_seconds(ttl)
        self._client = client
        self._leases: PerProcess[AsyncLease] = PerProcess(
            make or (lambda: client._client.lease(ttl))
        )

    @property
    def number(self) -> int:
        """The number to pass as `lease=`."""
        return self._leases.latest().number

    @property
    def is_lost(self) -> bool:
        """Whether it has ended, or may end at any moment. This sends no request."""
        return self._leases.is_inherited or _has_failed(self._client) or self._leases.get().is_lost

    def lost(self, *, wait: Duration | None = None) -> bool:
        """Wait until it is lost or released. Return false if `wait` has passed first."""
        return _wait_for_loss(self, lambda: self._leases.get().lost(), wait)

    def put(self, key: Data, value: Value) -> int:
        """Set a key that is removed when the lease ends. Return the revision."""
        return self._client.put(key, value, lease=self._held_number())

    def claim(self, key: Data, value: Value) -> bool:
        """Like `put`, but only if the key is absent. Return whether it was."""
        return self._client.put_if(key, value, None, lease=self._held_number())

    def during(self, work: Callable[[], T]) -> T:
        """Call `work`, which is not interrupted. Raise `Lost` unless the lease outlasts it."""
        if not self.is_lost:
            result = work()
            if not self.is_lost:
                return result
        raise Lost(f"lease {self.number} could not be renewed in time, or was revoked")

    def _held_number(self) -> int:
        if self._leases.is_inherited:
            raise Lost("this lease belongs to the parent process: nothing was done")
        return self._leases.get()._held_number()

    def release(self) -> None:
        """End the lease and remove its keys. A forked child leaves its parent's lease alone."""
        if not self._leases.is_inherited:
            # A client that was closed has released it already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._leases.get().release())

    def __enter__(self) -> Lease:
        self._client._run(self._leases.get().__aenter__(), AsyncLease.release)
        self._leases.get()._used_by(threading.current_thread(), has_block=False)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.release()


class Lock:
    """A lock for `with`. Threads may share one object. See `quorate.Lock`.

    Losing the lock does not interrupt the block. Its next write raises `Lost`, or else its end.
    """

    def __init__(self, client: Client, make: Callable[[], AsyncLock]) -> None:
        self._client = client
        self._locks = PerProcess(make)

    @property
    def _lock(self) -> AsyncLock:
        return self._locks.get()

    @property
    def _hold(self) -> Hold:
        return self._locks.latest()._hold_of(threading.current_thread())

    @property
    def fence(self) -> int:
        """The fencing token. It grows with each holder, so other systems can refuse lower ones."""
        return self._hold.place.fence

    @property
    def is_lost(self) -> bool:
        """Whether it is no longer held, or may be lost at any moment. This sends no request."""
        return self._locks.is_inherited or _has_failed(self._client) or self._hold.place.is_lost

    def transaction(self, txn: Txn) -> Committed:
        """Execute a transaction only if the lock is held when it arrives. Else raise `Lost`."""
        return complete(self._own_place().transaction(txn, self._client._direct))

    def _own_place(self) -> Place:
        if self._locks.is_inherited:
            raise Lost("this lock belongs to the parent process: nothing was done")
        return self._hold.place

    def _guard(self) -> tuple[bytes, int]:
        return self._own_place()._guard()

    @property
    def key(self) -> bytes:
        """The holder's key in the wait queue."""
        return self._hold.place.key

    @property
    def lease(self) -> Lease:
        """The lease of the holder's key."""
        if self._locks.is_inherited:
            raise Lost("this lock belongs to the parent process")
        lease = self._hold.place.lease
        return Lease(self._client, lease.ttl, lambda: lease)

    def acquire(self) -> bool:
        """Wait for the lock, and return true. Call `release` afterwards."""
        return self._take(has_block=False)

    def try_acquire(self) -> bool:
        """Take the lock only if it is free. Return whether it was taken."""
        return self._take(has_block=False, only_if_free=True)

    def lost(self, *, wait: Duration | None = None) -> bool:
        """Wait until the lock is lost or released. Return false if `wait` has passed first."""
        return _wait_for_loss(self, lambda: self._hold.lost(), wait)

    def release(self) -> None:
        """Pass the lock on. A forked child leaves its parent's lock alone."""
        if not self._locks.is_inherited:
            # A client that was closed has released it already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._lock._release(threading.current_thread()))

    def _take(self, has_block: bool, only_if_free: bool = False) -> bool:
        lock = self._lock
        block = lock._new_block(is_with=has_block).enter()
        taking = lock._take(threading.current_thread(), None, block, has_block, only_if_free)
        return self._client._take(taking, lock._undo, 0 if only_if_free else lock._wait) is not None

    def __enter__(self) -> Lock:
        self._take(has_block=True)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        hold = self._hold
        hold.block.leave()
        was_lost = True
        if not self._locks.is_inherited:
            # A client that was closed has released it already.
            with contextlib.suppress(NotExecuted):
                was_lost = self._client._run(self._lock._finish(hold))
        if was_lost and kind is None:
            raise Lost("the lock was lost while it was held")


class Election:
    """An election among programs. See `quorate.Election`."""

    def __init__(self, client: Client, make: Callable[[], AsyncElection]) -> None:
        self._client = client
        self._elections = PerProcess(make)

    def campaign(self, value: Value, *, wait: Duration | None = None) -> Lock:
        """Return the leadership as a lock, for `with`. Others can read `value`."""
        label = as_value(value)
        return Lock(self._client, lambda: self._elections.get().campaign(label, wait=wait))

    def leader(self) -> Candidate | None:
        """Return the current leader, if there is one."""
        return self._client._run(self._elections.get().leader())

    def candidates(self) -> list[Candidate]:
        """Return the leader, then the waiting candidates in order."""
        return self._client._run(self._elections.get().candidates())

    def leaders(self) -> Leaders:
        """Yield the current leader, then each new one. Short-lived leaders may be skipped."""
        return Leaders(self._client, self._elections.get().leaders())


def _has_failed(client: Client) -> bool:
    """Return whether an error has ended the thread that renews the client's leases."""
    return bool(client._background.failure)


def _wait_for_loss(
    held: Lease | Lock, lost: Callable[[], Coroutine[Any, Any, object]], wait: Duration | None
) -> bool:
    """Wait for a loss. Also poll `is_lost`: a blocked thread neither renews nor reports."""
    seconds = as_limit(wait)
    until = math.inf if seconds is None else now() + seconds
    while not held.is_lost:
        if (left := until - now()) <= 0:
            return False
        try:
            waiting = ends_within(lost(), as_limit(left))
            return held._client._background.run(waiting, limit=STUCK_SECONDS)
        except NotExecuted as error:
            if not error.may_retry:
                break
    return True
