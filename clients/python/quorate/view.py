"""A local copy of a prefix that is updated in the background."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING

from .clock import Duration, as_limit, ends_within, limited, now
from .errors import Compacted, NotExecuted, closed
from .listing import Listing, list_and_merge
from .route import Backoff
from .tasks import cancel
from .threads import original
from .transport import log
from .watch import Change, Watcher
from .wire import Data, Entry, as_bytes

if TYPE_CHECKING:
    from .client import Client

REFRESH_SECONDS = 1.0
"""How long a forked child waits for current keys, before it serves its parent's copy."""


class View:
    """The keys of a prefix as they were at `revision`. Reading them sends no request.

    It never shows a part of a transaction. During an outage it keeps its contents, and `age` grows.

    Open it with `async with`, or await `ready` and `close`. A write appears in the view a moment
    after it completes.
    """

    def __init__(self, client: Client, prefix: bytes, wait: Duration | None = None) -> None:
        self._client = client
        self._wait = as_limit(wait)
        self._keys = {"prefix": prefix}
        self._listing = Listing({}, 0)
        self._snapshot: Mapping[bytes, Entry] | None = None
        self._mutex = original("_thread", "RLock")()
        """Keeps other threads from reading in the middle of a revision."""
        self._applying: list[Change] = []
        """Lets a child that was forked in the middle of a revision complete it."""
        self._needs_refresh = False
        self._has_read = asyncio.Event()
        self._confirmed_at: float | None = None
        self._updates = 0
        self._reported_updates = 1
        """The first read does not count as a change."""
        self._updated = asyncio.Event()
        self._error: BaseException | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def revision(self) -> int:
        """The revision that it shows, or 0 before it is ready."""
        return self._listing.revision

    @property
    def age(self) -> float:
        """Seconds since a node confirmed that it is current: up to about 1 while connected."""
        return float("inf") if self._confirmed_at is None else now() - self._confirmed_at

    def get(self, key: Data) -> Entry | None:
        """Return the entry of a key, which must begin with the prefix.

        Any other key raises `ValueError`. This costs one look-up in a dict.
        """
        key = as_bytes(key)
        if not key.startswith(prefix := self._keys["prefix"]):
            raise ValueError(f"{key!r} is outside this view: its keys begin with {prefix!r}")
        self._check_ready()
        with self._mutex:
            return self._listing.entries.get(key)

    def entries(self) -> Mapping[bytes, Entry]:
        """Return all entries, in the order of their keys. Later changes leave the result alone.

        After a change, this copies the dict, and first sorts it if a new key has arrived out of
        order.
        """
        self._check_ready()
        with self._mutex:
            if self._snapshot is None:
                self._snapshot = MappingProxyType(self._listing.in_order().copy())
            return self._snapshot

    async def ready(self, *, wait: Duration | None = None) -> bool:
        """Start the view, wait until the keys have been read, and return true.

        After `wait` this raises `TimeoutError`, and the view keeps trying.
        """
        async with limited(self._wait if wait is None else wait, "the view was not ready"):
            await self._wait_for_update(0)
        return True

    async def changed(self, *, wait: Duration | None = None) -> bool:
        """Wait until the entries have changed since this last returned, or since the first read.

        Return true. After `wait`, raise `TimeoutError`.
        """
        async with limited(wait, "the view did not change"):
            await self._wait_for_update(self._reported_updates)
        self._reported_updates = self._updates
        return True

    async def close(self) -> None:
        """Stop updating it."""
        self._error = self._error or closed("this view was closed")
        if self._task:
            await cancel(self._task)

    async def __aenter__(self) -> View:
        try:
            await self.ready()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _inherit(self, parent: View) -> View:
        """Begin with the copy of a parent process. Its mutex may be locked for ever."""
        if parent._updates:
            self._listing = Listing(dict(parent._listing.entries), parent.revision, is_sorted=False)
            for change in parent._applying:
                self._listing.apply(change)
                self._listing.revision = max(self.revision, change.revision)
            self._confirmed_at = parent._confirmed_at
            self._updates = 1
            self._needs_refresh = True
        return self

    async def _refresh(self) -> None:
        """Start an inherited view, and give it a moment to become current."""
        await self._wait_for_update(0)
        await ends_within(self._has_read.wait(), min(REFRESH_SECONDS, self._client._deadline))
        self._needs_refresh = False

    def _check_ready(self) -> None:
        if not self._updates:
            raise RuntimeError("this view is not ready: use `async with`, or await `ready()`")

    async def _wait_for_update(self, seen: int) -> None:
        self._client._session.check_usable()
        if not self._task and not self._error:
            self._task = asyncio.create_task(self._keep_current(), name="quorate view")
            self._client._watches.tasks.add(self._task)
            self._task.add_done_callback(self._on_end)
        while not self._error and self._updates <= seen:
            self._updated.clear()
            await self._updated.wait()
        if self._error:
            raise self._error

    def _on_end(self, task: asyncio.Task[None]) -> None:
        self._client._watches.tasks.discard(task)
        error = closed() if task.cancelled() else task.exception()
        self._error = self._error or error
        self._updated.set()

    async def _keep_current(self) -> None:
        backoff = Backoff()
        logged = ""
        while True:
            try:
                with self._client._watcher(self._keys) as watcher:
                    self._replace(await list_and_merge(self._client, self._keys, watcher))
                    logged = ""
                    while True:
                        self._advance(await watcher.take_all(), watcher)
            except NotExecuted as error:
                is_temporary = error.may_retry or isinstance(error, Compacted)
                # A view that has worked may work again, for example with a new token.
                if error.code == "closed" or not (is_temporary or self._updates):
                    raise
                if error.code != logged:
                    report = log.info if is_temporary else log.warning
                    report("a view is not current: %s", error)
                    logged = error.code
            await asyncio.sleep(backoff.next())

    def _replace(self, listing: Listing) -> None:
        if listing.gap:
            raise listing.gap
        has_changed = not self._updates or listing.entries != self._listing.entries
        with self._mutex:
            self._listing = listing
            self._confirmed_at = now()
            if has_changed:
                self._note_update()
        self._has_read.set()

    def _advance(self, changes: list[Change], watcher: Watcher) -> None:
        revision = watcher.next_revision - 1
        if revision < self.revision:
            return
        changes = [change for change in changes if change.revision > self.revision]
        with self._mutex:
            self._applying = changes
            for change in changes:
                self._listing.apply(change)
            self._listing.revision = revision
            self._applying = []
            self._confirmed_at = max(self._confirmed_at or 0, watcher.confirmed_at)
            if changes:
                self._note_update()

    def _note_update(self) -> None:
        self._snapshot = None
        self._updates += 1
        self._updated.set()
