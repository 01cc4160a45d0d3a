"""Registrations: keys that exist while their program runs, and come back after an outage."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .clock import Duration, as_limit, checked_ttl_ms, limited
from .errors import QuorateError, closed, is_temporary
from .lease import Lease
from .lock import MIN_ASK_SECONDS
from .route import Backoff
from .tasks import cancel
from .transport import log

if TYPE_CHECKING:
    from .client import Client


class Registration:
    """A key on a lease of its own, which is written again whenever that lease was lost.

    >>> async with db.register("services/mail/10.0.0.7:25", "ready"):
    ...     await serve()

    The key must be unique to its process. If another program deletes it, it stays deleted until
    the next loss.

    Each loss is logged as a warning. Without a block, call `ready` and `close`.
    """

    def __init__(
        self, client: Client, key: bytes, value: bytes, ttl: Duration, wait: Duration | None
    ) -> None:
        checked_ttl_ms(ttl)
        self._client = client
        self._key = key
        self._name = f"the registration {key.decode(errors='replace')}"
        self._value = value
        self._ttl = ttl
        self._wait = as_limit(wait)
        self._leases: list[Lease] = []
        """Each lease that the key may be on, the newest last."""
        self._was_written = False
        self._settled = asyncio.Event()
        self._error: BaseException | None = None
        self._task: asyncio.Task[None] | None = None

    async def ready(self) -> bool:
        """Begin, and wait until the key has been written, even through an outage. Return true.

        If this fails or is cancelled, the registration ends.
        """
        self._client._session.check_usable()
        self._start()
        wait = self._wait
        if wait is not None:
            wait = max(wait, MIN_ASK_SECONDS) if wait > 0 else self._client._deadline
        try:
            async with limited(wait, f"{self._name} was not written"):
                await self._settled.wait()
        except BaseException:
            await self._end()
            raise
        if self._error:
            raise self._error
        return True

    async def close(self) -> None:
        """Delete the key. During an outage, that is finished in the background."""
        leases = list(self._leases)
        await self._end()
        await asyncio.gather(*[lease._revoked() for lease in leases])

    async def __aenter__(self) -> Registration:
        await self.ready()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _start(self) -> None:
        if not self._task and not self._error:
            self._client._resources.refuse_if_closing()
            self._task = asyncio.create_task(self._keep(), name="quorate registration")
            self._client._watches.tasks.add(self._task)
            self._task.add_done_callback(self._on_end)

    async def _end(self) -> None:
        self._error = self._error or closed(f"{self._name} was closed")
        self._settled.set()
        if self._task:
            await cancel(self._task)

    def _on_end(self, task: asyncio.Task[None]) -> None:
        self._client._watches.tasks.discard(task)
        self._error = self._error or (None if task.cancelled() else task.exception()) or closed()
        self._settled.set()

    async def _keep(self) -> None:
        try:
            while True:
                lease = await self._write()
                self._was_written = True
                self._settled.set()
                # Only now, so that watchers see no delete.
                self._release(keep=lease)
                await lease.lost()
                if lease._is_released:  # The program is ending.
                    return
        finally:
            self._release(keep=None)

    async def _write(self) -> Lease:
        """Put the key on a lease that is not lost, and return that lease."""
        backoff = Backoff()
        has_warned = False
        while True:
            try:
                lease = await self._live_lease()
                with self._client._housekeeping():
                    await self._client.put(self._key, self._value, lease=lease.number)
                lease._subject = self._name
                return lease
            except QuorateError as error:
                code = getattr(error, "code", "")
                if code == "not_found":
                    self._leases[-1]._interrupt()
                elif code == "closed" or not (is_temporary(error) or self._was_written):
                    raise
                elif not is_temporary(error) and not has_warned:
                    # It has worked before, so it may work again, for example with a new token.
                    log.warning("%s cannot be written again: %s", self._name, error)
                    has_warned = True
            await asyncio.sleep(backoff.next())

    async def _live_lease(self) -> Lease:
        if not self._leases or self._leases[-1].is_lost:
            lease = await Lease(self._client, self._ttl, is_plain=False).__aenter__()
            lease._used_by(None, has_block=False)
            self._leases.append(lease)
        return self._leases[-1]

    def _release(self, keep: Lease | None) -> None:
        for lease in self._leases:
            if lease is not keep:
                lease._begin_release()
        self._leases = [keep] if keep else []
