"""Writers of ConfigMaps, and a watch that must get exactly their writes.

Every write is guarded, and is repeated until its outcome is known. So each writer knows the state
of its objects, and the events that must follow. An event that has arrived is forgotten, so the
ledger does not grow with the length of the run.
"""

import random
import threading
import time
from collections import deque
from http import HTTPStatus
from typing import NamedTuple

from api import Api, Json, RequestError
from clients import CONFIG_MAPS, Watcher
from machine import ExampleError
from soak.worker import Worker

OBJECTS = 50
PAUSE_SECONDS = 0.19
REFUSALS = (HTTPStatus.CONFLICT, HTTPStatus.NOT_FOUND)


class Write(NamedTuple):
    """A write, or its event. A delete has the serial number of the object's last write."""

    kind: str
    name: str
    serial: int


class Stored(NamedTuple):
    """The state of an object."""

    serial: int
    version: str


def stored(config_map: Json) -> Stored:
    """Returns the state of a ConfigMap from a `LedgerWriter`."""
    return Stored(int(config_map["data"]["serial"]), config_map["metadata"]["resourceVersion"])


class LedgerWriter(Worker):
    """Creates, updates and deletes its own ConfigMaps, one write at a time."""

    def __init__(self, name: str, api: Api, seed: int) -> None:
        super().__init__(name, PAUSE_SECONDS)
        self.objects: dict[str, Stored] = {}
        self.unwatched: deque[Write] = deque()
        self.failed_requests = 0
        self._api = api.keep_alive()
        self._random = random.Random(f"{seed} {name}")

    def step(self) -> None:
        """Makes one write."""
        if len(self.objects) < OBJECTS:
            write = Write("ADDED", f"{self.name}-{self.steps}", self.steps)
            self._execute(write, "POST", CONFIG_MAPS, self._config_map(write, ""))
        elif self._random.random() < 0.1:
            # Delete the oldest object: no late copy of its create request can still bring it back.
            name, old = next(iter(self.objects.items()))
            guard = {"preconditions": {"resourceVersion": old.version}}
            write = Write("DELETED", name, old.serial)
            self._execute(write, "DELETE", f"{CONFIG_MAPS}/{name}", guard)
        else:
            name, old = self._random.choice(list(self.objects.items()))
            write = Write("MODIFIED", name, self.steps)
            body = self._config_map(write, old.version)
            self._execute(write, "PUT", f"{CONFIG_MAPS}/{name}", body)

    def _config_map(self, write: Write, version: str) -> Json:
        text = self._random.randbytes(self._random.randrange(500)).hex()
        metadata = {"name": write.name, "resourceVersion": version}
        return {"metadata": metadata, "data": {"serial": str(write.serial), "text": text}}

    def _execute(self, write: Write, method: str, path: str, body: Json) -> None:
        # The event can arrive before the answer.
        self.unwatched.append(write)
        failed_before = self.failed_requests
        answer = self._call(method, path, body)
        if answer is None:
            # A refusal is correct only if an earlier attempt seemed to fail, but was executed.
            was_repeated = self.failed_requests > failed_before
            answer = self._call("GET", f"{CONFIG_MAPS}/{write.name}")
            found = stored(answer) if answer else None
            wanted = None if write.kind == "DELETED" else write.serial
            if not was_repeated or (found.serial if found else None) != wanted:
                acknowledged = self.objects.get(write.name)
                raise ExampleError(f"{write} was refused: found {found}, expected {acknowledged}")
        if answer is None or write.kind == "DELETED":
            del self.objects[write.name]
        else:
            self.objects[write.name] = stored(answer)

    def _call(self, method: str, path: str, body: Json | None = None) -> Json | None:
        """Repeats a request until it is answered. Returns None for a conflict or no object."""
        while True:
            try:
                return self._api.call(method, path, body)
            except RequestError as error:
                if error.status in REFUSALS:
                    return None
            self.failed_requests += 1
            time.sleep(PAUSE_SECONDS)


class LedgerWatcher(Watcher):
    """Compares each event with the next write of its writer. It ends at the first difference."""

    def __init__(self, api: Api, writers: list[LedgerWriter], finished: threading.Event) -> None:
        version = int(api.call("GET", CONFIG_MAPS)["metadata"]["resourceVersion"])
        super().__init__(api, version, finished)
        self.faults: list[str] = []
        self.count = 0
        self._previous_version = version
        self._writers = {writer.name: writer for writer in writers}

    def _record(self, version: int, event: Json) -> bool:
        if version <= self._previous_version:
            self.faults.append(f"got revision {version} after {self._previous_version}")
        self._previous_version = version
        name = event["object"]["metadata"]["name"]
        if writer := self._writers.get(name.partition("-")[0]):
            got = Write(event["type"], name, stored(event["object"]).serial)
            expected = writer.unwatched.popleft() if writer.unwatched else None
            if got != expected:
                self.faults.append(f"got {got} at revision {version}, expected {expected}")
            self.count += 1
        return bool(self.faults)
