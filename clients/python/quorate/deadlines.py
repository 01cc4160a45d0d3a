"""Reports the calls that run out of time."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .calls import Call

UNTIMED_SECONDS = 0.25
"""How long a call may be open before it gets a timer. Most calls end sooner, and need none."""


class Deadlines:
    """The timers of a session's calls."""

    def __init__(self, on_deadline: Callable[[Call], None]) -> None:
        self._on_deadline = on_deadline
        self._loop = asyncio.get_running_loop()
        self._untimed: dict[Call, float] = {}
        """When each call that has no timer yet runs out of time."""
        self._sweep: asyncio.TimerHandle | None = None

    def start(self, call: Call) -> None:
        """Count a call's time from now."""
        if call.deadline <= UNTIMED_SECONDS:
            call.timer = self._loop.call_later(call.deadline, self._on_deadline, call)
        elif call.deadline < math.inf:
            self._untimed[call] = self._loop.time() + call.deadline
            if not self._sweep:
                self._sweep = self._loop.call_later(UNTIMED_SECONDS, self._set_timers)

    def stop(self, call: Call) -> None:
        """Forget a call that has ended."""
        self._untimed.pop(call, None)
        if call.timer:
            call.timer.cancel()

    def close(self) -> None:
        """Set no further timers."""
        if self._sweep:
            self._sweep.cancel()

    def _set_timers(self) -> None:
        self._sweep = None
        for call, end in self._untimed.items():
            call.timer = self._loop.call_at(end, self._on_deadline, call)
        self._untimed.clear()
