"""An item of a work queue, from its claim until it is acknowledged or given back."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from .clock import Duration
from .errors import Lost, QuorateError
from .lease import RELEASE_SECONDS, Lease
from .line import NO_REVISION, not_held, run_guarded
from .retries import checked_delay
from .transport import log
from .txn import Committed, Txn
from .wire import Entry

if TYPE_CHECKING:
    from .client import Client

NUMBER_DIGITS = 19
TAKER = b"/taker"
DELAYED = b"delayed"
"""The value of a taker that only keeps an item from being taken."""


class Item:
    """An item that this program has taken. `async with` gives it back unless it is acknowledged."""

    def __init__(
        self, client: Client, entry: Entry, lease: Lease, fence: int, retry_delay: float = 0
    ) -> None:
        self._client = client
        self._entry = entry
        self._lease = lease
        self._fence = fence
        self._retry_delay = retry_delay
        self._is_removed = False
        self._delaying: asyncio.Task[None] | None = None
        lease._subject = entry.key.decode()

    @property
    def number(self) -> int:
        """The number that `Queue.put` returned."""
        return int(self._entry.key[-NUMBER_DIGITS:])

    @property
    def attempts(self) -> int:
        """How many times it was taken, including this time."""
        return self._entry.version - 1

    @property
    def value(self) -> bytes:
        """The value."""
        return self._entry.value

    @property
    def text(self) -> str:
        """The value as text."""
        return self._entry.text

    def json(self) -> Any:
        """Parse the value as JSON."""
        return self._entry.json()

    @property
    def lease(self) -> Lease:
        """The lease of the claim. Once it is lost, another worker may have the item."""
        return self._lease

    async def acknowledge(self, txn: Txn | None = None) -> Committed:
        """Remove the item and execute `txn`, atomically. Raise `Lost` if the claim is gone.

        The item is removed even if the conditions of `txn` do not hold. The claim always ends.
        """
        try:
            return await self._remove(self._client, txn)
        finally:
            # Do not wait for the release: a cancellation during that wait would hide the outcome.
            self._end_claim(self._retry_delay)

    async def give_back(self, delay: Duration | None = None) -> None:
        """Return the item to its place in the queue, unless it was acknowledged.

        No worker gets it for `delay` seconds. The default is the queue's `retry_delay`.
        """
        seconds = self._retry_delay if delay is None else checked_delay(delay)
        if self._lease._is_released:
            return
        self._end_claim(seconds)
        if self._delaying:
            await asyncio.wait({self._delaying}, timeout=min(self._lease.ttl, RELEASE_SECONDS))
        await self._lease._revoked()

    async def __aenter__(self) -> Item:
        self._lease._used_by(asyncio.current_task(), has_block=True)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.give_back()

    def _guard(self) -> tuple[bytes, int]:
        return self._entry.key + TAKER, NO_REVISION if self._lease.is_lost else self._fence

    async def _remove(self, client: Client, txn: Txn | None) -> Committed:
        key = self._entry.key
        guard = Txn().if_created_at(key + TAKER, self._fence).delete(key).delete(key + TAKER)
        if self._lease._has_expired or self._delaying:
            raise not_held(key.decode())
        try:
            done = await run_guarded(client, guard, txn or Txn(), key.decode())
        except Lost:
            self._lease._report_loss()
            raise
        self._lease._subject = ""
        self._is_removed = True
        return done

    def _end_claim(self, delay: float) -> None:
        """Go on in the background, where the caller's cancellation cannot stop it."""
        lease = self._lease
        if self._delaying or lease._is_released:
            return
        if not delay or self._is_removed or lease._has_expired:
            lease._begin_release()
            return
        self._delaying = self._client._resources.spawn(self._delay(delay), "quorate delay")
        lease._used_by(self._delaying, has_block=True)

    async def _delay(self, seconds: float) -> None:
        key = self._entry.key + TAKER
        # Without the delete, the taker would keep the revision of its creation, and so the claim.
        swap = Txn().if_created_at(key, self._fence).delete(key).put(key, DELAYED).arguments
        try:
            with self._client._housekeeping():
                taker = swap["success"][-1]["put"]
                await self._client._call_with_ttl("transaction", swap, taker, seconds)
        except QuorateError as error:
            log.info("%s may return without its delay: %s", self._entry.key.decode(), error)
        finally:
            self._lease._begin_release()
