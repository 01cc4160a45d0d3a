"""The blocking client, for scripts and threads.

>>> from quorate import sync
>>> with sync.connect("127.0.0.1:7101,127.0.0.1:7102") as db:
...     db.put("config/limit", "10")
...     for change in db.watch(prefix="config/"):
...         print(change.kind, change.key)

Threads may share a client. Its connection runs on a background thread.
After a fork, the child opens its own connection at its first call.
"""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Coroutine, Generator, Iterable
from types import TracebackType
from typing import Any, TypeVar

from . import client as asynchronous
from .background import Background, PerProcess
from .client import DEFAULT_ENDPOINTS, Consistency
from .errors import Lost, NotExecuted, Unknown
from .lease import Lease as AsyncLease
from .lock import Hold
from .lock import Lock as AsyncLock
from .session import State
from .txn import Committed, Txn
from .watch import Change
from .wire import Data, Entry, as_bytes

T = TypeVar("T")


class Lease:
    """A lease that is renewed in the background while its block is open. See `quorate.Lease`."""

    def __init__(self, client: Client, ttl: float) -> None:
        self.ttl = ttl
        self._client = client
        self._leases: PerProcess[AsyncLease] = PerProcess(lambda: client._client.lease(ttl))

    @property
    def number(self) -> int:
        """The number to pass as `lease=`."""
        return self._leases.latest().number

    @property
    def is_lost(self) -> bool:
        """Whether it has ended, or may end at any moment. This sends no request."""
        return self._leases.is_inherited or self._leases.get().is_lost

    def lost(self) -> None:
        """Wait until it is lost or released."""
        if not self.is_lost:
            with contextlib.suppress(NotExecuted):
                self._client._run(self._leases.get().lost())

    def put(self, key: Data, value: Data) -> int:
        """Set a key that is removed when the lease ends. Return the revision."""
        if self._leases.is_inherited:
            raise Lost("this lease belongs to the parent process: nothing was done")
        return self._client._run(self._leases.get().put(key, value))

    def release(self) -> None:
        """End the lease and remove its keys. A forked child leaves its parent's lease alone."""
        if not self._leases.is_inherited:
            # A client that was closed has released it already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._leases.get().release())

    def __enter__(self) -> Lease:
        self._client._background.run(self._leases.get().__aenter__(), undo=AsyncLease.release)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.release()


