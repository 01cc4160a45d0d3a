"""The steady load, and the verdicts on its writes and events."""

import threading

from api import Api
from clients import CONFIG_MAPS
from machine import ExampleError, Machine
from soak.counter import Counter
from soak.ledger import LedgerWatcher, LedgerWriter, stored
from soak.verdict import Result, Verdict, judge
from soak.worker import Worker
from store import Store

WRITERS = 4
WRITES_CLAIM = "no write was lost or doubled"
WATCH_CLAIM = "the watch missed no event"


class Load:
    """About 20 writes a second through both API servers, a watch, and a counter."""

    def __init__(self, machine: Machine, store: Store, servers: list[Api], seed: int) -> None:
        self._machine = machine
        # This server has no cache, so its lists and its watch are the store's.
        self._uncached = servers[1]
        self._stop_watching = threading.Event()
        self._writers = [LedgerWriter(f"w{n}", servers[n % 2], seed) for n in range(WRITERS)]
        self._watcher = LedgerWatcher(self._uncached, self._writers, self._stop_watching)
        self._counter = Counter(machine, store)
        self._workers: list[Worker] = [*self._writers, self._counter]
        self._differences: list[str] = []
        self._is_compared = False

    def start(self) -> None:
        """Starts all clients."""
        for thread in (self._watcher, *self._workers):
            thread.start()

    def failed_requests(self) -> int:
        """Returns how many requests of the writers have failed so far."""
        return sum(writer.failed_requests for writer in self._writers)

    def wait_for_writes(self) -> None:
        """Waits until every client has made progress. Fails if one has found a fault."""
        goals = [(writer, writer.steps + 5) for writer in self._writers]
        value = self._counter.value

        def has_progressed() -> bool:
            self._check_clients()
            have_written = all(writer.steps >= goal for writer, goal in goals)
            return have_written and self._counter.value > value

        self._machine.wait_for("writes", has_progressed)
        self._wait_for_events()

    def finish(self) -> None:
        """Stops writing, and compares the stored objects with the ledger."""
        for worker in self._workers:
            worker.finish()
        self._wait_for_events()
        expected = {name: it for writer in self._writers for name, it in writer.objects.items()}
        items = self._uncached.call("GET", CONFIG_MAPS)["items"]
        found = {it["metadata"]["name"]: stored(it) for it in items if "serial" in it["data"]}
        self._differences = [
            f"{name}: found {found.get(name)}, expected {expected.get(name)}"
            for name in sorted(found.keys() | expected.keys())
            if found.get(name) != expected.get(name)
        ]
        self._is_compared = True

    def abandon(self) -> None:
        """Lets each client end after its current request."""
        self._stop_watching.set()
        for worker in self._workers:
            worker.abandon()

    def verdicts(self) -> list[Verdict]:
        """Judges the writes and the watch."""
        faults = [fault for worker in self._workers for fault in worker.faults]
        writes = sum(writer.steps for writer in self._writers)
        counts = f"{writes} writes of ConfigMaps, and {self._counter.value} increments"
        verdicts = [
            judge(WRITES_CLAIM, faults + self._differences, counts),
            judge(WATCH_CLAIM, self._watch_faults(), f"{self._watcher.count} events, in order"),
        ]
        for verdict in verdicts:
            if verdict.result is Result.PASSED and not self._is_compared:
                verdict.result = Result.UNKNOWN
                verdict.evidence = f"the run ended early, after {verdict.evidence}"
        return verdicts

    def _wait_for_events(self) -> None:
        writes = sum(writer.steps for writer in self._writers)

        def has_caught_up() -> bool:
            self._check_clients()
            return self._watcher.count >= writes

        self._machine.wait_for("the watch to get every acknowledged write", has_caught_up)

    def _watch_faults(self) -> list[str]:
        if self._watcher.faults or self._watcher.is_alive():
            return self._watcher.faults
        return [f"the watch has ended; its last error: {self._watcher.failures[-1:]}"]

    def _check_clients(self) -> None:
        if self._watch_faults() or any(worker.faults for worker in self._workers):
            raise ExampleError("a client has found a fault; see below")
