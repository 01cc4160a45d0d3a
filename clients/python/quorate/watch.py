"""One watch: each change once and in order, resumed on another node when its node is lost."""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Callable
from typing import Literal

from msgspec import Struct

from .clock import now
from .errors import Compacted, NotExecuted, closed
from .route import Backoff
from .shapes import Events
from .transport import log
from .watch_pool import WatchConnection, WatchPool
from .wire import Arguments, Entry, Result, like_dataclass

BUFFER_BYTES = 8 << 20
"""How much may wait for a slow reader. Later changes are fetched from the nodes' history."""
CHANGE_BYTES = 256
"""About what a change takes in memory, besides its key and values."""
NO_RESUMING = 1
"""The revision of a `compacted` from a node whose events may have been wrong."""
NODE_ERRORS = frozenset({"compacted", "unsupported", "internal"})
"""Errors after which another node is tried, in addition to those that may be retried."""
LIMIT = re.compile(r"\((limits|runtime)\.\w+\)")
"""How a node names the setting whose limit it has reached."""


@like_dataclass
class Change(Struct, frozen=True, gc=False):
    """A put or a delete of one key."""

    kind: Literal["put", "delete"]
    entry: Entry
    """The entry after the change. For a delete it has the key and the revision of the delete."""
    revision: int
    previous: Entry | None = None
    """The entry before the change, if that was requested."""

    @property
    def key(self) -> bytes:
        """The key."""
        return self.entry.key

    @property
    def value(self) -> bytes:
        """The new value. It is empty after a delete."""
        return self.entry.value