class Lock:
    """A lock for `with`. Threads may share one object. See `quorate.Lock`.

    Losing the lock does not interrupt the block, which raises `Lost` at its end.
    Inside the block, check `is_lost` or write through `transaction`.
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
        """A number above that of every earlier holder. Other systems can refuse lower ones."""
        return self._hold.place.fence

    @property
    def is_lost(self) -> bool:
        """Whether it is no longer held, or may be lost at any moment. This sends no request."""
        return self._locks.is_inherited or self._hold.place.is_lost

    def transaction(self, txn: Txn) -> Committed:
        """Execute a transaction only if the lock is held when it arrives. Else raise `Lost`."""
        if self._locks.is_inherited:
            raise Lost("this lock belongs to the parent process: nothing was done")
        return self._client._run(self._hold.place.transaction(txn))

    def __enter__(self) -> Lock:
        lock = self._lock
        taking = lock._take(threading.current_thread(), None, has_block=True)
        self._client._background.run(taking, undo=lock._finish)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        was_lost = True
        if not self._locks.is_inherited:
            # A client that was closed has released it already.
            with contextlib.suppress(NotExecuted):
                was_lost = self._client._run(self._lock._finish(self._hold))
        if was_lost and kind is None:
            raise Lost("the lock was lost while it was held")


class Client:
    """A session with the cluster, made by `connect`. See `quorate.Client`."""

    def __init__(self, backgrounds: PerProcess[Background], deadline: float) -> None:
        self._backgrounds = backgrounds
        self._views = PerProcess(lambda: backgrounds.get().client.within(deadline))

    @property
    def _background(self) -> Background:
        return self._backgrounds.get()

    @property
    def _client(self) -> asynchronous.Client:
        return self._views.get()

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        return self._background.run(work)

    @property
    def state(self) -> State:
        """`connecting`, `connected` or `closed`."""
        if self._backgrounds.is_inherited:
            return "closed" if self._backgrounds.is_closed else "connecting"
        return self._client.state

    def call(
        self, name: str, arguments: dict[str, Any], deadline: float | None = None
    ) -> dict[str, Any]:
        """Send any operation of docs/protocol.md, and return its `ok` map."""
        return self._run(self._client.call(name, arguments, deadline))

    def get(
        self, key: Data, *, consistency: Consistency = "linearizable", revision: int = 0
    ) -> Entry | None:
        """Read a key, now or at an old revision. Return `None` if it does not exist."""
        return self._run(self._client.get(key, consistency=consistency, revision=revision))

    def put(self, key: Data, value: Data, *, lease: int = 0) -> int:
        """Set a key. Return the revision."""
        return self._run(self._client.put(key, value, lease=lease))

    def append(self, key: Data, value: Data) -> int:
        """Add bytes at the end of a value. Return its new length."""
        return self._run(self._client.append(key, value))

    def increment(self, key: Data, by: int = 1) -> int:
        """Add to a decimal number. Return the sum."""
        return self._run(self._client.increment(key, by))

    def delete(self, key: Data) -> bool:
        """Remove a key. Return whether it existed."""
        return self._run(self._client.delete(key))

    def delete_range(
        self, *, prefix: Data | None = None, start: Data | None = None, end: Data | None = None
    ) -> int:
        """Remove a range of keys at once. Return how many there were."""
        return self._run(self._client.delete_range(prefix=prefix, start=start, end=end))

    def put_if(self, key: Data, value: Data, expect: Data | Entry | None) -> bool:
        """Set a key if it is absent (`None`), has that value, or is unchanged since that entry."""
        return self._run(self._client.put_if(key, value, expect))

    def delete_if(self, key: Data, expect: Data | Entry) -> bool:
        """Remove a key if it is as expected."""
        return self._run(self._client.delete_if(key, expect))

    def transaction(self, txn: Txn) -> Committed:
        """Execute several operations together or not at all."""
        return self._run(self._client.transaction(txn))

    def resolve(self, unknown: Unknown) -> dict[str, Any] | None:
        """Find out whether a write was executed. See `quorate.Client.resolve`."""
        return self._run(self._client.resolve(unknown))

    def scan(
        self, *, prefix: Data | None = None, start: Data | None = None, end: Data | None = None
    ) -> Generator[Entry, None, None]:
        """Yield the entries of a range in order. See `quorate.Client.scan`."""
        return self._background.iterate(self._client.scan(prefix=prefix, start=start, end=end))

    def watch(
        self,
        *,
        key: Data | None = None,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        from_revision: int = 0,
        previous: bool = False,
    ) -> Generator[Change, None, None]:
        """Yield each change of a key or a range. See `quorate.Client.watch`."""
        changes = self._client.watch(
            key=key,
            prefix=prefix,
            start=start,
            end=end,
            from_revision=from_revision,
            previous=previous,
        )
        return self._background.iterate(changes)

    def follow(self, prefix: Data) -> Generator[Change, None, None]:
        """Yield each existing key as a `put`, then each change."""
        return self._background.iterate(self._client.follow(prefix))

    def read_all(self, *, prefix: Data) -> tuple[list[Entry], int]:
        """Return all entries of a prefix at one revision, and that revision."""
        return self._run(self._client.read_all(prefix=prefix))

    def lease(self, ttl: float = 10) -> Lease:
        """Return a lease of `ttl` seconds, for `with db.lease() as lease`."""
        return Lease(self, ttl)

    def lock(
        self, name: str, *, ttl: float = 10, holder: Data | None = None, wait: float | None = None
    ) -> Lock:
        """Return a lock, for `with db.lock("nightly") as lock`. See `quorate.Client.lock`."""
        label = None if holder is None else as_bytes(holder)
        return Lock(self, lambda: self._client.lock(name, ttl=ttl, holder=label, wait=wait))

    def members(self) -> list[dict[str, Any]]:
        """List the members: `id`, `peer`, `client` and `role`."""
        return self._run(self._client.members())

    def status(self) -> dict[str, Any]:
        """Return the status of the node that this client is connected to."""
        return self._run(self._client.status())

    def within(self, deadline: float) -> Client:
        """Return a view of this client with another deadline, as in `db.within(0.5).get("a")`."""
        return Client(self._backgrounds, deadline)

    def close(self) -> None:
        """End the session and its thread. A forked child leaves its parent's session alone."""
        self._backgrounds.is_closed = True
        if not self._backgrounds.is_inherited:
            self._background.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.close()


def connect(
    endpoints: str | Iterable[str] = DEFAULT_ENDPOINTS,
    *,
    token: str | None = None,
    ca: str | os.PathLike[str] | None = None,
    deadline: float = 10,
    sessionless: bool = False,
    on_state: Callable[[State], None] | None = None,
) -> Client:
    """Connect to a cluster. See `quorate.connect`. `on_state` runs on the background thread."""
    connecting = asynchronous.connect(
        endpoints, token=token, ca=ca, deadline=deadline, sessionless=sessionless, on_state=on_state
    )
    client = Client(PerProcess(lambda: Background(connecting._make)), deadline)
    try:
        client.call("ping", {})
    except BaseException:
        client.close()
        raise
    return client
