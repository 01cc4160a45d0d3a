"""The clock of leases, and time limits that work alike in all supported versions of Python."""

import asyncio
import contextlib
import math
import sys
import time
from collections.abc import AsyncIterator, Awaitable
from datetime import timedelta
from typing import TypeAlias

# `asyncio.wait_for` is not used: before Python 3.12 it can lose a cancellation.
if sys.version_info >= (3, 11):
    from asyncio import timeout

    class WaitTimeoutError(TimeoutError):
        """A `wait` has passed."""

else:
    from async_timeout import timeout

    class WaitTimeoutError(TimeoutError, asyncio.TimeoutError):
        """Can be caught as either class. Python 3.11 made them one."""


Duration: TypeAlias = float | timedelta
"""A length of time. A number counts seconds."""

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


def as_seconds(duration: Duration) -> float:
    """Return a length of time in seconds."""
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if isinstance(duration, (str, bytes)):
        raise TypeError(f"a length of time must be a number or a timedelta, not {duration!r}")
    return float(duration)


def as_limit(wait: Duration | None) -> float | None:
    """Return a `wait` argument in seconds, or `None` if it sets no limit."""
    seconds = math.inf if wait is None else as_seconds(wait)
    if math.isnan(seconds):
        raise ValueError("`wait` must be a number of seconds, not nan")
    return None if seconds == math.inf else seconds


def checked_ttl_ms(ttl: Duration) -> int:
    """Convert a time to live to milliseconds."""
    ttl = as_seconds(ttl)
    if not 1 <= ttl < math.inf:
        raise ValueError(f"`ttl` must be a finite number of seconds, at least 1, not {ttl}")
    return round(ttl * 1_000)


def checked_delay_ms(delay: Duration) -> int:
    """Convert a delay to milliseconds."""
    seconds = as_seconds(delay)
    if not 0 <= seconds < math.inf:
        raise ValueError(f"a delay must be a finite number of seconds, at least 0, not {seconds}")
    return math.ceil(seconds * 1_000)


@contextlib.asynccontextmanager
async def limited(wait: Duration | None, failure: str) -> AsyncIterator[None]:
    """End a block with `TimeoutError` after `wait`. `failure` says what has not happened."""
    seconds = as_limit(wait)
    try:
        async with timeout(seconds):
            yield
    except asyncio.TimeoutError:
        raise WaitTimeoutError(f"{failure} within {seconds:g} s") from None


async def ends_within(work: Awaitable[object], seconds: float | None) -> bool:
    """Wait for something, and return whether it has happened in time."""
    with contextlib.suppress(asyncio.TimeoutError):
        async with timeout(seconds):
            await work
        return True
    return False


__all__ = [
    "Duration",
    "WaitTimeoutError",
    "as_limit",
    "as_seconds",
    "checked_delay_ms",
    "checked_ttl_ms",
    "ends_within",
    "limited",
    "now",
    "sleep_until",
    "timeout",
]