class Watcher:
    """Receives changes in the background while its `with` block is open."""

    def __init__(
        self,
        pool: WatchPool,
        arguments: Arguments,
        from_revision: int = 0,
        after: asyncio.Future[Result] | None = None,
    ) -> None:
        self.next_revision = from_revision
        """All changes before this revision have arrived. 0 until a watch "from now" starts."""
        self.trouble = "no node has answered yet"
        self.confirmed_at = 0.0
        """When a node last sent changes or progress."""
        self._after = after
        """A read, after whose revision the watch begins."""
        self._pool = pool
        self._arguments = arguments
        self._store: int | None = None
        self._is_accepted = False
        self._has_warned_of_limit = False
        self._current: deque[Change] = deque()
        """What is left of the revision that is being read."""
        self._buffer: deque[tuple[list[Change], int]] = deque()
        """The changes of each later revision, and their size."""
        self._buffered_bytes = 0
        self._consumer: Callable[[Change], None] | None = None
        self._error: Exception | None = None
        self._failures: dict[str, NotExecuted] = {}
        """Why each address failed since the last progress."""
        self._backoff = Backoff()
        self._updated = asyncio.Event()
        self._has_changes = asyncio.Event()
        """Unlike `_updated`, this wakes no reader for a report of progress."""
        self._has_buffer_space = asyncio.Event()
        self._has_buffer_space.set()

    def __enter__(self) -> Watcher:
        self._task = asyncio.create_task(self._run(), name="quorate watch")
        self._task.add_done_callback(lambda _: self._fail(closed()))
        self._pool.tasks.add(self._task)
        self._task.add_done_callback(self._pool.tasks.discard)
        return self

    def __exit__(self, *_: object) -> None:
        if not self._task.get_loop().is_closed():
            self._task.cancel()
            if self._after:
                self._after.cancel()

    async def next(self) -> Change:
        """Wait for the next change. An error is raised after the changes that came before it."""
        if self._pool.is_closed:
            raise closed()
        while not self._current:
            if self._buffer:
                self._current.extend(self._pop())
            else:
                await self._wait(self._has_changes)
        return self._current.popleft()

    async def take_all(self) -> list[Change]:
        """Wait for changes or progress. Return the changes that have arrived: whole revisions."""
        if not (self._current or self._buffer):
            await self._wait(self._updated)
        return self._drain()

    async def reach(self, revision: int) -> None:
        """Wait until the watch has begun, and all changes up to `revision` have arrived."""
        while self.next_revision <= revision:
            await self._wait(self._updated)

    def divert(self, consumer: Callable[[Change], None] | None) -> None:
        """Hand buffered and future changes straight to `consumer`. `None` buffers them again."""
        self._consumer = consumer
        if consumer:
            for change in self._drain():
                consumer(change)

    async def _wait(self, news: asyncio.Event) -> None:
        if self._error:
            raise self._error
        news.clear()
        await news.wait()

    def _push(self, changes: list[Change]) -> None:
        size = sum(map(_size, changes))
        self._buffer.append((changes, size))
        self._buffered_bytes += size
        self._has_changes.set()
        if self._buffered_bytes >= BUFFER_BYTES:
            self._has_buffer_space.clear()

    def _pop(self) -> list[Change]:
        changes, size = self._buffer.popleft()
        self._buffered_bytes -= size
        if self._buffered_bytes <= BUFFER_BYTES // 2:
            self._has_buffer_space.set()
        return changes

    def _drain(self) -> list[Change]:
        changes = list(self._current)
        self._current.clear()
        while self._buffer:
            changes += self._pop()
        return changes

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self._updated.set()
        self._has_changes.set()

    async def _run(self) -> None:
        try:
            if self._after:
                self.next_revision = (await self._after)["revision"] + 1
                self._updated.set()
            while not self._error:
                await self._has_buffer_space.wait()
                if connection := self._pool.connection(avoid=self._failures):
                    await self._receive_from(connection)
                else:
                    self._end_round()
                    await self._pool.scout.search()
                    await asyncio.sleep(self._backoff.next())
        except Exception as error:
            self._fail(closed() if self._pool.is_closed else error)

    async def _receive_from(self, connection: WatchConnection) -> None:
        arguments = {**self._arguments, "from_revision": self.next_revision}
        subscription = connection.subscribe(arguments, self._on_result)
        try:
            await subscription.ended.wait()
        finally:
            connection.unsubscribe(subscription)
        if error := subscription.error:
            if not error.may_retry and error.code not in NODE_ERRORS:
                raise error
            if isinstance(error, Compacted) and error.revision == NO_RESUMING:
                raise error
            self._failures[connection.address] = error
            self.trouble = error.message

    def _end_round(self) -> None:
        """Every address has failed: give up if trying again cannot help."""
        errors = list(self._failures.values())
        self._failures.clear()
        if compacted := [error for error in errors if isinstance(error, Compacted)]:
            raise max(compacted, key=lambda error: error.revision)
        if all(error.code == "unsupported" for error in errors):
            raise errors[0]
        if limits := [error.message for error in errors if LIMIT.search(error.message)]:
            self._report_limit(limits[0])

    def _report_limit(self, reason: str) -> None:
        """A limit may last for good: end a watch that has not begun, and warn of one that has."""
        if not self._is_accepted:
            raise NotExecuted("too_large", f"cannot watch: {reason}")
        if not self._has_warned_of_limit:
            log.warning("a watch cannot go on yet: %s", reason)
            self._has_warned_of_limit = True

    def _on_result(self, result: Result) -> bool:
        event: Events | None = result.get("event")
        store = (event.store if event else result["ok"].get("store")) or self._store
        if self._store not in (None, store):
            message = "the cluster was recreated or restored: read the keys, and watch again"
            self._fail(Compacted(message, 0))
            return False
        self._store = store
        self._is_accepted = True
        self._has_warned_of_limit = False
        if event:
            self._on_event(event)
        else:
            self.next_revision = self.next_revision or result["ok"]["revision"] + 1
        self._updated.set()
        return self._has_buffer_space.is_set()

    def _on_event(self, event: Events) -> None:
        self.confirmed_at = now()
        self._failures.clear()
        self._backoff.reset()
        revision = event.revision
        if revision < self.next_revision:
            return
        changes = [Change(it.kind, it.entry, revision, it.previous) for it in event.events]
        self.next_revision = revision + 1
        if self._consumer:
            for change in changes:
                self._consumer(change)
        elif changes:
            self._push(changes)


def _size(change: Change) -> int:
    previous = len(change.previous.value) if change.previous else 0
    return CHANGE_BYTES + len(change.entry.key) + len(change.entry.value) + previous
