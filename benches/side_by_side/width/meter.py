"""Measures what a piece of work costs the nodes and the client."""

import asyncio
import gc
import resource
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

from results import Cost
from stores import BenchError, Node

Clock = Callable[[], float]

#: The least time for a repeated call, and the time of a load in which clients compete.
SHORT_SECONDS, LONG_SECONDS = 0.25, 0.6


def children() -> float:
    """Returns the CPU time of all commands that have ended."""
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def expect(seen: object, wanted: object = True) -> None:
    """Fails the row unless a result is right."""
    if seen != wanted:
        raise BenchError(f"expected {wanted!r:.200}, but got {seen!r:.200}")


@dataclass
class Meter:
    """Times a `with` block. The block may add to `units`, and to `nodes` if it starts one."""

    nodes: list[Node]
    units: float = 0
    client: Clock = time.process_time

    def __enter__(self) -> "Meter":
        gc.collect()
        self._settle()
        self._before = (self._spent(), self.client(), time.monotonic())
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure is None:
            nodes, client, wall = self._before
            client, wall = self.client() - client, time.monotonic() - wall
            self._settle()
            self._seconds = (self._spent() - nodes, client, wall)

    @property
    def cost(self) -> Cost:
        """The cost of one unit, once the block has ended."""
        return cost_of(*self._seconds, units=self.units)

    def once(self, call: Callable[[], object]) -> Cost:
        """Times one call, which does all `units`."""
        with self:
            call()
        return self.cost

    def repeat(self, call: Callable[[], object], units: float = 1) -> Cost:
        """Times a call that does that many units, again and again."""
        with self:
            for _ in self._rounds(units, SHORT_SECONDS):
                call()
        return self.cost

    async def repeat_async(
        self, call: Callable[[], Awaitable[object]], units: float = 1, tasks: int = 1
    ) -> Cost:
        """Like `repeat`, in each of several tasks."""

        async def task() -> None:
            for _ in self._rounds(units, SHORT_SECONDS):
                await call()

        with self:
            await asyncio.gather(*(task() for _ in range(tasks)))
        return self.cost

    def _rounds(self, units: float, seconds: float) -> Iterator[None]:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            yield
            self.units += units

    def _spent(self) -> float:
        return sum(map(Node.cpu_seconds, self.nodes))

    def _settle(self) -> None:
        """Waits up to a second for work that follows a load, such as a checkpoint."""
        for _ in range(33):
            before = self._spent()
            time.sleep(0.03)
            if self._spent() - before <= 0.0015 * len(self.nodes):
                return


def cost_of(*seconds: float, units: float) -> Cost:
    """Divides the seconds of the nodes, the client and the wall clock among the units."""
    return Cost(*(float(f"{it * 1e6 / units:.4g}") for it in seconds))
