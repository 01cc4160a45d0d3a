"""Waits for an item of a queue, or for the turn at a lock, on the session's own connection.

A node answers `wait` at once, and sends notices with the same id later. A wait ends with its
connection, so it is sent again on the next one.
"""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING, Literal, TypeAlias

from .errors import failed, outcome
from .wire import Arguments, Result

if TYPE_CHECKING:
    from .session import Session

WaitState: TypeAlias = Literal["asking", "waiting", "ready", "turn", "gone", "ended"]
"""What the node has said. `asking` comes before its reply, and `ended` after `Wait.end`."""

OPEN = ("asking", "waiting", "turn")


class Wait:
    """One wait. It starts at once, and has no deadline. It is the `Answer` of its own requests."""

    def __init__(self, session: Session, arguments: Arguments) -> None:
        self._session = session
        self._arguments = arguments
        self._state: WaitState = "asking"
        self._error: BaseException | None = None
        self._changed = asyncio.Event()
        self.send()

    async def leaves(self, *states: WaitState) -> WaitState:
        """Wait for any other state than these, and return it. Raise the node's refusal."""
        while self._state in states:
            if self._error:
                raise self._error
            self._changed.clear()
            await self._changed.wait()
        return self._state

    def end(self) -> None:
        """Give up. It is safe to call this twice."""
        session = self._session
        if self.done() or session.is_orphaned:
            return
        self._set_state("ended")
        number = self._call.id
        is_at_node = session.waits.pop(number, None) or number in session._owed
        session.abandon(self._call)
        # The node ends the wait of a place when its key goes.
        if is_at_node and "place" not in self._arguments:
            session.post("unwatch", {"watch": number}, math.inf)

    def send(self) -> None:
        """Ask the node, for the first time or on a new connection."""
        self._call = self._session.new_call("wait", self._arguments, self, math.inf)
        self._session.submit(self._call)

    def on_notice(self, result: Result) -> None:
        """Handle what the node sends after its reply."""
        if "error" not in result:
            self.set_result(result["event"])
            return
        error = failed(result["error"])
        # The reply to a new request tells the session whether to change its node or its token.
        if error.code == "unauthenticated" or outcome(error.code).startswith("again"):
            self.send()
        else:
            self.set_exception(error)

    def done(self) -> bool:
        """Return whether nothing more can happen."""
        return self._error is not None or self._state not in OPEN

    def set_result(self, result: Result, /) -> None:
        """Note a state. This runs at once, because a notice may be next in the same message."""
        self._set_state(result["state"])
        if not self.done():
            self._session.waits[self._call.id] = self

    def set_exception(self, error: BaseException, /) -> None:
        """Note a refusal."""
        self._error = error
        self._changed.set()

    def _set_state(self, state: WaitState) -> None:
        self._state = state
        self._changed.set()
