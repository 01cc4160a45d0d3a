"""The client for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import math
import operator
import os
import ssl
import weakref
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from . import listing
from .clock import Duration, as_seconds
from .composed import Spent, payment, result_of
from .dropping import Lifetime, disconnect_soon
from .election import Election
from .errors import ClaimGone, NotExecuted, Unknown, failed
from .home import Home
from .lease import Lease
from .lock import Lock
from .registration import Registration
from .renewal import Renewals
from .retries import retries_of
from .route import Route
from .secret import TokenSource
from .session import Session, State
from .settings import Settings
from .streams import Follow, Watch
from .tasks import CLEANUP_SECONDS, Resources, poll
from .tracing import Hook, Trace, check_hook
from .transport import FileName, Trust
from .txn import Committed, Txn, claims_in, notify_steps, only_if, put_arguments, with_ttl
from .view import View
from .wait_queue import not_held
from .watch import Watcher
from .watch_pool import WatchPool
from .wire import (
    Arguments,
    Data,
    Entry,
    KeysToDelete,
    Name,
    Result,
    Value,
    as_bytes,
    as_number,
    as_value,
    entry_or_none,
    keys_of,
    keys_to_delete,
)
from .work_queue import Queue

if TYPE_CHECKING:
    from typing_extensions import Unpack

Consistency: TypeAlias = Literal["linearizable", "lease", "stale"]


class Client:
    """A session with the cluster, made by `connect`. All tasks of one event loop may share it.

    A call survives lost connections and leaders until its deadline. It returns its result, or
    raises `NotExecuted` (nothing was done, or ever will be) or `Unknown` (see `resolve`).

    The client refuses calls from any other event loop or process. A client that is
    garbage-collected closes itself. That never happens while it has an open call, watch, view,
    lease or lock, or while its `on_state` or token function refers to it.

    A write that is cancelled after it was sent may still be executed. The `CancelledError`, or the
    blocking client's `KeyboardInterrupt`, then has an `Unknown` as its `__cause__`. If you cannot
    catch that error, as in a `TaskGroup`, use `unresolved`.

    After the program was paused for 30 seconds, or for half of its session's time to live, its next
    write first waits for a ping.
    """

    def __init__(
        self,
        endpoints: list[str],
        deadline: float,
        token: TokenSource | str | None,
        tls: Trust | ssl.SSLContext | None,
        on_state: Callable[[State], None] | None,
        sessionless: bool = False,
        relay: bool | None = None,
        home: Home | None = None,
        on_call: Hook | None = None,
    ) -> None:
        tokens = token if isinstance(token, TokenSource) else TokenSource(token)
        route = Route(endpoints, tls, home)
        self._deadline = deadline
        self._on_call = on_call
        self._resources = Resources()
        session = Session(
            route, tokens.current, on_state, sessionless, self._resources.is_busy, relay
        )
        self._session = session
        self._renewals = Renewals(session, self._resources)
        self._watches = WatchPool(route, session.scout, session.rotation)
        self._lifetime = Lifetime()
        self._lifetime.at_end(disconnect_soon, weakref.ref(session))

    @property
    def state(self) -> State:
        """`connecting`, `connected` or `closed`."""
        return self._session.state

    async def call(
        self, name: str, arguments: Arguments, deadline: Duration | None = None
    ) -> dict[str, Any]:
        """Send any operation of docs/reference/protocol.md, and return its `ok` map."""
        limit = self._deadline if deadline is None else as_seconds(deadline)
        if self._on_call is None:
            return await self._session.call(name, arguments, limit)
        with Trace(self._on_call, name) as trace:
            return await self._session.call(name, arguments, limit, trace)

    async def _transact(self, transaction: Arguments) -> Result:
        try:
            with contextlib.ExitStack() as waiting:
                for claim in claims_in(transaction):
                    waiting.enter_context(claim._awaiting_end())
                done = await self.call("transaction", transaction)
                notify_steps(transaction, done)
        except ClaimGone:
            raise not_held("the item") from None
        return done

    def _forget(self, unknown: Unknown) -> None:
        self._session.doubts.forget(unknown)

    @contextlib.contextmanager
    def _housekeeping(self) -> Iterator[None]:
        """Keep the writes of a block out of `unresolved`: the program did not make them."""
        try:
            yield
        except BaseException as error:
            if isinstance(error, Unknown):
                self._forget(error)
            elif isinstance(error.__cause__, Unknown):
                self._forget(error.__cause__)
                error.__cause__ = None
            raise

    async def close(self) -> None:
        """End the session with its watches, leases and locks. Closing twice does no harm.

        It first waits, within the deadline, for other tasks to leave the blocks of locks and items.

        Those blocks are told that their lock or item is lost. If a block outlasts the deadline, its
        lock is left to expire. A lock that `acquire` took is released at once. If a signal handler
        interrupts a block and calls `close`, the lock stays until that block ends.
        """
        if self.state == "closed" or self._session.is_orphaned:
            return
        self._session.check_usable()
        self._resources.forget_user(asyncio.current_task())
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
        await self._resources.end_blocks(self._deadline)
        await poll(lambda: not self._resources.claims or self.state != "connected", CLEANUP_SECONDS)
        await self._resources.release()
        await self._session.close()

    def within(self, deadline: Duration) -> Client:
        """Return a view of this client with another deadline, as in `db.within(0.5).get("a")`."""
        other = copy.copy(self)
        other._deadline = as_seconds(deadline)
        return other

    # -- Keys

    async def get(
        self, key: Data, *, consistency: Consistency = "linearizable", revision: int = 0
    ) -> Entry | None:
        """Read a key, now or at an old revision. Return `None` if it does not exist.

        With `consistency="stale"`, the nearest node answers, even without a leader. The read still
        sees every write that was acknowledged to this client: if the node lacks such a write, the
        read waits or goes to the leader. A `sessionless` client waits only half a second, and does
        not wait if the node knows no leader.
        """
        arguments: Arguments = {"key": as_bytes(key)}
        if consistency != "linearizable":
            arguments["consistency"] = consistency
        if revision := as_number("revision", revision):
            arguments["revision"] = revision
        return entry_or_none((await self.call("get", arguments))["entry"])

    async def put(
        self, key: Data, value: Value, *, lease: int = 0, ttl: Duration | None = None
    ) -> int:
        """Set a key. Return the revision. The key ends with `lease`, or after `ttl` seconds.

        A `ttl` is at least 1 second. Such a write is one request, also inside a transaction. The
        key gets a lease of its own, which ends when the key is overwritten or deleted.
        """
        return int((await self.call("put", put_arguments(key, value, lease, ttl)))["revision"])

    async def append(self, key: Data, value: Value) -> int:
        """Add bytes at the end of a value. Return its new length."""
        return int(
            (await self.call("append", {"key": as_bytes(key), "value": as_value(value)}))["length"]
        )

    async def increment(self, key: Data, by: int = 1, *, ttl: Duration | None = None) -> int:
        """Add to a decimal number. Return the sum. A key without an expiry ends after `ttl`.

        The numbers are signed 64-bit integers. Later increments do not extend an expiry.
        """
        arguments = with_ttl({"key": as_bytes(key), "by": by}, ttl)
        return int((await self.call("increment", arguments))["number"])

    async def ttl(self, key: Data) -> float | None:
        """Return the seconds until a key expires: infinity if it never does, `None` if absent."""
        lease = await self._unless_absent("ttl", {"key": as_bytes(key)})
        return None if lease is None else float(lease.get("left_ms", math.inf)) / 1_000

    async def touch(self, key: Data, *, ttl: Duration | None = None) -> bool:
        """Start a key's time to live again, or give it `ttl`. Return whether the key exists.

        Watches see a touch as a put.
        """
        return await self._unless_absent("touch", with_ttl({"key": as_bytes(key)}, ttl)) is not None

    async def _unless_absent(self, name: str, arguments: Arguments) -> Result | None:
        try:
            return await self.call(name, arguments)
        except NotExecuted as error:
            if error.code == "not_found":
                return None
            raise

    async def spend(self, key: Data, amount: int, txn: Txn | None = None) -> Spent:
        """Subtract from a decimal balance and execute `txn`, in one request.

        Nothing is paid if the balance is too low or missing, or if a condition of `txn` fails.

        The `results` are those of `txn`. A payment that is short still rewrites the key, which
        wakes its watchers.
        """
        done = await self._transact(payment(as_bytes(key), amount, txn or Txn()))
        return Spent(**result_of("spend", done))

    async def delete(self, key: Data) -> bool:
        """Remove a key. Return whether it existed."""
        return bool((await self.call("delete", {"key": as_bytes(key)}))["deleted"])

    async def delete_range(self, **keys: Unpack[KeysToDelete]) -> int:
        """Remove the keys of `prefix`, or from `start` to `end`, at once. Return their number.

        No bound may be empty. `to_end=True` stands for `end`, and `all=True` removes every key.
        """
        return int((await self.call("delete_range", keys_to_delete(keys)))["deleted"])

    async def put_if(
        self,
        key: Data,
        value: Value,
        expect: Value | Entry | None,
        *,
        lease: int = 0,
        ttl: Duration | None = None,
    ) -> bool:
        """Set a key if it is absent (`None`), has that value, or is unchanged since that entry."""
        if not as_number("lease", lease) and ttl is None:
            return await self._swap(key, expect, as_value(value))
        txn = only_if(key, expect).put(key, value, lease=lease, ttl=ttl)
        return (await self.transaction(txn)).succeeded

    async def delete_if(self, key: Data, expect: Value | Entry) -> bool:
        """Remove a key if it is as expected."""
        return await self._swap(key, expect, None)

    async def _swap(self, key: Data, expect: Value | Entry | None, value: bytes | None) -> bool:
        expected: Arguments | None = None
        if isinstance(expect, Entry):
            expected = {"mod_revision": expect.mod_revision}
        elif expect is not None:
            expected = {"value": as_value(expect)}
        arguments = {"key": as_bytes(key), "expect": expected, "value": value}
        return bool((await self.call("compare_and_swap", arguments))["swapped"])

    def scan(
        self,
        prefix: Data | None = None,
        *,
        start: Data | None = None,
        end: Data | None = None,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> AsyncGenerator[Entry, None]:
        """Yield the entries of a prefix, or from `start` up to but excluding `end`, in order.

        `limit` is the most entries to yield. With `keys_only` their values are empty.
        One page is in memory at a time. All pages are of one revision: a scan that outlasts the
        nodes' history raises `Compacted`. `read_all` needs no history.
        """
        return listing.scan(self._pages(prefix, start, end, limit, keys_only))

    def _pages(
        self,
        prefix: Data | None,
        start: Data | None,
        end: Data | None,
        limit: int | None,
        keys_only: bool,
    ) -> AsyncGenerator[Result, None]:
        if limit is not None and operator.index(limit) < 0:
            raise ValueError(f"`limit` must not be negative, but is {limit}")
        keys = keys_of(prefix=prefix, start=start, end=end)
        return listing.pages(self, {**keys, "keys_only": bool(keys_only)}, limit)

    async def read_all(self, prefix: Data) -> tuple[list[Entry], int]:
        """Return all entries of a prefix at one revision, and that revision.

        To miss no later change, pass that revision plus 1 to `watch` as `from_revision`. This uses
        a watch to bring all pages to one revision. So it raises `Compacted` only if its own keys
        keep changing faster than the client can read them.
        """
        return await listing.read_all(self, as_bytes(prefix))

    async def transaction(self, txn: Txn) -> Committed:
        """Execute several operations together or not at all."""
        done = await self._transact(txn.arguments)
        return Committed(done["succeeded"], done["revision"], done["results"])

    def unresolved(self) -> list[Unknown]:
        """Return the last 4,096 writes that timed out or were cancelled, and await `resolve`.

        Each has the `operation` and the `key` of its write.
        """
        return self._session.doubts.unresolved()

    async def resolve(self, unknown: Unknown) -> dict[str, Any] | None:
        """Find out whether a write with an unknown outcome was executed.

        Return its result if it was, and `None` if it was not and never will be.
        Raise `NotExecuted` if it was refused, and `Unknown` if the cluster cannot or may not say.

        A `NotExecuted` with `may_retry` means that the cluster is still unavailable, so call
        `resolve` again. After `Unknown`, read the keys to decide.

        The result has `swapped` for `delete_if` and a plain `put_if`. It has `succeeded` for a
        transaction, `acknowledge`, a `put_if` with `lease` or `ttl`, and a queue's `put` with a
        transaction. For `spend`, `succeeded` means paid. For `increment` and a queue's `put`, the
        result has `number`.

        Resolve soon: the cluster may forget the outcome after 512 more calls of that client, and
        always forgets it when the client closes. If the reply arrived late, the client has kept it,
        and this sends no request.
        """
        if not unknown.session:
            raise Unknown(0, unknown.id, "no session has recorded the outcome")
        answer = self._session.doubts.resolution(unknown)
        if answer is None:
            try:
                answer = await self.call("resolve", {"session": unknown.session, "id": unknown.id})
            except NotExecuted as refusal:
                if refusal.may_retry:
                    raise
                # The caller would take this for the write's own refusal, and repeat the write.
                raise Unknown(unknown.session, unknown.id, f"cannot ask: {refusal}") from refusal
        self._forget(unknown)
        if answer["state"] == "forgotten":
            raise Unknown(
                unknown.session, unknown.id, "the cluster has forgotten the write's outcome"
            )
        if answer["state"] == "not_executed":
            return None
        if "error" in answer["reply"]:
            raise failed(answer["reply"]["error"])
        return result_of(unknown.operation, answer["reply"]["ok"])

    # -- Watches, leases and locks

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
        """Yield each change of a key or a range, once and in order.

        It begins at `from_revision`, or else now: it sees every later write of this client.
        It resumes after a lost node, and raises `Compacted` if the next change is no longer kept.

        To be sure that the watch sees other clients' writes too, await its `ready()` first. The
        blocking `watch` waits until it is ready, unless the cluster is unavailable. A watch waits
        through outages. After an error, each further loop over the watch raises as well.

        The watches of a client share connections, 128 on each. A watch buffers about 8 MiB for a
        slow reader, and later fetches the rest from the nodes' history. If the nodes' limit on
        watches or connections is reached, a new watch, view or `leaders()` raises `NotExecuted`
        (`too_large`) with the setting's name. One that has begun logs a warning, and keeps trying.
        """
        arguments = keys_of(key, prefix, start, end)
        if previous:
            arguments["return_previous"] = True
        return Watch(self, arguments, as_number("from_revision", from_revision))

    def _watcher(self, arguments: Arguments, from_revision: int = 0) -> Watcher:
        self._session.check_usable()
        return Watcher(self._watches, arguments, from_revision)

    def follow(self, prefix: Data) -> Follow:
        """Yield each existing key as a `put`, then each change.

        If it falls behind the nodes' history, it reads the keys again and yields what differs.
        """
        return Follow(self, as_bytes(prefix))

    def view(self, prefix: Data, *, wait: Duration | None = None) -> View:
        """Return a local copy of a prefix, for `async with db.view("flags/") as flags`.

        `wait` limits the seconds for reading it, until `TimeoutError`.

        Without `wait`, reading it waits through an outage.
        """
        return View(self, as_bytes(prefix), wait)

    def lease(self, ttl: Duration = 10) -> Lease:
        """Return a lease of `ttl` seconds, for `async with db.lease() as lease`."""
        return Lease(self, ttl)

    def lock(
        self,
        name: Name,
        *,
        ttl: Duration = 10,
        holder: Value | None = None,
        wait: Duration | None = None,
    ) -> Lock:
        """Return a lock, for `async with db.lock("report") as lock`.

        `ttl` is how many seconds others wait for a holder that died.
        `wait` limits the seconds until `TimeoutError`. With 0 the lock is taken only if it is free.

        If the cluster does not answer, the `TimeoutError` comes up to 2 seconds late; with
        `wait=0`, it comes after the client's deadline. Without `wait`, waiting continues through an
        outage.
        """
        return Lock(self, name, ttl, f"process {os.getpid()}" if holder is None else holder, wait)

    def election(self, name: Name, *, ttl: Duration = 10) -> Election:
        """Return an election. `ttl` is how many seconds others wait for a leader that died."""
        return Election(self, name, ttl)

    def queue(
        self,
        name: Name,
        *,
        ttl: Duration = 10,
        retry_delay: Duration | None = None,
        max_attempts: int | None = None,
        dead: Name | None = None,
    ) -> Queue:
        """Return a work queue. The item of a worker that died returns after `ttl` seconds.

        An item that is given back waits for `retry_delay` seconds: by default one, doubled with
        each attempt up to ten minutes. After `max_attempts` it moves to the queue `dead`, which
        by default is `NAME/dead`.

        The dead-letter queue is an ordinary queue. An item moves there with its last error, and a
        warning is logged.
        """
        return Queue(self, name, ttl, retries_of(name, retry_delay, max_attempts, dead))

    def register(
        self, key: Data, value: Value, *, ttl: Duration = 10, wait: Duration | None = None
    ) -> Registration:
        """Return a key that exists during a block, for `async with db.register(key, value)`.

        `ttl` is how many seconds it outlives a program that died.
        `wait` limits the seconds for writing it first, until `TimeoutError`.
        """
        return Registration(self, as_bytes(key), as_value(value), ttl, wait)

    # -- The cluster

    async def members(self) -> list[dict[str, Any]]:
        """List the members: `id`, `peer`, `client` and `role`."""
        return list((await self.call("members", {}))["members"])

    async def status(self) -> dict[str, Any]:
        """Return the status of the node that this client is connected to.

        A follower that relays returns the status of the leader.
        """
        return await self.call("status", {})

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        await self.close()


class Connecting:
    """The result of `connect`. Await it, or open it with `async with`."""

    def __init__(self, make: Callable[[], Client], deadline: float, lazy: bool = False) -> None:
        self._lazy = lazy
        self._make = make
        self._deadline = deadline
        self._client: Client | None = None

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(
            f"not connected yet: use `await connect()` or `async with connect()` before `{name}`"
        )

    async def _connect(self) -> Client:
        client = self._make()
        if self._lazy:
            return client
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
) -> Connecting:
    """Connect to a cluster, given the `host:port` of one or more of its nodes.

    Without `endpoints`, missing settings come from `QUORATE_ENDPOINTS`, `QUORATE_CLUSTER`,
    `QUORATE_TOKEN_FILE`, `QUORATE_CA`, `QUORATE_CERT` and `QUORATE_CERT_KEY`. The default endpoints
    are the nodes of `quorate cluster`. With `endpoints`, all these variables are ignored.

    `cluster` is the cluster's name. Nodes of any other are skipped, with a warning in the log.
    By default the client keeps the first name, and refuses endpoints that disagree about it.
    It does not check the endpoints that the first node lists as members.
    `token` is sent to the nodes. A function, or `token_file`, is read again every second.
    The function must not block. Unresolved writes delay a change of token by up to 10 seconds.
    `cert` and `cert_key` name the client's own certificate, if the nodes require one.
    The key of `app.pem` defaults to `app.key`.
    `ca` names the file of the CA that signed the nodes' certificates, and turns on TLS.
    A `wss://` or `https://` address also turns it on, by default with the system's CAs.
    `deadline` is how many seconds each call may take.
    `lazy` returns at once, and connects in the background. Calls wait for the connection,
    and a wrong token fails the first call.
    `sessionless` connects even without a leader. A write whose answer is lost is then `Unknown`.
    `relay` lets a follower serve this client always, or never. By default it does if that helps.
    `learn_members` lets the client turn to the other members when all its endpoints fail.
    A member's address that does not answer delays each round of attempts by at most 0.1 seconds.
    `on_state` is called with `connecting`, `connected` or `closed`. It must not block.
    `on_call` is called with a `CallReport` at the end of each call, in the caller's context.

    >>> async with quorate.connect("127.0.0.1:7101,127.0.0.1:7102") as db:
    ...     await db.put("config/limit", "10")
    """
    check_hook(on_call)
    settings = Settings(endpoints, token, token_file, ca, cert, cert_key, cluster)
    seconds = as_seconds(deadline)
    found = settings.addresses
    tokens = settings.tokens
    tls = settings.tls
    # A forked child's client shares this object, and so keeps the cluster's name.
    home = Home(settings.cluster, found, tls, seconds, learn_members)
    return Connecting(
        lambda: Client(found, seconds, tokens, tls, on_state, sessionless, relay, home, on_call),
        seconds,
        lazy,
    )


__all__ = ["Client", "Connecting", "Consistency", "NotExecuted", "connect"]
