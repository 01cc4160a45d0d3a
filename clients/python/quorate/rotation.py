"""Decides when a client moves to a new token. One that is refused displaces none that works."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from .clock import now
from .home import FINAL_REFUSALS
from .route import Route
from .secret import Token
from .transport import Socket, log
from .wire import Result

TOKEN_SECONDS = 1.0
"""How often the source of the token is asked for a new one."""
RETRY_SECONDS = 3.0
"""How often a refused token is tried again. It may be created after its file was written."""
RESOLVE_SECONDS = 10.0
"""How long unresolved writes may keep the session of the old token."""


class Rotation:
    """The token in use, and its successor."""

    def __init__(self, read: Callable[[], Token], route: Route) -> None:
        self.read = read
        """Returns the token that the program wants to use."""
        self.token = read()
        """The token that the session belongs to."""
        self._route = route
        self._next: Token | None = None
        self._next_since = 0.0
        self._refused: Token | None = None
        self._retry_at = 0.0

    def due(self, has_unresolved: bool) -> Token | None:
        """Return the new token, if the session should move to it now."""
        must_wait = has_unresolved and now() < self._next_since + RESOLVE_SECONDS
        return None if must_wait else self._next

    def is_outdated(self, code: str) -> bool:
        """Return whether an error refuses the token in use, and the program has another."""
        return code == "unauthenticated" and self.read() != self.token

    def adopt(self, token: Token) -> None:
        """Use this token from now on."""
        self.token = token
        self._next = None
        self._refused = None

    def note_refusal(self, token: Token, result: Result) -> bool:
        """Put a new token aside if the answer to its `hello` refuses it. Return whether it does."""
        if "ok" in result or result["error"]["code"] not in {*FINAL_REFUSALS, "overloaded"}:
            return False
        if token != self._refused:
            log.warning("the new token was refused: %s", result["error"]["message"])
        self._next = None
        self._refused = token
        self._retry_at = now() + RETRY_SECONDS
        return True

    async def hello(self, socket: Socket) -> Result:
        """Open a sessionless connection with the newest token that works."""
        wanted = self.read()
        tokens = [wanted] if wanted == self.token else [wanted, self.token]
        for token in reversed(tokens) if wanted == self._refused else tokens:
            result = await self._route.home.hello(socket, 0, token, {"signs": True})
            if "ok" in result:
                break
        return result

    async def poll(self, address: str, on_new_token: Callable[[], None]) -> None:
        """Keep reading the token, and report a new one until it is adopted."""
        while True:
            token = self.read()
            seen_at = now()
            if token == self.token:
                self._next = None
            elif token != self._next and await self._may_work(token, address):
                self._next_since = self._next_since if self._next else seen_at
                self._next = token
            if self._next:
                on_new_token()
            await asyncio.sleep(TOKEN_SECONDS)

    async def _may_work(self, token: Token, address: str) -> bool:
        """Try a token on a connection of its own, which disturbs no call."""
        if token == self._refused and now() < self._retry_at:
            return False
        with contextlib.suppress(Exception):
            async with self._route.dialer.dial(address) as socket:
                return not self.note_refusal(token, await self._route.home.hello(socket, 0, token))
        # The node may be at its limit of connections. The session then tries the token.
        return token != self._refused
