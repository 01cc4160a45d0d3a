"""What a queue does with items that fail."""

from __future__ import annotations

import operator

from .clock import Duration, checked_delay_ms
from .wire import Arguments, Name, as_name


def retries_of(
    name: Name, delay: Duration | None, max_attempts: int | None, dead: Name | None
) -> Arguments:
    """Check the arguments of `Client.queue`, and return them in the form of the protocol."""
    retries: Arguments = {}
    if delay is not None:
        retries["retry_delay_ms"] = checked_delay_ms(delay)
    if max_attempts is not None:
        if operator.index(max_attempts) < 1:
            raise ValueError(f"`max_attempts` must be at least 1, not {max_attempts}")
        retries["max_attempts"] = operator.index(max_attempts)
    if dead is not None:
        if max_attempts is None:
            raise TypeError("`dead` needs `max_attempts`")
        if as_name(dead) == as_name(name):
            raise ValueError("`dead` must name another queue")
        retries["dead"] = as_name(dead)
    return retries
