"""The client for asyncio."""

from __future__ import annotations

import asyncio
import copy
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Generator, Iterable
from types import TracebackType
from typing import Any, Literal, TypeAlias

from . import listing
from .errors import NotExecuted, Unknown, failed
from .lease import Lease
from .line import Line
from .lock import Lock
from .route import Route, addresses, asks_for_tls, split
from .secret import Token
from .session import Session, State
from .tasks import Resource, Resources
from .transport import Trust
from .txn import Committed, Txn
from .watch import Change, Watcher
from .watch_pool import WatchPool
from .wire import Arguments, Data, Entry, as_bytes, entry_or_none, keys_of

Consistency: TypeAlias = Literal["linearizable", "lease", "stale"]

DEFAULT_ENDPOINTS = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
"""The client addresses of `quorate cluster`."""

# Deprecated names.
NEAR = DEFAULT_ENDPOINTS
Lasting = Resource


class Client:
    """A session with the cluster, made by `connect`. All tasks of one event loop may share it.

    A call survives lost connections and leaders until its deadline. It returns its result, or
    raises `NotExecuted` (nothing was done, or ever will be) or `Unknown` (see `resolve`).
    """

    def __init__(
        self,
        endpoints: list[str],
        deadline: float,
        token: Token | str | None,
        tls: Trust | ssl.SSLContext | None,
        on_state: Callable[[State], None] | None,
        sessionless: bool = False,
    ) -> None:
        token = token if isinstance(token, Token) else Token(token)
        route = Route(endpoints, tls)
        self._deadline = deadline
        self._resources = Resources()
        self._line_reads: dict[bytes, asyncio.Task[Line | None]] = {}
        self._watches = WatchPool(route, token)
        self._session = Session(route, token, on_state, sessionless, self._resources.is_busy)

    @property
    def state(self) -> State:
        """`connecting`, `connected` or `closed`."""
        return self._session.state

    async def call(
        self, name: str, arguments: Arguments, deadline: float | None = None
    ) -> dict[str, Any]:
        """Send any operation of docs/protocol.md, and return its `ok` map."""
        return await self._session.call(
            name, arguments, self._deadline if deadline is None else deadline
        )

    async def close(self) -> None:
        """End the session with its watches, leases and locks. Closing twice does no harm."""
        if self.state == "closed" or self._session.is_orphaned:
            return
        self._session.check_usable()
        if not self._resources.closing:
            self._resources.closing = asyncio.create_task(self._close(), name="quorate close")
        try:
            await asyncio.shield(self._resources.closing)
        except asyncio.CancelledError:
            # Closing inside the block of a lock cancels the caller, and must still finish.
            await asyncio.wait({self._resources.closing})
            raise

    async def _close(self) -> None:
        await self._watches.close()
        await self._resources.release()
        await self._session.close()

    def within(self, deadline: float) -> Client:
        """Return a view of this client with another deadline, as in `db.within(0.5).get("a")`."""
        other = copy.copy(self)
        other._deadline = deadline
        return other

    def lasts(self, one: Resource) -> None:
        """Deprecated: to release something together with the client, use `AsyncExitStack`."""
        self._resources.open.add(one)

    def lasted(self, one: Resource) -> None:
        """Deprecated: undoes `lasts`."""
        self._resources.open.discard(one)

    # -- Keys

    async def get(
        self, key: Data, *, consistency: Consistency = "linearizable", revision: int = 0
    ) -> Entry | None:
        """Read a key, now or at an old revision. Return `None` if it does not exist."""
        arguments = {"key": as_bytes(key), "consistency": consistency, "revision": revision}
        return entry_or_none((await self.call("get", _without_defaults(arguments)))["entry"])

    async def put(self, key: Data, value: Data, *, lease: int = 0) -> int:
        """Set a key. Return the revision."""
        arguments = {"key": as_bytes(key), "value": as_bytes(value), "lease": lease}
        return int((await self.call("put", _without_defaults(arguments)))["revision"])

    async def append(self, key: Data, value: Data) -> int:
        """Add bytes at the end of a value. Return its new length."""
        return int(
            (await self.call("append", {"key": as_bytes(key), "value": as_bytes(value)}))["length"]
        )

    async def increment(self, key: Data, by: int = 1) -> int:
        """Add to a decimal number. Return the sum."""
        return int((await self.call("increment", {"key": as_bytes(key), "by": by}))["number"])

    async def delete(self, key: Data) -> bool:
        """Remove a key. Return whether it existed."""
        return bool((await self.call("delete", {"key": as_bytes(key)}))["deleted"])

    async def delete_range(
        self, *, prefix: Data | None = None, start: Data | None = None, end: Data | None = None
    ) -> int:
        """Remove a range of keys at once. Return how many there were."""
        return int(
            (await self.call("delete_range", keys_of(prefix=prefix, start=start, end=end)))[
                "deleted"
            ]
        )

    async def put_if(self, key: Data, value: Data, expect: Data | Entry | None) -> bool:
        """Set a key if it is absent (`None`), has that value, or is unchanged since that entry."""
        return await self._swap(key, expect, as_bytes(value))

    async def delete_if(self, key: Data, expect: Data | Entry) -> bool:
        """Remove a key if it is as expected."""
        return await self._swap(key, expect, None)

    async def _swap(self, key: Data, expect: Data | Entry | None, value: bytes | None) -> bool:
        expected: Arguments | None = None
        if isinstance(expect, Entry):
            expected = {"mod_revision": expect.mod_revision}
        elif expect is not None:
            expected = {"value": as_bytes(expect)}
        arguments = {"key": as_bytes(key), "expect": expected, "value": value}
        return bool((await self.call("compare_and_swap", arguments))["swapped"])

    def scan(
        self, *, prefix: Data | None = None, start: Data | None = None, end: Data | None = None
    ) -> AsyncGenerator[Entry, None]:
        """Yield the entries of a prefix, or from `start` up to but excluding `end`, in order.

        One page is in memory at a time. All pages are of one revision while the nodes keep it.
        A scan that outlasts their history continues at a newer one. `read_all` never does.
        """
        return listing.scan(self, keys_of(prefix=prefix, start=start, end=end))

    async def read_all(self, *, prefix: Data) -> tuple[list[Entry], int]:
        """Return all entries of a prefix at one revision, and that revision."""
        found = await listing.read_all(self, as_bytes(prefix))
        return found.in_order(), found.revision

    async def transaction(self, txn: Txn) -> Committed:
        """Execute several operations together or not at all."""
        done = await self.call("transaction", txn.arguments)
        return Committed(done["succeeded"], done["revision"], done["results"])

    async def resolve(self, unknown: Unknown) -> dict[str, Any] | None:
        """Find out whether a write with an unknown outcome was executed.

        Return its result if it was, and `None` if it was not and never will be.
        Raise `NotExecuted` if it was refused, and `Unknown` if the cluster has forgotten it.
        """
        answer = await self.call("resolve", {"session": unknown.session, "id": unknown.id})
        if answer["state"] == "forgotten":
            raise Unknown(
                unknown.session, unknown.id, "the cluster has forgotten what became of it"
            )
        self._session.forget(unknown)
        if answer["state"] == "not_executed":
            return None
        if "error" in answer["reply"]:
            raise failed(answer["reply"]["error"])
        return dict(answer["reply"]["ok"])

    # -- Watches, leases and locks

    def watch(
        self,
        *,
        key: Data | None = None,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        from_revision: int = 0,
        previous: bool = False,
    ) -> AsyncGenerator[Change, None]:
        """Yield each change of a key or a range, once and in order.

        It begins at `from_revision`, or else when the first change is awaited.
        It resumes after a lost node, and raises `Compacted` if the next change is no longer kept.
        """
        arguments = keys_of(key, prefix, start, end)
        if previous:
            arguments["return_previous"] = True
        return self._changes(arguments, from_revision)

    async def _changes(
        self, arguments: Arguments, from_revision: int
    ) -> AsyncGenerator[Change, None]:
        with self._watcher(arguments, from_revision) as watcher:
            while True:
                yield await watcher.next()

    def _watcher(self, arguments: Arguments, from_revision: int = 0) -> Watcher:
        self._session.check_usable()
        return Watcher(self._watches, arguments, from_revision)

    def follow(self, prefix: Data) -> AsyncGenerator[Change, None]:
        """Yield each existing key as a `put`, then each change.

        If it falls behind the nodes' history, it reads the keys again and yields what differs.
        """
        return listing.follow(self, as_bytes(prefix))

    def lease(self, ttl: float = 10) -> Lease:
        """Return a lease of `ttl` seconds, for `async with db.lease() as lease`."""
        return Lease(self, ttl)

    def lock(
        self, name: str, *, ttl: float = 10, holder: Data | None = None, wait: float | None = None
    ) -> Lock:
        """Return a lock, for `async with db.lock("nightly") as lock`.

        `ttl` is how many seconds others wait for a holder that died.
        `wait` limits the seconds until `TimeoutError`. With 0 the lock is taken only if it is free.
        """
        return Lock(self, name, ttl, f"process {os.getpid()}" if holder is None else holder, wait)

    # -- The cluster

    async def members(self) -> list[dict[str, Any]]:
        """List the members: `id`, `peer`, `client` and `role`."""
        return list((await self.call("members", {}))["members"])

    async def status(self) -> dict[str, Any]:
        """Return the status of the node that this client is connected to."""
        return await self.call("status", {})

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        await self.close()


