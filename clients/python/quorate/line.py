"""The line of a lock, which the clients of all languages share.

Each waiter writes the key `lock/NAME/LEASE` with its lease. The oldest key holds the lock.
A waiter watches only the key before its own, so a release wakes one waiter.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .clock import now, timeout
from .errors import Compacted, Lost, NotExecuted, QuorateError, closed, is_temporary
from .lease import Lease
from .route import MAX_PAUSE_SECONDS
from .tasks import race
from .txn import Committed, Txn
from .wire import Entry

if TYPE_CHECKING:
    from .client import Client

LEASE_DIGITS = 16
PLACE_NAME = re.compile(rb"[0-9a-f]{%d}" % LEASE_DIGITS)
"""What follows the prefix in a place's key. Other keys may belong to locks with longer names."""
NO_REVISION = (1 << 63) - 1
"""No key is created at this revision."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line at one revision."""

    predecessors: dict[bytes, bytes | None]
    """The key before each key. The holder has `None`."""
    revision: int


class Place:
    """One place in a line. It is used once."""

    def __init__(self, client: Client, prefix: bytes, ttl: float) -> None:
        self.lease = Lease(client, ttl, is_plain=False)
        self.key = b""
        self.fence = 0
        self._client = client
        self._prefix = prefix
        self._was_removed = False

    @property
    def is_lost(self) -> bool:
        """Whether its key is gone, or may go at any moment."""
        return self._was_removed or self.lease.is_lost

    async def join(self, holder: bytes) -> None:
        """Join the end of the line."""
        await self.lease.__aenter__()
        self.key = self._prefix + f"{self.lease.number:0{LEASE_DIGITS}x}".encode()
        try:
            with self._client._housekeeping():
                self.fence = await self.lease.put(self.key, holder)
        except NotExecuted as error:
            if error.code == "not_found":
                raise Lost("the lease ended before its key was written") from error
            raise

    async def wait_for_turn(self, until: float | None) -> None:
        """Wait to be first. The line is read once even if the time `until` has passed."""
        revision = self.fence
        while True:
            line = await self._line_since(revision)
            if self.key not in line.predecessors:
                raise Lost("this client's key was deleted while it was waiting in line")
            predecessor = line.predecessors[self.key]
            if predecessor is None:
                return
            if until is not None and now() >= until:
                raise asyncio.TimeoutError
            async with timeout(None if until is None else until - now()):
                revision = await self._wait_for_delete(predecessor, line.revision)

    async def wait_until_lost(self) -> None:
        """Wait until the key is removed or the lease is lost."""
        # Without the right to watch, as after a revoked token, the lock cannot be trusted.
        with contextlib.suppress(NotExecuted):
            await race(self._wait_for_delete(self.key, self.fence), self.lease.lost())
        self._was_removed = True
        if not self.lease._is_released:
            self.lease._report_loss()

    async def transaction(self, txn: Txn, client: Client | None = None) -> Committed:
        """Execute a transaction only if this place still exists."""
        guard = Txn().if_held(self)
        if self.is_lost:
            raise not_held(self._prefix.decode())
        return await run_guarded(client or self._client, guard, txn, self._prefix.decode())

    def _guard(self) -> tuple[bytes, int]:
        # Revision 0 would mean "if the key is absent".
        if not self.fence:
            raise Lost(f"{self._prefix.decode()} is not held: nothing was done")
        return self.key, NO_REVISION if self.is_lost else self.fence

    async def _line_since(self, revision: int) -> Line:
        """Return the line at `revision` or later. The waiters of one client share a read."""
        reads = self._client._line_reads
        resources = self._client._resources
        while True:
            resources.refuse_if_closing()
            if self._prefix not in reads:
                reads[self._prefix] = resources.spawn(self._read_line(), "quorate line")
            read = reads[self._prefix]
            await asyncio.wait({read})
            if read.cancelled():
                raise closed()
            line = read.result()
            if line and line.revision >= revision:
                return line

    async def _read_line(self) -> Line | None:
        """Read the line. Return `None` during an outage, which need not cost a waiter its place."""
        try:
            entries, revision = await self._client.read_all(prefix=self._prefix)
            start = len(self._prefix)
            places = [entry for entry in entries if PLACE_NAME.fullmatch(entry.key, start)]
            with self._client._housekeeping():
                places = [place for place in places if place.lease or await self._repair(place)]
        except QuorateError as error:
            if is_temporary(error):
                return None
            raise
        finally:
            del self._client._line_reads[self._prefix]
        places.sort(key=lambda place: place.create_revision)
        keys = [place.key for place in places]
        return Line(dict(zip(keys, [None, *keys], strict=False)), revision)

    async def _repair(self, place: Entry) -> bool:
        """Give a place without a lease the one that it is named after, or else remove it.

        Stored data needs this: such a place would block the line for ever.
        Return whether the place may still exist.
        """
        if lease := int(place.key[-LEASE_DIGITS:], 16):
            attach = Txn().if_unchanged(place.key, place.mod_revision)
            try:
                await self._client.transaction(attach.put(place.key, place.value, lease=lease))
                return True
            except NotExecuted as error:
                if error.code == "permission_denied":
                    return True
                if error.code not in ("not_found", "bad_request"):
                    raise
        remove = Txn().if_unchanged(place.key, place.mod_revision).delete(place.key)
        removal = await self._client.transaction(remove.otherwise().get(place.key))
        return not removal.succeeded and removal.results[0]["entry"] is not None

    async def _wait_for_delete(self, key: bytes, seen_at: int) -> int:
        """Wait until a key seen at revision `seen_at` is gone. Return a revision without it."""
        while True:
            try:
                with self._client._watcher({"key": key}, seen_at + 1) as watcher:
                    while True:
                        change = await watcher.next()
                        if change.kind == "delete":
                            return change.revision
            except NotExecuted as error:
                if error.code == "unsupported":
                    # Nodes that keep no history have no watches, so the line is polled.
                    await asyncio.sleep(MAX_PAUSE_SECONDS)
                elif not isinstance(error, Compacted):
                    raise
            line = await self._line_since(0)
            if key not in line.predecessors:
                return line.revision
            seen_at = line.revision


async def run_guarded(client: Client, guard: Txn, txn: Txn, name: str) -> Committed:
    """Execute `txn` as the last step of `guard`. Raise `Lost` if the guard's conditions fail."""
    outer = await client.transaction(guard.transaction(txn))
    if not outer.succeeded:
        raise not_held(name)
    inner = outer.results[-1]
    return Committed(inner["succeeded"], outer.revision, inner["results"])


def not_held(name: str) -> Lost:
    """Return the error of a guarded write whose lock or item is gone."""
    return Lost(f"{name} is not held any more: nothing was done")
