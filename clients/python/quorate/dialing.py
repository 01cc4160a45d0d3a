"""Finds the nearest node by dialing several, and keeping the connection that opens first."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

from .attempts import drop_others, first_open, has_opened
from .dialer import Dialer
from .tasks import cancel
from .transport import SILENCE_SECONDS, Socket

NEAR_SECONDS = 0.005
"""A node is far if its connection takes longer than this to open."""
OVERDUE_SECONDS = 0.4
"""The shortest silence that is suspicious. Busy nodes send a keepalive every 250 ms."""


def is_far(socket: Socket) -> bool:
    """Return whether another node could be noticeably nearer."""
    return socket.opening_seconds > NEAR_SECONDS


def is_nearer(socket: Socket, other: Socket) -> bool:
    """Return whether the first connection leads to a clearly nearer node than the second."""
    is_faster = 2 * socket.opening_seconds < other.opening_seconds
    return is_faster and is_far(other) and socket.address != other.address


def overdue_seconds(socket: Socket) -> float:
    """Return how long a node may be silent before other nodes are asked."""
    return max(OVERDUE_SECONDS, 2 * socket.opening_seconds)


@contextlib.asynccontextmanager
async def dial_nearest(
    addresses: Sequence[str],
    dialer: Dialer,
    limit: float = SILENCE_SECONDS,
    on_failure: Callable[[str, Exception], None] | None = None,
) -> AsyncIterator[Socket]:
    """Dial the first address, and also the others unless it connects within `NEAR_SECONDS`.

    If all fail, raise the error of the first address.
    """

    async def attempt(address: str) -> Socket:
        try:
            return await dialer.open(address, limit)
        except Exception as error:
            if on_failure:
                on_failure(address, error)
            raise

    attempts = [asyncio.create_task(attempt(addresses[0]))]
    socket = None
    try:
        await asyncio.wait(attempts, timeout=NEAR_SECONDS)
        if not has_opened(attempts[0]):
            attempts += [asyncio.create_task(attempt(address)) for address in addresses[1:]]
        socket = await first_open(attempts)
        drop_others(attempts, socket)
        yield socket
    finally:
        if socket:
            await socket.leave()
        else:
            drop_others(attempts, None)
        await cancel(*attempts)