def _without_defaults(arguments: Arguments) -> Arguments:
    """Leave out default values: nodes of version 0.1.0 do not know every argument."""
    return {
        name: value for name, value in arguments.items() if value not in (0, None, "linearizable")
    }


class Connecting:
    """The result of `connect`. Await it, or open it with `async with`."""

    def __init__(self, make: Callable[[], Client], deadline: float) -> None:
        self._make = make
        self._deadline = deadline
        self._client: Client | None = None

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(
            f"nothing is connected yet: `await` it, or open it with `async with`, then `{name}`"
        )

    async def _connect(self) -> Client:
        client = self._make()
        try:
            # The first answer proves that the cluster is there and accepts the token.
            await client.call("ping", {}, self._deadline)
        except BaseException:
            await client.close()
            raise
        return client

    def __await__(self) -> Generator[Any, None, Client]:
        """Connect."""
        return self._connect().__await__()

    async def __aenter__(self) -> Client:
        self._client = await self._connect()
        return self._client

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        if self._client:
            await self._client.close()


def connect(
    endpoints: str | Iterable[str] = DEFAULT_ENDPOINTS,
    *,
    token: str | None = None,
    ca: str | os.PathLike[str] | None = None,
    deadline: float = 10,
    sessionless: bool = False,
    on_state: Callable[[State], None] | None = None,
) -> Connecting:
    """Connect to a cluster, given the `host:port` of one or more of its nodes.

    `token` is sent to the nodes.
    `ca` names the file of the CA that signed their certificates, and turns on TLS.
    A `wss://` or `https://` address also turns it on, by default with the system's CAs.
    `deadline` is how many seconds each call may take.
    `sessionless` connects even without a leader. A write whose answer is lost is then `Unknown`.
    `on_state` is called with `connecting`, `connected` or `closed`.

    >>> async with quorate.connect("127.0.0.1:7101,127.0.0.1:7102") as db:
    ...     await db.put("config/limit", "10")
    """
    if token is not None and not isinstance(token, str):
        raise TypeError(f"a token is text, not {type(token).__name__}")
    secret = Token(token)
    urls = split(endpoints)
    found = addresses(urls)
    is_encrypted = ca is not None or any(asks_for_tls(url) for url in urls)
    tls = Trust(ca) if is_encrypted else None
    return Connecting(lambda: Client(found, deadline, secret, tls, on_state, sessionless), deadline)


__all__ = ["Client", "Connecting", "Consistency", "NotExecuted", "connect"]
