"""The iterators that `watch` and `follow` return.

They are objects, not generator functions, so that a watch can begin before its first iteration,
and so that a cancelled wait for a change leaves them usable.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from abc import abstractmethod
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar

from .clock import Duration, limited
from .errors import Compacted, NotExecuted
from .listing import Listing, differences, list_and_merge, reach
from .route import Backoff
from .transport import log
from .watch import Change, Watcher
from .wire import Arguments, Result

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")
S = TypeVar("S", bound="Stream[Any]")


class Stream(AsyncGenerator[T, None]):
    """Changes for `async for`. It ends with `aclose`, its `async with`, or its last reference."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._watcher: Watcher | None = None
        self._is_closed = False
        self._failure: NotExecuted | None = None
        """What has ended it. It is raised again, so that a second loop does not end silently."""

    @abstractmethod
    async def ready(self) -> None:
        """Wait until it has begun: it will yield every later change, by any client."""

    @abstractmethod
    def _next(self) -> Awaitable[T]: ...

    async def next(self, *, wait: Duration | None = None) -> T:
        """Wait for the next change. After `wait`, raise `TimeoutError` and stay usable.

        A timeout around `anext` leaves it usable too.
        """
        try:
            async with limited(wait, "nothing changed"):
                return await self.asend(None)
        except StopAsyncIteration:
            raise NotExecuted("closed", "this watch was closed") from None

    def __anext__(self) -> Coroutine[Any, Any, T]:
        return self.asend(None)

    async def asend(self, value: None, /) -> T:
        """Wait for the next change, like `anext`."""
        if self._is_closed:
            raise self._failure or StopAsyncIteration
        self._client._session.check_usable()
        try:
            return await self._next()
        except NotExecuted as error:
            if self._is_closed and not self._failure:
                raise StopAsyncIteration from None
            await self.aclose()
            self._failure = error
            raise

    async def athrow(self, kind: Any, error: Any = None, traceback: Any = None, /) -> T:
        """End it, and raise the given error."""
        await self.aclose()
        raise error if isinstance(error, BaseException) else kind

    async def aclose(self) -> None:
        """End it. A loop that waits for a change ends as well."""
        self._is_closed = True
        self._failure = None
        self._unwatch()

    def _unwatch(self) -> None:
        if self._watcher:
            self._watcher.__exit__()
            self._watcher = None

    def _check_open(self) -> None:
        self._client._session.check_usable()
        if self._is_closed:
            raise NotExecuted("closed", "this watch was closed")

    async def __aenter__(self: S) -> S:
        try:
            await self.ready()
        except BaseException:
            await self.aclose()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __del__(self) -> None:
        if self._watcher:
            self._call_soon(self._watcher.__exit__)

    def _call_soon(self, callback: Callable[[], object]) -> None:
        session = self._client._session
        if not session.is_orphaned:
            # The garbage collector may run on any thread, even while the loop closes.
            with contextlib.suppress(RuntimeError):
                session._loop.call_soon_threadsafe(callback)


class Watch(Stream[Change]):
    """Each change of a key or a range, once and in order. See `Client.watch`."""

    def __init__(self, client: Client, arguments: Arguments, from_revision: int) -> None:
        super().__init__(client)
        self._arguments = arguments
        self._from_revision = from_revision
        # Outside the client's event loop it cannot begin before its first use.
        with contextlib.suppress(RuntimeError, NotExecuted):
            self._begin()

    async def ready(self) -> None:
        """Wait until it has begun: it will yield every later change, by any client."""
        await reach(self._client, self._begin(), 0)

    def _next(self) -> Awaitable[Change]:
        return (self._watcher or self._begin()).next()

    def _begin(self) -> Watcher:
        self._check_open()
        if not self._watcher:
            after = None if self._from_revision else self._read_revision()
            watcher = Watcher(self._client._watches, self._arguments, self._from_revision, after)
            self._watcher = watcher.__enter__()
        return self._watcher

    def _read_revision(self) -> asyncio.Future[Result]:
        """Get the current revision before any later write is sent.

        The request reads the watched keys, because the token must allow those.
        """
        session = self._client._session
        read = {name: value for name, value in self._arguments.items() if name != "return_previous"}
        if session._sessionless:
            read["consistency"] = "stale"
        if "key" in read:
            return session.post("get", read, math.inf, is_barrier=True)
        read.update(limit=1, keys_only=True)
        return session.post("range", read, math.inf, is_barrier=True)


class Follow(Stream[Change]):
    """The existing keys of a prefix, then each change. See `Client.follow`."""

    def __init__(self, client: Client, prefix: bytes) -> None:
        super().__init__(client)
        self._keys = {"prefix": prefix}
        self._known = Listing({}, 0)
        self._listed: deque[Change] = deque()
        self._loading = asyncio.Lock()
        self._backoff = Backoff()

    @property
    def is_caught_up(self) -> bool:
        """Whether it has yielded all keys that existed when it last read them."""
        return self._known.revision > 0 and not self._listed

    async def ready(self) -> None:
        """Wait until the existing keys have been read."""
        if not self._known.revision:
            await self._load()

    async def existing(self) -> list[Change]:
        """Return all existing keys at once, possibly none. Iteration then yields only changes."""
        await self.ready()
        changes = list(self._listed)
        self._listed.clear()
        return changes

    async def _next(self) -> Change:
        while not self._listed:
            try:
                if self._watcher:
                    return await self._next_change(self._watcher)
                await self._load()
                continue
            except Compacted:
                log.info("`follow` fell behind the nodes' history, and reads its keys again")
            except NotExecuted as error:
                if not (self._known.revision and error.may_retry):
                    raise
            self._unwatch()
            await asyncio.sleep(self._backoff.next())
        return self._listed.popleft()

    async def _next_change(self, watcher: Watcher) -> Change:
        if self._known.gap:
            raise self._known.gap
        while True:
            change = await watcher.next()
            if change.revision > self._known.revision:
                return Change(change.kind, change.entry, change.revision, self._known.apply(change))

    async def _load(self) -> None:
        async with self._loading:
            self._check_open()
            if self._watcher:
                return
            with contextlib.ExitStack() as on_failure:
                watcher = on_failure.enter_context(self._client._watcher(self._keys))
                listing = await list_and_merge(self._client, self._keys, watcher)
                self._check_open()
                on_failure.pop_all()
            self._listed.extend(differences(self._known, listing))
            self._known = listing
            self._watcher = watcher
