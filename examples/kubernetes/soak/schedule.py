"""The events, their order, and what follows each one."""

import random
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from runner import say
from soak import faults, operations
from soak.scene import Scene


class Event(NamedTuple):
    """A fault or an accident, with its repair."""

    happen: Callable[[Scene], str]
    # Whether it ends one of the three nodes, or the archive's follower.
    restarts: bool = False
    needs_sandbox: bool = False


UPGRADE = Event(operations.upgrade, restarts=True)

EVENTS = {
    "kill-leader": Event(faults.kill_leader, restarts=True),
    "kill-follower": Event(faults.kill_follower, restarts=True),
    "kill-all": Event(faults.kill_all, restarts=True),
    "restart": Event(operations.restart, restarts=True),
    "freeze": Event(faults.freeze),
    "transfer": Event(operations.transfer),
    "partition": Event(faults.partition, needs_sandbox=True),
    "low-disk": Event(faults.low_disk, needs_sandbox=True),
    "full-disk": Event(faults.full_disk, restarts=True, needs_sandbox=True),
    "lose-directory": Event(faults.lose_directory, restarts=True),
    "damage-log": Event(faults.damage_log, restarts=True),
    "damage-checkpoint": Event(faults.damage_checkpoint, restarts=True),
    "add-and-remove": Event(operations.add_and_remove),
    "kill-archive-follower": Event(faults.kill_archive_follower, restarts=True),
    "hide-archive": Event(faults.hide_archive),
    "renew-certificates": Event(operations.renew_certificates),
    "wrong-certificate": Event(operations.wrong_certificate),
    "delete-prefix": Event(operations.delete_prefix),
    "lose-namespace": Event(operations.lose_namespace),
    "roll-out": Event(operations.roll_out),
}


class Schedule:
    """Runs events one after another."""

    def __init__(self, scene: Scene, seed: int) -> None:
        self.done: list[str] = []
        self._scene = scene
        self._seed = seed

    def run(self, name: str, event: Event) -> None:
        """Runs an event, waits until all is well again, and prints a line."""
        scene = self._scene
        started = time.monotonic()
        failed_before = scene.load.failed_requests()
        # Reseed, so that an event's random choices do not depend on those of earlier events.
        scene.chance.seed(f"{self._seed} {name} {self.done.count(name)}")
        scene.alarms.event = name
        what = event.happen(scene)
        scene.cluster.wait_until_well()
        scene.load.wait_for_writes()
        scene.archive.check()
        notes = [f"{time.monotonic() - started:.0f} s"]
        if failed := scene.load.failed_requests() - failed_before:
            notes.append(f"failed requests: {failed}")
        if alarms := scene.alarms.end_event():
            notes.append(f"alarms: {', '.join(alarms)}")
        self.done.append(name)
        say(f"{name}: {what} ({'; '.join(notes)})")

    def run_until(self, end: float, names: Sequence[str]) -> None:
        """Runs these events in a random order, again and again."""
        for name in shuffled_rounds(names, random.Random(self._seed)):
            self._scene.let_pass(0, 10)
            if time.monotonic() >= end:
                return
            self.run(name, EVENTS[name])


def shuffled_rounds(names: Sequence[str], chance: random.Random) -> Iterator[str]:
    """Yields every name before it repeats one, so that no event is left out by chance."""
    while True:
        yield from chance.sample(names, len(names))
