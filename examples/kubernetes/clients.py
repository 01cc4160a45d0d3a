"""Clients that write and watch ConfigMaps, and record what happens to them."""

import itertools
import threading
import time
from http import HTTPStatus
from typing import NamedTuple

from api import Api, RequestError
from machine import Machine

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
# Enough that each node has requests in progress when it is stopped.
WRITERS = 24


class Change(NamedTuple):
    """A write, or its event. Each ConfigMap is added, modified and deleted at most once."""

    kind: str
    name: str


# The last write. A watch that has its event must have all earlier ones.
LAST_CHANGE = Change("ADDED", "last")


class Watcher(threading.Thread):
    """Watches one API server. Like Kubernetes' own clients, it resumes a watch that ends."""

    def __init__(self, api: Api, version: int, finished: threading.Event) -> None:
        super().__init__(daemon=True)
        self.api = api
        self.events: list[tuple[int, Change]] = []
        self.failures: list[str] = []
        self.has_expired = False
        self._finished = finished
        self._version = version

    def run(self) -> None:
        """Watches until the last change, or until the watch cannot be resumed."""
        while not self._finished.wait(0.1):
            try:
                if self._watch():
                    return
            except RequestError as error:
                self.failures.append(str(error))

    def _watch(self) -> bool:
        """Returns whether the watcher is done."""
        for event in self.api.stream(f"{CONFIG_MAPS}?watch=true&resourceVersion={self._version}"):
            if event["type"] == "ERROR":
                self.failures.append(f"the watch at {self.api.name}: {event['object']}")
                self.has_expired = int(event["object"]["code"]) == HTTPStatus.GONE
                return self.has_expired
            metadata = event["object"]["metadata"]
            change = Change(event["type"], metadata["name"])
            self._version = int(metadata["resourceVersion"])
            self.events.append((self._version, change))
            if change == LAST_CHANGE:
                return True
        return False


class Writer(threading.Thread):
    """Creates, changes, reads and deletes one ConfigMap after another. It never retries."""

    def __init__(self, name: str, servers: list[Api], finished: threading.Event) -> None:
        super().__init__(name=name, daemon=True)
        self.acknowledged: list[Change] = []
        self.failures: list[str] = []
        self.rounds = 0
        self.times: list[float] = []
        self._servers = [server.keep_alive() for server in servers]
        self._finished = finished

    def run(self) -> None:
        """Writes until `finished` is set."""
        numbers = itertools.count(1)
        while not self._finished.wait(0.02):
            try:
                self._round(f"{self.name}-{next(numbers)}")
                self.rounds += 1
            except RequestError as error:
                self.failures.append(str(error))

    def _round(self, name: str) -> None:
        first, second = self._servers
        path = f"{CONFIG_MAPS}/{name}"
        first.call("POST", CONFIG_MAPS, {"metadata": {"name": name}})
        self._record(Change("ADDED", name))
        second.call("PATCH", path, {"data": {"state": "changed"}})
        self._record(Change("MODIFIED", name))
        first.call("GET", path)
        second.call("DELETE", path)
        self._record(Change("DELETED", name))

    def _record(self, change: Change) -> None:
        self.acknowledged.append(change)
        self.times.append(time.monotonic())


class Clients:
    """Writers that use both API servers, and watchers."""

    def __init__(self, servers: list[Api], writers: int = WRITERS) -> None:
        self._api = servers[0]
        self._stop_writing = threading.Event()
        self._stop_watching = threading.Event()
        self._version = int(self._api.call("GET", CONFIG_MAPS)["metadata"]["resourceVersion"])
        self.watchers: list[Watcher] = []
        self.writers = [
            Writer(f"w{number}", servers[::-1] if number % 2 else servers, self._stop_writing)
            for number in range(writers)
        ]

    def watch(self, server: Api) -> None:
        """Starts a watcher. Even a late one asks for all events since the first write."""
        self.watchers.append(Watcher(server, self._version, self._stop_watching))
        self.watchers[-1].start()

    def start(self) -> None:
        """Starts the writers."""
        for writer in self.writers:
            writer.start()

    def failures(self) -> list[str]:
        """Returns the requests and watches that have failed so far."""
        clients: list[Watcher | Writer] = [*self.watchers, *self.writers]
        return [failure for client in clients for failure in client.failures]

    def acknowledged(self) -> list[Change]:
        """Returns the writes that have succeeded so far."""
        return [change for writer in self.writers for change in writer.acknowledged]

    def longest_pause(self) -> float:
        """Returns the most seconds that have passed between two acknowledged writes."""
        times = sorted(moment for writer in self.writers for moment in writer.times)
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def finish(self) -> None:
        """Stops the writers, and makes the last change."""
        self._stop_writing.set()
        for writer in self.writers:
            writer.join()
        self._api.call("POST", CONFIG_MAPS, {"metadata": {"name": LAST_CHANGE.name}})

    def abandon(self) -> None:
        """Lets each client end after its current request."""
        self._stop_writing.set()
        self._stop_watching.set()


def wait_for_writes(machine: Machine, clients: Clients) -> None:
    """Waits until each writer has finished its current round, and succeeded in several more."""
    goals = [(writer, writer.rounds + 5) for writer in clients.writers]
    machine.wait_for("writes", lambda: all(writer.rounds >= goal for writer, goal in goals))
