"""The wait queue of a lock, which the clients of all languages share.

Each waiter writes the key `lock/NAME/LEASE` with its lease. The oldest key holds the lock.
The node tells each waiter when its turn has come, and each holder when its key is gone.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from .clock import now, timeout
from .errors import Lost, NotExecuted
from .lease import Lease
from .transport import log
from .txn import Committed, Txn
from .waits import Wait

if TYPE_CHECKING:
    from .client import Client

LEASE_DIGITS = 16
PLACE_NAME = re.compile(rb"[0-9a-f]{%d}" % LEASE_DIGITS)
"""What follows the prefix in a place's key. Other keys may belong to locks with longer names."""
NO_REVISION = (1 << 63) - 1
"""No key is created at this revision."""


class Place:
    """One place in a wait queue. It is used once."""

    def __init__(self, client: Client, prefix: bytes, ttl: float) -> None:
        self.lease = Lease(client, ttl, is_plain=False)
        self.key = b""
        self.fence = 0
        self._client = client
        self._prefix = prefix
        self._was_removed = False
        self._wait: Wait

    @property
    def is_lost(self) -> bool:
        """Whether its key is gone, or may go at any moment."""
        return self._was_removed or self.lease.is_lost

    async def join(self, holder: bytes) -> None:
        """Join the end of the wait queue."""
        await self.lease.__aenter__()
        self.key = self._prefix + f"{self.lease.number:0{LEASE_DIGITS}x}".encode()
        try:
            with self._client._housekeeping():
                self.fence = await self.lease.put(self.key, holder)
        except NotExecuted as error:
            if error.code == "not_found":
                raise Lost("the lease ended before its key was written") from error
            raise
        if self.lease.is_lost:
            raise Lost("the lease ended while its key was being written")
        self._wait = Wait(self._client._session, {"place": self.key, "fence": self.fence})
        self.lease._on_end = self._wait.end

    async def wait_for_turn(self, until: float | None) -> None:
        """Wait to be first. The node is asked even if the time `until` has passed."""
        state = await self._wait.leaves("asking")
        if state == "waiting":
            async with timeout(None if until is None else until - now()):
                state = await self._wait.leaves("waiting")
        if state != "turn" or self.lease.is_lost:
            raise Lost("this client lost its place in the wait queue")

    async def wait_until_lost(self) -> None:
        """Wait until the key is removed or the lease is lost."""
        try:
            await self._wait.leaves("turn")
        except NotExecuted as error:
            # Without the right to wait, as after a revoked token, the lock cannot be trusted.
            if error.code in ("too_large", "unsupported"):
                log.warning("a loss of %s may show late: %s", self._prefix.decode(), error)
                await self.lease.lost()
        self._was_removed = True
        if not self.lease._is_released:
            self.lease._report_loss()

    async def transaction(self, txn: Txn, client: Client | None = None) -> Committed:
        """Execute a transaction only if this place still exists."""
        guard = Txn().if_held(self)
        if self.is_lost:
            raise not_held(self._prefix.decode())
        outer = await (client or self._client).transaction(guard.transaction(txn))
        if not outer.succeeded:
            raise not_held(self._prefix.decode())
        [inner] = outer.results
        return Committed(inner["succeeded"], outer.revision, inner["results"])

    def _guard(self) -> tuple[bytes, int]:
        # Revision 0 would mean "if the key is absent".
        if not self.fence:
            raise Lost(f"{self._prefix.decode()} is not held: nothing was done")
        return self.key, NO_REVISION if self.is_lost else self.fence


def not_held(name: str) -> Lost:
    """Return the error of a guarded write whose lock or item is gone."""
    return Lost(f"{name} is not held any more: nothing was done")
