"""Gets the renewals of leases to the leader, whatever else the client is sending.

A renewal cannot overtake bytes that are already in the session's socket. So a late one is also sent
on a second connection, and the first answer wins.
"""

from __future__ import annotations

import math

from .clock import now, sleep_until
from .errors import NotExecuted
from .session import Session
from .tasks import Resources, race

LATE_SHARE = 1 / 6
"""The part of the time to live after which a renewal is also sent on the second connection."""
RETRY_SHARE = 1 / 30
"""The part of the time to live after which a failed renewal is repeated."""


class Renewals:
    """Renews the leases of one client, which share the second connection."""

    def __init__(self, session: Session, resources: Resources) -> None:
        self._session = session
        self._resources = resources
        self._second: Session | None = None
        self._late: set[int] = set()
        """The leases whose latest renewal needed the second connection."""

    async def renew(self, lease: int, ttl: float) -> float | None:
        """Return when the successful renewal was sent, or `None` if the lease has ended.

        The caller limits the time, and calls `forget` after its last renewal.
        """
        late_at = now() + LATE_SHARE * ttl
        sent_at = await race(
            _keep_trying(self._session, lease, ttl), self._renew_late(lease, ttl, late_at)
        )
        if now() < late_at:
            self.forget(lease)
        return sent_at

    def forget(self, lease: int) -> None:
        """Close the second connection, unless another lease needs it."""
        self._late.discard(lease)
        if self._second and not self._late:
            self._resources.track(self._second.stop())
            self._second = None

    async def _renew_late(self, lease: int, ttl: float, late_at: float) -> float | None:
        await sleep_until(late_at)
        self._late.add(lease)
        self._second = self._second or self._session.open_second()
        return await _keep_trying(self._second, lease, ttl)


async def _keep_trying(session: Session, lease: int, ttl: float) -> float | None:
    while True:
        sent_at = now()
        try:
            await session.call("lease_keep_alive", {"lease": lease}, math.inf)
            return sent_at
        except NotExecuted as error:
            if error.code == "not_found" or session.state == "closed":
                return None
        await sleep_until(now() + RETRY_SHARE * ttl)
