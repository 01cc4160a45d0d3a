"""Watches the nodes' alarms. Each needs a cause, and some causes must raise one."""

import os
import time
from collections import Counter
from collections.abc import Callable, Sequence

from api import Json, RequestError
from machine import Machine
from runner import say
from soak.verdict import Verdict, judge
from soak.worker import Worker
from store import Node

RAISE_SECONDS = 60
# How long a sync of the probe must take to explain an alarm. A node raises `disk_hangs` after one
# second, but the probe's sync may have begun later than the node's.
SLOW_SYNC_SECONDS = {"slow_disk": 0.1, "disk_hangs": 0.5}
# How long a slow sync continues to explain an alarm.
EXPLAINS_SECONDS = 10


class DiskProbe(Worker):
    """Times syncs on the nodes' disk. Other programs can slow it, which justifies an alarm."""

    def __init__(self, machine: Machine) -> None:
        super().__init__("the disk probe", pause_seconds=0.25)
        self._file = machine.directory / "disk-probe"
        self._sync_began: float | None = None
        self._explains_until: dict[str, float] = {}

    def step(self) -> None:
        """Times one sync."""
        self._sync_began = started = time.monotonic()
        with self._file.open("ab", buffering=0) as file:
            file.truncate(0)
            file.write(b"x")
            os.fdatasync(file)
        now = time.monotonic()
        for alarm, seconds in SLOW_SYNC_SECONDS.items():
            if now - started > seconds:
                self._explains_until[alarm] = now + EXPLAINS_SECONDS
        self._sync_began = None

    def explains(self, alarm: str) -> bool:
        """Whether the current sync, or a recent one, is slow enough for this alarm."""
        now = time.monotonic()
        is_slow = now - (self._sync_began or now) > SLOW_SYNC_SECONDS.get(alarm, float("inf"))
        return is_slow or now < self._explains_until.get(alarm, 0)


class Poller(Worker):
    """Asks one node for its status, and reports each alarm when it begins."""

    def __init__(self, node: Node, report: Callable[[str, str, Json], None]) -> None:
        super().__init__(node.name, pause_seconds=0.25)
        self.active: set[str] = set()
        self.answers = 0
        self._api = node.api.keep_alive()
        self._report = report

    def step(self) -> None:
        """Asks once."""
        try:
            status = self._api.call("GET", "/v1/status")
        except RequestError:
            self.active = set()
            return
        for alarm in set(status["alarms"]) - self.active:
            self._report(self.name, alarm, status)
        self.active = set(status["alarms"])
        self.answers += 1


class Alarms:
    """Knows which alarms the current event explains, and on which nodes."""

    def __init__(self, machine: Machine, nodes: Sequence[Node]) -> None:
        self.event = "the start"
        self._machine = machine
        self._explained: set[tuple[str, str]] = set()
        self._raised: Counter[str] = Counter()
        self._seen: set[str] = set()
        self._faults: list[str] = []
        self._probe = DiskProbe(machine)
        self._pollers = {node.name: Poller(node, self._report) for node in nodes}
        self.workers: list[Worker] = [self._probe, *self._pollers.values()]

    def allow(self, alarm: str, *nodes: Node) -> None:
        """Accepts this alarm on these nodes until `end_event`."""
        self._explained |= {(node.name, alarm) for node in nodes}

    def require(self, alarm: str, *nodes: Node) -> None:
        """Waits until these nodes have the alarm. It is a fault if a running node does not."""
        deadline = time.monotonic() + RAISE_SECONDS

        def silent() -> list[str]:
            running = [node.name for node in nodes if self._machine.pid(node.name)]
            return [name for name in running if alarm not in self._pollers[name].active]

        self._machine.wait_for(alarm, lambda: not silent() or time.monotonic() > deadline)
        for name in silent():
            self._fail(f"{name} did not raise {alarm} within {RAISE_SECONDS} s in {self.event}")

    def end_event(self) -> list[str]:
        """Waits until all alarms have ended. Returns those seen since the last call."""
        pollers = self._pollers.values()
        self._machine.wait_for("the alarms to end", lambda: not any(it.active for it in pollers))
        self._explained = set()
        self.event = f"the pause after {self.event}"
        seen, self._seen = sorted(self._seen), set()
        return seen

    def verdict(self) -> Verdict:
        """Judges all alarms so far."""
        faults = self._faults + [fault for worker in self.workers for fault in worker.faults]
        for poller in self._pollers.values():
            faults += [f"{poller.name} still has {alarm}" for alarm in sorted(poller.active)]
        if not any(poller.answers for poller in self._pollers.values()):
            faults.append("no node has sent its status")
        counts = ", ".join(f"{count} {alarm}" for alarm, count in sorted(self._raised.items()))
        return judge("each alarm was true, and ended", faults, counts or "there was none")

    def _report(self, node: str, alarm: str, status: Json) -> None:
        self._raised[alarm] += 1
        self._seen.add(alarm)
        if (node, alarm) not in self._explained and not self._probe.explains(alarm):
            cause = status.get("causes", {}).get(alarm, "")
            self._fail(f"{node} raised {alarm} without a cause in {self.event}. {cause}")

    def _fail(self, fault: str) -> None:
        say(f"FAILED: {fault}")
        self._faults.append(fault)
