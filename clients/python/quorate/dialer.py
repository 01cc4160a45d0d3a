"""Opens a client's connections, and distinguishes a slow link from a dead node.

A dial fails at its time limit, so a dead node costs no more time than that. But the connection
attempt continues in the background, and the next dial of that address takes it over. So the client
still connects if all nodes are slow.

An address that a node has advertised may be behind a firewall. Until it has answered once, its
dials fail early, so that it does not delay the next attempt at a listed address.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator

from .address_book import AddressBook
from .attempts import Attempt, drop_others, has_opened
from .clock import now
from .tasks import cancel
from .transport import SILENCE_SECONDS, Socket, Trust, open_socket

DIAL_ROUND_TRIPS = 5
"""How many round trips a dial may take. With TLS it needs three."""
UNPROVEN_SECONDS = 0.1
"""The time limit of a dial at an address that is not listed and has never answered."""
STILL_SILENT_SECONDS = 0.01
"""The same, while an earlier attempt at that address is still waiting."""


class Dialer:
    """The dials of one client."""

    def __init__(self, tls: Trust | ssl.SSLContext | None, book: AddressBook) -> None:
        self._book = book
        self._tls = tls
        self._latest: Socket | None = None
        self._slow: dict[str, Attempt] = {}
        """The attempts that have run out of time, and that nobody waits for."""

    @contextlib.asynccontextmanager
    async def dial(self, address: str, is_patient: bool = False) -> AsyncIterator[Socket]:
        """Connect to a node for the length of a block."""
        socket = await self.open(address, SILENCE_SECONDS, is_patient)
        try:
            yield socket
        finally:
            await socket.leave()

    async def open(self, address: str, limit: float, is_patient: bool = False) -> Socket:
        """Connect within `limit` seconds, or longer if the latest connection was slow.

        A patient caller delays nobody, so it gives every address the whole time.
        """
        until = now() + self._seconds_for(address, limit, is_patient)
        fresh = asyncio.create_task(self._attempt(address), name="quorate dial")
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

    def _seconds_for(self, address: str, limit: float, is_patient: bool) -> float:
        needed = DIAL_ROUND_TRIPS * self._latest.round_trip if self._latest else 0.0
        if is_patient or self._book.is_proven(address):
            return max(limit, needed)
        return STILL_SILENT_SECONDS if address in self._slow else max(UNPROVEN_SECONDS, needed)

    async def _attempt(self, address: str) -> Socket:
        socket = await open_socket(address, self._tls)
        self._book.note_answer(address)
        return socket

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
