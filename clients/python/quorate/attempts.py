"""Connection attempts that race each other."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from .transport import Socket

Attempt: TypeAlias = "asyncio.Task[Socket]"


async def first_open(attempts: list[Attempt]) -> Socket:
    """Wait for the first attempt that succeeds. If all fail, raise the error of the first."""
    pending = set(attempts)
    while pending and not any(map(has_opened, attempts)):
        _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
    return next(filter(has_opened, attempts), attempts[0]).result()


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
