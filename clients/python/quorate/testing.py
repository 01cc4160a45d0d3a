"""Real nodes for tests, which can be killed and restarted.

>>> with testing.Cluster(nodes=3) as cluster, sync.connect(cluster.endpoints) as db:
...     db.put("a", "1")
...     cluster.kill(1)
...     assert db.get("a").text == "1"

The pytest fixture `quorate_cluster` is one node, whose keys are deleted before each test.
`Cluster(tokens=True)` requires tokens, as a cluster in production does.
The server is the file that `QUORATE_BINARY` names, or `quorate` beside Python or on the path.
"""

from __future__ import annotations

import os
import random
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
import weakref
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path
from types import TracebackType

PATIENCE = 30.0
"""How many seconds a node may take to become ready."""

_BLOCKS = range(24_016, 31_984, 32)
"""Ports below the ephemeral range, so that no outgoing connection takes one."""


def binary() -> str:
    """Find the server."""
    beside = Path(sys.executable).with_name("quorate")
    found = os.environ.get("QUORATE_BINARY") or (
        str(beside) if beside.exists() else shutil.which("quorate")
    )
    if not found:
        raise FileNotFoundError(
            "the `quorate` program was not found: install a release's `quorate_server` wheel, run "
            "`cargo install --locked --path .` in its repository, or set QUORATE_BINARY"
        )
    # Nodes run in another folder.
    return os.path.abspath(found) if os.sep in found else found


def _addresses(count: int, reservations: ExitStack) -> list[str]:
    """Return free addresses that no other cluster gets until `reservations` is closed.

    A block of TCP ports is reserved by binding UDP to its first port, which also holds while a
    node is down.
    """
    ports: list[int] = []
    # A test may have seeded the usual generator.
    for first in random.SystemRandom().sample(_BLOCKS, len(_BLOCKS)):
        marker = reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        with suppress(OSError):
            marker.bind(("127.0.0.1", first))
            ports += filter(_is_free, range(first, first + _BLOCKS.step))
        if len(ports) >= count:
            return [f"127.0.0.1:{port}" for port in ports[:count]]
    raise OSError(f"too few ports are free between {_BLOCKS.start} and {_BLOCKS.stop}")


def _is_free(port: int) -> bool:
    with suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


def _spawn(folder: str, node: int, flags: list[str]) -> subprocess.Popen[bytes]:
    """Start a node from its own thread: `--with-parent` ends it when that *thread* ends."""
    command = [binary(), "--config", "config.toml", "node", "--with-parent", "--id", str(node)]
    started: Future[subprocess.Popen[bytes]] = Future()

    def run() -> None:
        try:
            with Path(folder, f"n{node}.log").open("ab") as log:
                process = subprocess.Popen(command + flags, cwd=folder, stdout=log, stderr=log)
        except Exception as error:
            started.set_exception(error)
        else:
            started.set_result(process)
            process.wait()

    threading.Thread(target=run, name=f"test node {node}", daemon=True).start()
    return started.result()


class Cluster:
    """Local nodes in a temporary folder, numbered from 1. `more` is added to config.toml.

    With `tokens`, every client needs one: `admin_token`, or one from `create_token`.
    """

    def __init__(self, nodes: int = 1, more: str = "", *, tokens: bool = False) -> None:
        self.admin_token = f"qt_{secrets.token_hex(32)}" if tokens else None
        self._reservations = ExitStack()
        # A cluster that is never started is never stopped.
        weakref.finalize(self, self._reservations.close)
        free = _addresses(2 * nodes, self._reservations)
        clients = free[:nodes]
        peers = free[nodes:]
        self._clients = dict(enumerate(clients, 1))
        rows = [
            f'[[node]]\nid = {id}\nclient = "{client}"\npeer = "{peer}"\ndata_dir = "n{id}"\n'
            for id, client, peer in zip(self._clients, clients, peers, strict=True)  # noqa: A001
        ]
        small_files = "[storage]\npreallocate_bytes = 1_048_576\n"
        first_token = 'first_token_file = "admin.token"\n' if tokens else ""
        head = '[cluster]\nname = "test"\n' + first_token
        self._config = head + "".join(rows) + (more or small_files)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._folder: tempfile.TemporaryDirectory[str] | None = None

    @property
    def endpoints(self) -> str:
        """The client addresses, in the form that `connect` takes."""
        return ",".join(self._clients.values())

    def start(self, node: int | None = None) -> None:
        """Start one node and wait until it listens, or start all and wait for a leader."""
        if self._folder is None:
            self._folder = tempfile.TemporaryDirectory(prefix="quorate-test-")
            Path(self._folder.name, "config.toml").write_text(self._config)
            if self.admin_token:
                file = Path(self._folder.name, "admin.token")
                file.touch(mode=0o600)
                file.write_text(self.admin_token)
            if node is not None and len(self._clients) > 1:
                # Only all nodes together begin a new cluster.
                self.start()
                for number in self._clients:
                    self.kill(number)
        numbers = list(self._clients) if node is None else [node]
        for number in numbers:
            if number not in self._processes:
                self._processes[number] = _spawn(self._folder.name, number, [])
        for number in numbers:
            self._wait_for(number, "readyz" if node is None else "healthz")

    def _wait_for(self, node: int, path: str) -> None:
        until = time.monotonic() + PATIENCE
        # Ignore any proxy that the environment names.
        ask = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        while True:
            try:
                ask(f"http://{self._clients[node]}/{path}", timeout=1).close()
                return
            except OSError as error:
                if self._processes[node].poll() is not None or time.monotonic() > until:
                    raise RuntimeError(f"node {node} is not ready: {self.log(node)}") from error
                time.sleep(0.02)

    def create_token(self, name: str, *flags: str) -> str:
        """Return a new token. The flags are those of `quorate token create`.

        >>> cluster.create_token("app", "--role", "writer", "--queue", "mail")
        """
        if self._folder is None or self.admin_token is None:
            raise ValueError("this needs a running `Cluster(tokens=True)`")
        command = [binary(), "--config", "config.toml", "--token-file", "admin.token"]
        command += ["token", "create", name, *flags]
        # These variables may describe another cluster.
        env = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
        ended = subprocess.run(
            command, cwd=self._folder.name, env=env, capture_output=True, text=True, check=False
        )
        if ended.returncode != 0:
            raise RuntimeError(ended.stderr.strip())
        return ended.stdout.strip()

    def log(self, node: int) -> str:
        """Return the log of a node."""
        folder = self._folder.name if self._folder else ""
        return Path(folder, f"n{node}.log").read_text(errors="replace")

    def kill(self, node: int) -> None:
        """Kill a node, as a crash would."""
        process = self._processes.pop(node, None)
        if process is None:
            running = ", ".join(map(str, self._processes)) or "none"
            raise ValueError(f"node {node} does not run (running: {running})")
        process.send_signal(signal.SIGKILL)
        process.wait()

    def stop(self) -> None:
        """End all nodes, and remove what they have written."""
        for node in list(self._processes):
            self.kill(node)
        if self._folder:
            self._folder.cleanup()
            self._folder = None
        self._reservations.close()

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        self.stop()
