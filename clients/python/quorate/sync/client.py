"""The methods of the blocking client."""

from __future__ import annotations

import math
import weakref
from collections.abc import Callable, Coroutine, Generator, Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from .. import client as asynchronous
from ..background import Background, PerProcess, Undo, drop_soon
from ..client import Consistency
from ..clock import Duration, as_limit, as_seconds
from ..composed import Spent
from ..dropping import Lifetime
from ..errors import Unknown
from ..retries import retries_of
from ..session import State
from ..tracing import Hook
from ..transport import FileName
from ..txn import Committed, Txn
from ..wire import Data, Entry, KeysToDelete, Name, Value, as_bytes, as_name, as_value
from .direct import DirectClient, complete, iterate
from .locks import Election, Lease, Lock
from .registration import Registration
from .streams import Follow, View, Watch
from .work_queue import Queue

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


class Client:
    """A session with the cluster, made by `connect`. See `quorate.Client`."""

    def __init__(
        self, backgrounds: PerProcess[Background], deadline: float, lifetime: Lifetime
    ) -> None:
        def new_view() -> asynchronous.Client:
            view = backgrounds.get().client.within(deadline)
            view._lifetime = lifetime
            return view

        self._lifetime = lifetime
        self._backgrounds = backgrounds
        self._deadline = deadline
        self._views = PerProcess(new_view)
        self._directs = PerProcess(lambda: DirectClient(backgrounds.get(), deadline, lifetime))

    @property
    def _direct(self) -> DirectClient:
        return self._directs.get()

    @property
    def _background(self) -> Background:
        return self._backgrounds.get()

    @property
    def _client(self) -> asynchronous.Client:
        return self._views.get()

    def _run(self, work: Coroutine[Any, Any, T], undo: Undo[T] | None = None) -> T:
        """Wait for work to which the deadline applies."""
        return self._background.run(work, undo, self._deadline)

    def _take(self, work: Coroutine[Any, Any, T], undo: Undo[T], wait: Duration | None) -> T:
        """Wait for a lock or an item. With `wait=0` the deadline applies."""
        return self._background.run(work, undo, self._limit(wait))

    def _wait(self, work: Coroutine[Any, Any, T], wait: Duration | None) -> T:
        """Wait for work that enforces `wait` itself."""
        return self._background.run(work, limit=self._limit(wait))

    def _limit(self, wait: Duration | None) -> float:
        seconds = as_limit(wait)
        return math.inf if seconds is None else seconds or self._deadline

    @property
    def state(self) -> State:
        """`connecting`, `connected` or `closed`."""
        if self._backgrounds.is_inherited:
            return "closed" if self._backgrounds.is_closed else "connecting"
        background = self._background
        return "closed" if background.failure or background.is_closing else self._client.state

    def call(
        self, name: str, arguments: dict[str, Any], deadline: Duration | None = None
    ) -> dict[str, Any]:
        """Send any operation of docs/reference/protocol.md, and return its `ok` map."""
        return complete(self._direct.call(name, arguments, deadline))

    def get(
        self, key: Data, *, consistency: Consistency = "linearizable", revision: int = 0
    ) -> Entry | None:
        """Read a key, now or at an old revision. Return `None` if it does not exist."""
        return complete(self._direct.get(key, consistency=consistency, revision=revision))

    def put(self, key: Data, value: Value, *, lease: int = 0, ttl: Duration | None = None) -> int:
        """Set a key. Return the revision. The key ends with `lease`, or after `ttl` seconds."""
        return complete(self._direct.put(key, value, lease=lease, ttl=ttl))

    def append(self, key: Data, value: Value) -> int:
        """Add bytes at the end of a value. Return its new length."""
        return complete(self._direct.append(key, value))

    def increment(self, key: Data, by: int = 1, *, ttl: Duration | None = None) -> int:
        """Add to a decimal number. Return the sum. A key without an expiry ends after `ttl`."""
        return complete(self._direct.increment(key, by, ttl=ttl))

    def ttl(self, key: Data) -> float | None:
        """Return the seconds until a key expires: infinity if it never does, `None` if absent."""
        return complete(self._direct.ttl(key))

    def touch(self, key: Data, *, ttl: Duration | None = None) -> bool:
        """Start a key's time to live again, or give it `ttl`. Return whether the key exists."""
        return complete(self._direct.touch(key, ttl=ttl))

    def spend(self, key: Data, amount: int, txn: Txn | None = None) -> Spent:
        """Subtract from a balance that suffices, and execute `txn`. See `quorate.Client.spend`."""
        return complete(self._direct.spend(key, amount, txn))

    def delete(self, key: Data) -> bool:
        """Remove a key. Return whether it existed."""
        return complete(self._direct.delete(key))

    def delete_range(self, **keys: Unpack[KeysToDelete]) -> int:
        """Remove a range of keys at once. See `quorate.Client.delete_range`."""
        return complete(self._direct.delete_range(**keys))

    def put_if(
        self,
        key: Data,
        value: Value,
        expect: Value | Entry | None,
        *,
        lease: int = 0,
        ttl: Duration | None = None,
    ) -> bool:
        """Set a key if it is absent (`None`), has that value, or is unchanged since that entry."""
        return complete(self._direct.put_if(key, value, expect, lease=lease, ttl=ttl))

    def delete_if(self, key: Data, expect: Value | Entry) -> bool:
        """Remove a key if it is as expected."""
        return complete(self._direct.delete_if(key, expect))

    def transaction(self, txn: Txn) -> Committed:
        """Execute several operations together or not at all."""
        return complete(self._direct.transaction(txn))

    def unresolved(self) -> list[Unknown]:
        """Return the last 4,096 writes that timed out or were interrupted, and await `resolve`."""
        if self.state == "closed":
            return self._client.unresolved()
        return self._background.evaluate(self._client.unresolved, self._deadline)

    def resolve(self, unknown: Unknown) -> dict[str, Any] | None:
        """Find out whether a write was executed. See `quorate.Client.resolve`."""
        return complete(self._direct.resolve(unknown))

    def scan(
        self,
        prefix: Data | None = None,
        *,
        start: Data | None = None,
        end: Data | None = None,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> Generator[Entry, None, None]:
        """Yield the entries of a range in order. See `quorate.Client.scan`."""
        pages = iterate(self._direct._pages(prefix, start, end, limit, keys_only))
        return (entry for page in pages for entry in page["entries"])

    def watch(
        self,
        prefix: Data | None = None,
        *,
        key: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        from_revision: int = 0,
        previous: bool = False,
    ) -> Watch:
        """Yield each change of a key or a range. See `quorate.Client.watch`."""
        changes = self._client.watch(
            key=key,
            prefix=prefix,
            start=start,
            end=end,
            from_revision=from_revision,
            previous=previous,
        )
        return Watch(self, changes)

    def follow(self, prefix: Data) -> Follow:
        """Yield each existing key as a `put`, then each change."""
        return Follow(self, self._client.follow(prefix))

    def view(self, prefix: Data, *, wait: Duration | None = None) -> View:
        """Return a local copy of a prefix, for `with db.view("flags/") as flags`."""
        return View(self, as_bytes(prefix), wait)

    def read_all(self, prefix: Data) -> tuple[list[Entry], int]:
        """Return all entries of a prefix at one revision, and that revision."""
        return self._run(self._client.read_all(prefix=prefix))

    def lease(self, ttl: Duration = 10) -> Lease:
        """Return a lease of `ttl` seconds, for `with db.lease() as lease`."""
        return Lease(self, ttl)

    def lock(
        self,
        name: Name,
        *,
        ttl: Duration = 10,
        holder: Value | None = None,
        wait: Duration | None = None,
    ) -> Lock:
        """Return a lock, for `with db.lock("report") as lock`. See `quorate.Client.lock`."""
        label = None if holder is None else as_value(holder)
        text = as_name(name)
        return Lock(self, lambda: self._client.lock(text, ttl=ttl, holder=label, wait=wait))

    def election(self, name: Name, *, ttl: Duration = 10) -> Election:
        """Return an election. `ttl` is how many seconds others wait for a leader that died."""
        return Election(self, lambda: self._client.election(name, ttl=ttl))

    def queue(
        self,
        name: Name,
        *,
        ttl: Duration = 10,
        retry_delay: Duration | None = None,
        max_attempts: int | None = None,
        dead: Name | None = None,
    ) -> Queue:
        """Return a work queue. See `quorate.Client.queue`."""
        return Queue(self, name, ttl, retries_of(name, retry_delay, max_attempts, dead))

    def register(
        self, key: Data, value: Value, *, ttl: Duration = 10, wait: Duration | None = None
    ) -> Registration:
        """Return a key that exists during a block. See `quorate.Client.register`."""
        return Registration(self, lambda: self._client.register(key, value, ttl=ttl, wait=wait))

    def members(self) -> list[dict[str, Any]]:
        """List the members: `id`, `peer`, `client` and `role`."""
        return complete(self._direct.members())

    def status(self) -> dict[str, Any]:
        """Return the status of the node that this client is connected to.

        A follower that relays returns the status of the leader.
        """
        return complete(self._direct.status())

    def within(self, deadline: Duration) -> Client:
        """Return a view of this client with another deadline, as in `db.within(0.5).get("a")`."""
        return Client(self._backgrounds, as_seconds(deadline), self._lifetime)

    def close(self) -> None:
        """End the session and its thread. A forked child leaves its parent's session alone."""
        self._backgrounds.is_closed = True
        if not self._backgrounds.is_inherited:
            self._background.close(self._deadline)

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.close()


def connect(
    endpoints: str | Iterable[str] | None = None,
    *,
    cluster: str | None = None,
    token: str | Callable[[], str] | None = None,
    token_file: FileName | None = None,
    ca: FileName | None = None,
    cert: FileName | None = None,
    cert_key: FileName | None = None,
    deadline: Duration = 10,
    lazy: bool = False,
    sessionless: bool = False,
    relay: bool | None = None,
    learn_members: bool = True,
    on_state: Callable[[State], None] | None = None,
    on_call: Hook | None = None,
) -> Client:
    """Connect to a cluster. See `quorate.connect`. `on_state` runs on the background thread."""
    connecting = asynchronous.connect(
        endpoints,
        cluster=cluster,
        token=token,
        token_file=token_file,
        ca=ca,
        cert=cert,
        cert_key=cert_key,
        deadline=deadline,
        sessionless=sessionless,
        relay=relay,
        learn_members=learn_members,
        on_state=on_state,
        on_call=on_call,
    )
    seconds = as_seconds(deadline)
    lifetime = Lifetime()

    def start() -> Background:
        background = Background(connecting._make, seconds)
        lifetime.at_end(drop_soon, weakref.ref(background))
        return background

    client = Client(PerProcess(start), seconds, lifetime)
    if lazy:
        return client
    try:
        client.call("ping", {})
    except BaseException:
        client.within(0).close()
        raise
    return client
