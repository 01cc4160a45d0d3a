"""Distinguishes a slow node from a dead one."""

from __future__ import annotations

import asyncio

from .dialing import overdue_seconds
from .transport import CHECK_SECONDS, SILENCE_SECONDS, Socket

LARGE_BYTES = 64 << 10
"""Requests of this total size can hold up a ping on a narrow link."""
MAX_SILENCE_SECONDS = 16.0


class SilenceError(TimeoutError):
    """Raised when the session leaves a node because it does not answer."""


class Monitor:
    """Measures silence in checks, not by the clock: a blocked loop is not the node's fault."""

    def __init__(self) -> None:
        self.overdue = asyncio.Event()
        self._limit = SILENCE_SECONDS
        self._silent_seconds = 0.0
        self._received_bytes = 0
        self._unsent_bytes = 0

    def reset(self) -> None:
        """End the current silence."""
        self._silent_seconds = 0.0
        self.overdue.clear()

    def on_answer(self) -> None:
        """Return to the usual limit."""
        self._limit = SILENCE_SECONDS

    def check(self, socket: Socket, is_waiting: bool) -> None:
        """Raise `SilenceError` once the limit is reached. Call this every `CHECK_SECONDS`."""
        unsent_bytes = socket.transport.get_write_buffer_size()
        is_receiving = socket.received_bytes != self._received_bytes
        is_sending = unsent_bytes < self._unsent_bytes
        self._received_bytes = socket.received_bytes
        self._unsent_bytes = unsent_bytes
        if is_receiving or is_sending or not is_waiting:
            self.reset()
            return
        self._silent_seconds += CHECK_SECONDS
        usual = max(SILENCE_SECONDS, 3 * socket.round_trip)
        if self._silent_seconds >= (limit := max(self._limit, usual)):
            raise SilenceError(f"no answer for {limit:.3g} s")
        if self._silent_seconds >= min(overdue_seconds(socket), usual / 2):
            self.overdue.set()

    def allow_for(self, unanswered_bytes: int) -> None:
        """Raise the next limit if large requests may still have been in transit."""
        if unanswered_bytes >= LARGE_BYTES:
            self._limit = min(2 * self._limit, MAX_SILENCE_SECONDS)
