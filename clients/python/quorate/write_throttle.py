"""Limits the bytes of writes in flight, once a node has reported overload."""

import math

MIN_BYTES = 1 << 20
"""The limit never falls below this."""


class WriteThrottle:
    """The writes that a connection has yet to answer. This class does no I/O."""

    def __init__(self) -> None:
        self._sizes: dict[int, int] = {}
        self._bytes = 0
        self._limit = math.inf
        self._is_refusing = False
        """After one refusal the node refuses all later writes, even if it has memory for them."""

    def fits(self, size: int) -> bool:
        """Return whether a write of this size may be sent. One write is always allowed."""
        return not self._bytes or self._bytes + size <= self._limit

    def on_sent(self, number: int, size: int) -> None:
        """Count a write."""
        self._sizes[number] = size
        self._bytes += size
        self._is_refusing = False

    def on_answer(self, number: int, is_overloaded: bool) -> None:
        """Raise the limit a little, or set it to what the node had accepted before this write."""
        size = self._sizes.pop(number)
        self._bytes -= size
        if not is_overloaded:
            self._limit += size // 8
        elif not self._is_refusing:
            self._is_refusing = True
            accepted = sum(size for earlier, size in self._sizes.items() if earlier < number)
            self._limit = max(accepted, MIN_BYTES)

    def on_disconnect(self) -> None:
        """Forget the writes, but keep the limit."""
        self._sizes.clear()
        self._bytes = 0
