"""The clock of leases, and time limits that work alike in all supported versions of Python."""

import asyncio
import sys
import time

# `asyncio.wait_for` is not used: before Python 3.12 it can lose a cancellation.
if sys.version_info >= (3, 11):
    from asyncio import timeout

    WaitTimeoutError = asyncio.TimeoutError
else:
    from async_timeout import timeout

    class WaitTimeoutError(TimeoutError, asyncio.TimeoutError):
        """Can be caught as either class. Python 3.11 made them one."""


LONGEST_SLEEP_SECONDS = 0.5
"""The event loop's timers stand still during a suspend, so a sleeper reads the clock this often."""


def now() -> float:
    """Return seconds on a clock that keeps running while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


async def sleep_until(moment: float) -> None:
    """Sleep until `now` has reached that moment."""
    while (left := moment - now()) > 0:  # noqa: ASYNC110 - no event reports a suspend
        await asyncio.sleep(min(left, LONGEST_SLEEP_SECONDS))


__all__ = ["WaitTimeoutError", "now", "sleep_until", "timeout"]
