"""A thread that repeats one step."""

import threading
import traceback

from machine import TIMEOUT_SECONDS, ExampleError


class Worker(threading.Thread):
    """Repeats `step`. An exception ends it and becomes a fault, so that no check ends unnoticed."""

    def __init__(self, name: str, pause_seconds: float) -> None:
        super().__init__(name=name, daemon=True)
        self.faults: list[str] = []
        self.steps = 0
        self._pause_seconds = pause_seconds
        self._finished = threading.Event()

    def step(self) -> None:
        """Does the work once."""
        raise NotImplementedError

    def run(self) -> None:
        """Works until it is finished, or has a fault."""
        try:
            while not self._finished.wait(self._pause_seconds):
                self.step()
                self.steps += 1
        except ExampleError as error:
            self.faults.append(f"{self.name}: {error}")
        except Exception:
            self.faults.append(f"{self.name}: {traceback.format_exc()}")

    def abandon(self) -> None:
        """Lets the thread end after its current step."""
        self._finished.set()

    def finish(self) -> None:
        """Waits until the current step is complete."""
        self.abandon()
        self.join(TIMEOUT_SECONDS)
        if self.is_alive():
            raise ExampleError(f"waited {TIMEOUT_SECONDS} s for {self.name} to finish")
