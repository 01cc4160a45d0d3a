"""Finds out which learned addresses lead to members, once all other addresses have failed.

It uses its own connections. So an address that never answers does not delay the session or the
watches, and they never see replies from a node of another cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from .clock import now, timeout
from .errors import NotExecuted, failed
from .rotation import Rotation
from .route import MAX_PAUSE_SECONDS, Route
from .tasks import cancel
from .transport import Socket
from .wire import Result

MOMENT_SECONDS = 0.1
"""How long a search waits for its first member. Later answers count in a later round."""
REFRESH_SECONDS = 30.0
"""The age at which the list of members is asked for again."""


class Scout:
    """Keeps the learned addresses of one client current, and confirms them."""

    def __init__(self, route: Route, rotation: Rotation) -> None:
        self.refusal = ""
        """Why a learned address refused. Only reported: the node may be of another cluster."""
        self._route = route
        self._book = route.home.book
        self._rotation = rotation
        self._asking: dict[str, asyncio.Task[None]] = {}
        self._unanswered: set[str] = set()
        self._has_news = asyncio.Event()
        self._is_closed = False

    async def search(self) -> None:
        """Ask each learned address that was not just asked, and wait a moment for a member."""
        addresses = [address for address in self._book.spare() if address not in self._asking]
        if not addresses or self._is_closed:
            return
        self._has_news.clear()
        self._unanswered = set(addresses)
        for address in addresses:
            self._asking[address] = asyncio.create_task(self._ask(address), name="quorate scout")
        with contextlib.suppress(asyncio.TimeoutError):
            async with timeout(MOMENT_SECONDS):
                await self._has_news.wait()

    async def refresh(self, socket: Socket, ask: Callable[[], Awaitable[Result]]) -> None:
        """Refresh the member list while a connection lasts, since members join and leave."""
        while self._book.learns:
            if (left := self._book.updated_at + REFRESH_SECONDS - now()) > 0:
                await asyncio.sleep(left)
                continue
            with contextlib.suppress(NotExecuted):
                rows = (await ask()).get("members") or ()
                self._book.update(socket, [row.get("client") for row in rows])
            self._book.updated_at = now()
        await asyncio.Event().wait()

    async def close(self) -> None:
        """Cancel all pending requests."""
        self._is_closed = True
        await cancel(*self._asking.values())

    async def _ask(self, address: str) -> None:
        is_member = False
        with contextlib.suppress(Exception):
            is_member = await self._is_member(address)
        self._book.confirm(address, is_member)
        self._unanswered.discard(address)
        if is_member or not self._unanswered:
            self._has_news.set()
        await asyncio.sleep(MAX_PAUSE_SECONDS)
        del self._asking[address]

    async def _is_member(self, address: str) -> bool:
        async with self._route.dialer.dial(address, is_patient=True) as socket:
            result = await self._rotation.hello(socket)
        if "error" in result:
            self.refusal = f"{address}: {failed(result['error'])}"
        return "ok" in result
