"""Opens a client's connections, and distinguishes a slow link from a dead node.

A dial fails at its time limit, so a dead node costs no more time than that. But the connection
attempt continues in the background, and the next dial of that address takes it over. So the client
still connects if all nodes are slow.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from typing import TypeAlias

from .clock import now
from .tasks import cancel
from .transport import SILENCE_SECONDS, Socket, Trust, open_socket

Attempt: TypeAlias = asyncio.Task[Socket]

DIAL_ROUND_TRIPS = 5
"""How many round trips a dial may take. With TLS it needs three."""


class Dialer:
    """The dials of one client."""

    def __init__(self, tls: Trust | ssl.SSLContext | None) -> None:
        self._tls = tls
        self._latest: Socket | None = None
        self._slow: dict[str, Attempt] = {}
        """The attempts that have run out of time, and that nobody waits for."""

    @contextlib.asynccontextmanager
    async def dial(self, address: str) -> AsyncIterator[Socket]:
        """Connect to a node for the length of a block."""
        socket = await self.open(address, SILENCE_SECONDS)
        try:
            yield socket
        finally:
            await socket.leave()

    async def open(self, address: str, limit: float) -> Socket:
        """Connect within `limit` seconds, or longer if the latest connection was slow."""
        round_trip = self._latest.round_trip if self._latest else 0.0
        until = now() + max(limit, DIAL_ROUND_TRIPS * round_trip)
        fresh = asyncio.create_task(open_socket(address, self._tls), name="quorate dial")
        attempts = [self._slow.pop(address), fresh] if address in self._slow else [fresh]
        socket = None
        try:
            while not fresh.done() and not any(map(has_opened, attempts)):
                pending = [attempt for attempt in attempts if not attempt.done()]
                if now() >= until:
                    if address not in self._slow:
                        attempts.remove(pending[0])
                        self._keep(address, pending[0])
                    raise TimeoutError("timed out during opening handshake")
                left = until - now()
                await asyncio.wait(pending, timeout=left, return_when=asyncio.FIRST_COMPLETED)
            socket = self._latest = next(filter(has_opened, reversed(attempts)), fresh).result()
            return socket
        finally:
            drop_others(attempts, socket)

    async def close(self) -> None:
        """Cancel the attempts that still run in the background."""
        attempts = list(self._slow.values())
        self._slow.clear()
        drop_others(attempts, None)
        await cancel(*attempts)

    def _keep(self, address: str, attempt: Attempt) -> None:
        latest = self._latest

        def on_end(_: Attempt) -> None:
            if self._slow.get(address) is attempt:
                del self._slow[address]
                # If another connection has opened meanwhile, only this node is slow.
                if has_opened(attempt) and self._latest is latest:
                    self._latest = attempt.result()
                drop_others([attempt], None)

        self._slow[address] = attempt
        attempt.add_done_callback(on_end)


def has_opened(attempt: Attempt) -> bool:
    """Return whether an attempt has succeeded."""
    return attempt.done() and not attempt.cancelled() and attempt.exception() is None


def drop_others(attempts: list[Attempt], winner: Socket | None) -> None:
    """Close the losing attempts without waiting.

    The winner's node judges the client's distance by how soon `hello` arrives.
    """

    def drop(attempt: Attempt) -> None:
        if has_opened(attempt) and attempt.result() is not winner:
            attempt.result().transport.abort()

    for attempt in attempts:
        attempt.cancel()
        attempt.add_done_callback(drop)
