"""Clients that write and watch ConfigMaps, and record what happens to them."""

import itertools
import threading
from http import HTTPStatus
from typing import NamedTuple

from api import Api, RequestError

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
        self.acknowledged.append(Change("ADDED", name))
        second.call("PATCH", path, {"data": {"state": "changed"}})
        self.acknowledged.append(Change("MODIFIED", name))
        first.call("GET", path)
        second.call("DELETE", path)
        self.acknowledged.append(Change("DELETED", name))


class Clients:
    """One watcher for each API server, and writers that use both servers."""

    def __init__(self, servers: list[Api]) -> None:
        self._api = servers[0]
        self._stop_writing = threading.Event()
        self._stop_watching = threading.Event()
        version = int(self._api.call("GET", CONFIG_MAPS)["metadata"]["resourceVersion"])
        self.watchers = [Watcher(server, version, self._stop_watching) for server in servers]
        self.writers = [
            Writer(f"w{number}", servers[::-1] if number % 2 else servers, self._stop_writing)
            for number in range(WRITERS)
        ]
        self._all: list[Watcher | Writer] = [*self.watchers, *self.writers]

    def start(self) -> None:
        """Starts all clients."""
        for client in self._all:
            client.start()

    def failures(self) -> list[str]:
        """Returns the requests and watches that have failed so far."""
        return [failure for client in self._all for failure in client.failures]

    def acknowledged(self) -> list[Change]:
        """Returns the writes that have succeeded so far."""
        return [change for writer in self.writers for change in writer.acknowledged]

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
