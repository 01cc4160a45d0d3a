"""Starts and stops the stores, and reads what their processes use."""

import json
import os
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from typing import Any

from delay import relay_to

PATIENCE_SECONDS = 60


class BenchError(Exception):
    """A store or a load has failed, so there is no figure."""


@dataclass(frozen=True)
class Store:
    """One of the programs that are compared."""

    name: str
    command: list[str]

    @property
    def is_quorate(self) -> bool:
        """Whether it also serves Quorate's own protocol."""
        return self.command[1:] == ["etcd"]


def output(*command: object) -> str:
    """Runs a program, and returns what it prints."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=10 * PATIENCE_SECONDS)
    if done.returncode != 0:
        raise BenchError(f"`{' '.join(words)}` failed: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done.stdout


def free_addresses(count: int) -> list[str]:
    """Returns different addresses on loopback."""
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{it.getsockname()[1]}" for it in held]


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    """Polls until a condition holds."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise BenchError(f"waited {PATIENCE_SECONDS} s for {what}")
        time.sleep(0.01)


def cpu_seconds(pid: int) -> float:
    """Reads the clock of clock_getcpuclockid(3), because /proc counts only in 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


class Node:
    """A process of a store. The calls are those of etcd's API, and use TLS if there is a CA."""

    def __init__(self, command: list[str], address: str, log: Path, ca: Path | None = None) -> None:
        self.command = command
        self.address = address
        self.log = log
        self.ca = ca
        self.url = f"{'https' if ca else 'http'}://{address}"
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if ca:
            trust.load_verify_locations(ca)
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust)
        )
        self.start()

    def start(self) -> None:
        """Starts the process, with the data that it has."""
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def stop(self) -> None:
        """Ends the process as a service manager does."""
        self.process.terminate()
        self.process.wait()

    def kill(self) -> None:
        """Ends the process, even a frozen one."""
        self.process.kill()
        self.process.wait()

    def call(self, path: str, body: object, seconds: float = 10) -> Any:
        """Calls etcd's API as JSON."""
        url = f"{self.url}/v3/{path}"
        with self.opener.open(url, json.dumps(body).encode(), timeout=seconds) as answer:
            return json.load(answer)

    def answers(self, path: str, seconds: float) -> bool:
        """Whether a call on one key succeeds in time."""
        if self.process.poll() is not None:
            raise BenchError(f"{self.command[0]} has ended: {self.log.read_text()[-2000:]}")
        try:
            self.call(path, {"key": "eA=="}, seconds)
        except (OSError, HTTPException):
            return False
        return True

    def wait_until_ready(self) -> None:
        """Waits for the answer to a linearizable get."""
        wait_for("a node to serve", lambda: self.answers("kv/range", 0.3))

    def revision(self) -> int:
        """Returns the store's newest revision."""
        return int(self.call("kv/range", {"key": "eA=="})["header"]["revision"])

    def leads(self) -> bool:
        """Whether this node is the leader."""
        status = self.call("maintenance/status", {})
        return bool(status.get("leader") == status["header"]["member_id"])

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the process."""
        return cpu_seconds(self.process.pid)

    def own_mib(self) -> float:
        """Returns the resident memory without mapped files."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("RssAnon:")[2].split()[0]) / 1024


def member_flags(data: Path, client_url: str, peer: str, members: dict[str, str]) -> list[str]:
    """Returns the flags of the member that is named after its data directory."""
    return [
        f"--name={data.name}",
        f"--data-dir={data}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        f"--listen-peer-urls=http://{peer}",
        f"--initial-advertise-peer-urls={members[data.name]}",
        f"--initial-cluster={','.join(map('='.join, members.items()))}",
        "--quota-backend-bytes=4000000000",
    ]


@contextmanager
def cluster(
    store: Store,
    size: int = 3,
    round_trip_ms: int = 0,
    flags: Sequence[str] = (),
    ca: Path | None = None,
) -> Iterator[list[Node]]:
    """Runs a new cluster. etcd and Quorate get the same flags."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(data_folder()))
        addresses = free_addresses(2 * size)
        clients, peers = addresses[:size], addresses[size:]
        known_as = peers
        if round_trip_ms:
            known_as = [stack.enter_context(relay_to(peer, round_trip_ms)) for peer in peers]
        members = {f"n{n}": f"http://{peer}" for n, peer in enumerate(known_as)}
        nodes = []
        for name, client, peer in zip(members, clients, peers, strict=True):
            url = f"{'https' if ca else 'http'}://{client}"
            command = [*store.command, *member_flags(folder / name, url, peer, members), *flags]
            nodes.append(Node(command, client, folder / f"{name}.log", ca))
            stack.callback(nodes[-1].kill)
        for node in nodes:
            node.wait_until_ready()
        yield nodes


def leader(nodes: list[Node]) -> Node:
    """Finds the leader anew, because a load may have caused an election."""
    wait_for("a leader", lambda: any(node.leads() for node in nodes))
    return next(node for node in nodes if node.leads())


def follower(nodes: list[Node]) -> Node:
    """Finds a node that does not lead."""
    return next(node for node in nodes if not node.leads())


@contextmanager
def redis(store: Store) -> Iterator[Node]:
    """Runs one Redis that syncs every write."""
    [address] = free_addresses(1)
    host, _, port = address.partition(":")
    durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    with data_folder() as folder:
        command = [*store.command, "--bind", host, "--port", port, "--dir", folder, *durable]
        node = Node(command, address, Path(folder, "log"))
        try:
            ping = ["redis-cli", "-p", port, "ping"]
            wait_for("Redis", lambda: b"PONG" in subprocess.run(ping, capture_output=True).stdout)
            yield node
        finally:
            # Unlike SIGKILL, this also ends the child that rewrites the log.
            node.stop()


@contextmanager
def data_folder() -> Iterator[str]:
    """Makes a folder under `TMPDIR`. The next store does not pay for its removal."""
    with tempfile.TemporaryDirectory(prefix="side_by_side") as folder:
        yield folder
    os.sync()


def written_mib() -> float:
    """Returns all that was written to the disk of `TMPDIR`."""
    os.sync()
    disk = os.stat(tempfile.gettempdir()).st_dev
    figures = Path(f"/sys/dev/block/{os.major(disk)}:{os.minor(disk)}/stat")
    if not figures.exists():
        raise BenchError("set TMPDIR to a folder on a disk")
    # The seventh figure counts sectors of 512 bytes.
    return int(figures.read_text().split()[6]) / 2048
