"""Leases: keys that are removed when their program ends."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from .clock import Duration, as_limit, as_seconds, ends_within, now, sleep_until, timeout
from .errors import Lost, NotExecuted, QuorateError, is_temporary
from .route import Backoff
from .tasks import CLEANUP_SECONDS, REVOKING, User, cancel, poll, race
from .transport import log
from .wire import Data, Value

if TYPE_CHECKING:
    from .client import Client
    from .lock import Lock as Lock

T = TypeVar("T")

TRUSTED_SHARE = 0.9
"""The part of its time to live for which a lease counts as held. The rest allows for drift."""
RENEWAL_SHARE = 1 / 3
"""The part of its time to live after which a lease is renewed."""
RELEASE_SECONDS = 5.0
"""How long `release` waits. After that the lease is revoked in the background."""


class Lease:
    """A lease that is renewed while its block is open. Its keys are removed when it ends.

    It counts as lost here before the cluster may end it, because its time runs from when the
    last successful renewal was sent. A program that blocks its event loop for long loses it.

    A lost lease logs one warning, and its `put` and `claim` raise `NotExecuted` (`not_found`). The
    block itself does not raise.

    A lease needs a round trip below 0.45 of its `ttl`. If the cluster stays slower until the
    deadline, opening the lease raises `NotExecuted`. Locks, elections and queues treat that as an
    outage. While renewals are late, the client uses one more connection.
    """

    def __init__(self, client: Client, ttl: Duration, is_plain: bool = True) -> None:
        self.ttl: float = as_seconds(ttl)
        self._number = 0
        self._client = client
        self._is_open = False
        self._held_until = 0.0
        self._ended = asyncio.Event()
        self._renewal: asyncio.Task[None] | None = None
        self._revoking: asyncio.Task[None] | None = None
        self._was_emptied = False
        """Revoking it showed that it had no keys left, although its time had not run out."""
        self._is_plain = is_plain
        """The program has asked for the lease itself, not for a lock or an item."""
        self._subject = ""
        """What the warning of a loss names. It is empty while a loss needs no warning."""
        self._endings = 0
        """How many unanswered requests may have ended it. A warning waits for them."""
        self._is_shared = False
        """Its number was handed out, so any key may be on it."""
        self._on_end: Callable[[], None] | None = None

    @property
    def number(self) -> int:
        """The number to pass as `lease=`. It raises before the lease is granted."""
        if not self._number:
            raise RuntimeError("this lease has not been granted: use it inside its `with` block")
        self._is_shared = True
        return self._number

    @property
    def is_lost(self) -> bool:
        """Whether it has ended, or may end at any moment. This sends no request."""
        return self._ended.is_set() or self._has_expired

    @property
    def _is_released(self) -> bool:
        return self._renewal is None

    @property
    def _has_expired(self) -> bool:
        return now() >= self._held_until

    async def lost(self, *, wait: Duration | None = None) -> bool:
        """Wait until it is lost or released. Return false if `wait` has passed first."""
        return await ends_within(self._ended.wait(), as_limit(wait))

    async def put(self, key: Data, value: Value) -> int:
        """Set a key that is removed when the lease ends. Return the revision."""
        return await self._client.put(key, value, lease=self._held_number())

    async def claim(self, key: Data, value: Value) -> bool:
        """Like `put`, but only if the key is absent. Return whether it was."""
        return await self._client.put_if(key, value, None, lease=self._held_number())

    async def release(self) -> None:
        """End the lease and remove its keys."""
        await self._release(RELEASE_SECONDS)

    async def during(self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work`. If the lease is lost before it is done, cancel it and raise `Lost`."""
        working = asyncio.ensure_future(work)
        losing = asyncio.create_task(self.lost())
        try:
            await asyncio.wait({working, losing}, return_when=asyncio.FIRST_COMPLETED)
            if working.done() and (working.exception() or not self.is_lost):
                return working.result()
            raise Lost(
                f"lease {self.number} could not be renewed in time, or was ended by somebody else"
            )
        finally:
            await cancel(working, losing)

    async def __aenter__(self) -> Lease:
        if self._is_open:
            raise RuntimeError("this lease is already open: call `lease()` again for another one")
        self._is_open = True
        try:
            await self._grant()
        except BaseException:
            # If it was granted after all, it has no keys and expires by itself.
            self._is_open = False
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        await self.release()

    def _held_number(self) -> int:
        number = self.number
        if self.is_lost:
            raise NotExecuted("not_found", f"lease {number} was lost or released")
        return number

    def _used_by(self, owner: object, has_block: bool) -> None:
        """Note whose work the lease protects, so that a shutdown does not end it under the work."""
        if self._renewal:
            self._client._resources.users[self] = User(owner, has_block, self._interrupt)

    def _interrupt(self) -> None:
        """Make it count as lost, without a warning. It is still renewed."""
        self._subject = ""
        self._mark_ended()

    def _mark_ended(self) -> None:
        self._ended.set()
        if self._on_end:
            self._on_end()

    def _report_loss(self) -> None:
        """Warn once."""
        if self._endings:
            return
        if self._subject and not self._client._resources.closing:
            log.warning("%s was lost before it was released", self._subject)
        self._subject = ""

    async def _grant(self) -> None:
        self._client._resources.refuse_if_closing()
        self._start(*await self._grant_alive())

    async def _adopt(self, number: int, sent_at: float) -> None:
        """Take over the lease that the cluster has granted with a claim."""
        renewed_at: float | None = sent_at
        if now() - sent_at > RENEWAL_SHARE * self.ttl:
            renewed_at = None
            with contextlib.suppress(asyncio.TimeoutError):
                async with timeout(self._client._deadline):
                    renewed_at = await self._catch_up(number)
        if renewed_at is None:
            raise NotExecuted("timeout", "the lease ended while an item was being claimed")
        self._start(number, renewed_at)
        self._is_open = True

    def _start(self, number: int, sent_at: float) -> None:
        resources = self._client._resources
        resources.refuse_if_closing()
        self._number = number
        self._held_until = sent_at + TRUSTED_SHARE * self.ttl
        self._ended.clear()
        self._renewal = asyncio.create_task(self._keep(number, sent_at), name="quorate lease")
        self._subject = f"lease {number}" if self._is_plain else ""
        self._used_by(asyncio.current_task(), has_block=False)
        resources.open.add(self)
        resources.renewals.add(self._renewal)
        self._renewal.add_done_callback(resources.renewals.discard)

    async def _grant_alive(self) -> tuple[int, float]:
        """Return a lease that has time left for its next renewal, and when its time began."""
        deadline = self._client._deadline
        until = now() + deadline
        arguments = {"ttl_ms": round(self.ttl * 1_000)}
        left = deadline
        with contextlib.suppress(asyncio.TimeoutError):
            while True:
                sent_at = now()
                number = (await self._client.call("lease_grant", arguments, left))["lease"]
                if now() - sent_at <= RENEWAL_SHARE * self.ttl:
                    return number, sent_at
                async with timeout(until - now()):
                    if (renewed_at := await self._catch_up(number)) is not None:
                        return number, renewed_at
                if (left := until - now()) <= 0:
                    break
        reason = f"the cluster answers too slowly for a `ttl` of {self.ttl:g} s"
        raise NotExecuted("timeout", f"no lease within {deadline:g} s: {reason}")

    async def _catch_up(self, number: int) -> float | None:
        """Renew until an equally slow renewal would be in time. Return `None` if it has ended."""
        try:
            while True:
                sent_at = await self._client._renewals.renew(number, self.ttl)
                if sent_at is None or 2 * (now() - sent_at) <= TRUSTED_SHARE * self.ttl:
                    return sent_at
        finally:
            self._client._renewals.forget(number)

    async def _keep(self, number: int, sent_at: float) -> None:
        try:
            # Many leases end before their first renewal, and then need no further tasks.
            await sleep_until(sent_at + RENEWAL_SHARE * self.ttl)
            await race(self._renew(number, sent_at), self._wait_for_expiry())
            self._mark_ended()
            self._report_loss()
        except asyncio.CancelledError:
            if self._renewal is asyncio.current_task():
                await self._end_with_program()
            raise
        finally:
            self._client._renewals.forget(number)

    async def _end_with_program(self) -> None:
        """Release it once its user has ended: `asyncio.run` cancels all tasks at its end."""
        resources = self._client._resources
        self._interrupt()
        if resources.closing:
            return
        if await poll(lambda: not resources.is_in_use(self), CLEANUP_SECONDS / 2):
            self._begin_release()

    async def _wait_for_expiry(self) -> None:
        while not self._has_expired:
            await sleep_until(self._held_until)

    async def _renew(self, number: int, sent_at: float | None) -> None:
        # Once `is_lost` was true, it stays true.
        while sent_at is not None and not self._has_expired:
            self._held_until = sent_at + TRUSTED_SHARE * self.ttl
            await sleep_until(sent_at + RENEWAL_SHARE * self.ttl)
            if not self._has_expired:
                sent_at = await self._client._renewals.renew(number, self.ttl)

    async def _release(self, wait_seconds: float) -> None:
        if not self._is_released:
            self._begin_release()
            if wait_seconds:
                await self._revoked(wait_seconds)

    async def _revoked(self, wait_seconds: float = RELEASE_SECONDS) -> None:
        if self._revoking:
            await asyncio.wait({self._revoking}, timeout=min(self.ttl, wait_seconds))

    def _begin_release(self) -> None:
        """Revoke it in a task of its own, which the caller's cancellation cannot stop."""
        if self._renewal:
            self._stop(self._renewal)
            self._revoking = self._client._resources.spawn(self._revoke(self._number), REVOKING)

    def _end_with_claim(self) -> None:
        """Stop renewing it. The cluster ends it with its claim, unless it has other keys."""
        if self._is_shared:
            self._begin_release()
        elif self._renewal:
            self._stop(self._renewal)

    def _stop(self, renewal: asyncio.Task[None]) -> None:
        if self._has_expired:
            self._report_loss()
        renewal.cancel()
        self._renewal = None
        self._is_open = False
        self._mark_ended()
        resources = self._client._resources
        resources.open.discard(self)
        resources.users.pop(self, None)

    async def _revoke(self, number: int) -> None:
        """Keep trying through an outage, because the lease does not expire during one."""
        backoff = Backoff()
        is_first_attempt = True
        while True:
            try:
                answer = await self._client.call("lease_revoke", {"lease": number}, RELEASE_SECONDS)
                was_empty = answer["deleted"] == 0
                break
            except QuorateError as error:
                if not is_temporary(error):
                    was_empty = isinstance(error, NotExecuted) and error.code == "not_found"
                    break
            is_first_attempt = False
            await asyncio.sleep(backoff.next())
        self._was_emptied = was_empty and is_first_attempt and now() < self._held_until


def __getattr__(name: str) -> Any:
    """Keep `from quorate.lease import Lock` working. A plain import would be circular."""
    if name == "Lock":
        from .lock import Lock

        return Lock
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
