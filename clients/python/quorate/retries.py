"""What a queue does with items that fail."""

from __future__ import annotations

import math
import operator
from dataclasses import dataclass

from .clock import Duration, as_seconds
from .wire import Name, as_name


@dataclass(frozen=True, slots=True)
class Retries:
    """The checked options of a queue."""

    delay: float = 0
    max_attempts: int | None = None
    dead: str = ""
    """The queue for items whose attempts are used up."""

    @classmethod
    def of(
        cls, name: Name, delay: Duration, max_attempts: int | None, dead: Name | None
    ) -> Retries:
        """Check the arguments of `Client.queue`."""
        if max_attempts is None:
            if dead is not None:
                raise TypeError("`dead` needs `max_attempts`")
        elif operator.index(max_attempts) < 1:
            raise ValueError(f"`max_attempts` must be at least 1, not {max_attempts}")
        dead_name = f"{as_name(name)}/dead" if dead is None else as_name(dead)
        if dead_name == as_name(name):
            raise ValueError("`dead` must name another queue")
        return cls(checked_delay(delay), max_attempts, dead_name)

    def are_used_up(self, version: int) -> bool:
        """Return whether an item may not be taken again. Each claim raises its version by one."""
        return self.max_attempts is not None and version - 1 >= self.max_attempts


def checked_delay(delay: Duration) -> float:
    """Return a delay in seconds. It is a lease's time to live, which is at least a second."""
    seconds = as_seconds(delay)
    if not 0 <= seconds < math.inf:
        raise ValueError(f"a delay must be a finite number of seconds, at least 0, not {seconds}")
    return max(seconds, 1) if seconds else 0
