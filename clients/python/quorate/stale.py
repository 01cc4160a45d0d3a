"""A second connection for stale reads, used while the session's node is far, silent or lost.

It goes to the nearest node and needs no leader. No read waits for it to open, and each read that
it cannot answer goes to the session's connection.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from .calls import MAX_SENT, Call, Calls
from .clock import now
from .dialing import dial_nearest, is_far, is_nearer, overdue_seconds
from .route import Backoff
from .secret import Token
from .selector import Selector
from .tasks import cancel, race
from .transport import CHECK_SECONDS, Socket
from .wire import Result, request

SEARCH_SECONDS = 10.0
"""How often a nearer node is looked for while the session's own node answers."""


class StaleReads:
    """Sends stale reads to the nearest node."""

    def __init__(
        self,
        calls: Calls,
        selector: Selector,
        token: Callable[[], Token],
        main: Callable[[], Socket | None],
        give_back: Callable[[Call], None],
    ) -> None:
        self.pending: dict[int, Call] = {}
        self._calls = calls
        self._route = selector.route
        self._is_enabled = selector.relay is not False
        self._token = token
        self._main = main
        """Returns the session's connection, if that takes calls and answers them."""
        self._give_back = give_back
        self._socket: Socket | None = None
        self._task: asyncio.Task[None] | None = None
        self._avoided: set[str] = set()
        self._last_id = 0
        self._next_search_at = 0.0

    def take(self, call: Call) -> bool:
        """Send a read if this connection is the better one. Return whether it was sent."""
        main = self._main()
        if (main and not is_far(main)) or not self._is_enabled or call.answer.done():
            return False
        if self._socket:
            return self._is_better(self._socket) and self._send(self._socket, call)
        if not main or now() >= self._next_search_at:
            self._start()
        return False

    def rescue(self) -> None:
        """Send the session's waiting stale reads on this connection too. The first answer wins."""
        sent = set(self.pending.values())
        for call in self._calls.stale_reads():
            if call not in sent:
                self.take(call)

    async def close(self) -> None:
        """End the connection."""
        self._is_enabled = False
        if self._task:
            await cancel(self._task)

    def _is_better(self, socket: Socket) -> bool:
        main = self._main()
        return not main or is_nearer(socket, main)

    def _send(self, socket: Socket, call: Call) -> bool:
        if len(self.pending) >= MAX_SENT or not socket.is_writable:
            return False
        self._last_id += 1
        self.pending[self._last_id] = call
        call.attempts += 1
        socket.send_now(bytearray(request(self._last_id, call.encoded, 0)))
        return True

    def _start(self) -> None:
        if not self._task or self._task.done():
            self._next_search_at = now() + SEARCH_SECONDS
            self._task = asyncio.create_task(self._run(), name="quorate stale reads")

    async def _run(self) -> None:
        backoff = Backoff()
        while True:
            # The session's connection reports what is wrong with the cluster.
            with contextlib.suppress(Exception):
                await self._connect()
            await asyncio.sleep(backoff.next())
            if self._main() or not self._calls.stale_reads():
                return

    def _candidates(self) -> list[str]:
        if main := self._main():
            return [main.address, *self._route.others(main.address)]
        if self._avoided.issuperset(self._route.endpoints):
            self._avoided.clear()
        return [address for address in self._route.endpoints if address not in self._avoided]

    def _avoid(self, address: str, _error: Exception) -> None:
        self._avoided.add(address)

    async def _connect(self) -> None:
        addresses = self._candidates()
        async with dial_nearest(addresses, self._route.dialer, on_failure=self._avoid) as socket:
            if not self._is_better(socket):
                return
            self._avoided.add(socket.address)
            token = self._token()
            result = await self._route.home.hello(socket, 0, token)
            if "ok" in result and socket.has_store(self._calls.store):
                await self._serve(socket, token)

    async def _serve(self, socket: Socket, token: Token) -> None:
        self._socket = socket
        socket.on_replies = self._on_replies
        try:
            self.rescue()
            await race(self._read(socket), self._monitor(socket, token))
        finally:
            self._socket = None
            socket.on_replies = None
            for call in self.pending.values():
                self._give_back(call)
            self.pending.clear()

    async def _read(self, socket: Socket) -> None:
        while True:
            self._on_replies(await socket.replies())

    def _on_replies(self, replies: list[tuple[int, Result]]) -> None:
        for number, result in replies:
            if call := self.pending.pop(number, None):
                if "ok" in result and self._calls.is_recent(call, result["ok"]):
                    self._calls.note_revision(result["ok"])
                    self._calls.succeed(call, result["ok"])
                else:
                    self._give_back(call)

    async def _monitor(self, socket: Socket, token: Token) -> None:
        """Return when the connection is silent, outdated or no longer needed."""
        silent_seconds = 0.0
        while self._is_better(socket) and token == self._token():
            received = socket.received_bytes
            await asyncio.sleep(CHECK_SECONDS)
            is_silent = self.pending and socket.received_bytes == received
            silent_seconds = silent_seconds + CHECK_SECONDS if is_silent else 0.0
            if silent_seconds > overdue_seconds(socket) or not socket.has_store(self._calls.store):
                return
            if not self._main():
                self.rescue()
        self._avoided.clear()
        self._next_search_at = 0.0
