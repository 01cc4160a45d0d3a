#!/usr/bin/env python3
"""Retries a write through a failover, with only a websocket and a MessagePack library.

`Session` is a client for one write at a time; clients/README.md has the rules for a
complete one. The example starts its own three nodes, from the file that QUORATE_BINARY names or
from `quorate`.
"""

import itertools
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import msgpack
from websockets.exceptions import WebSocketException
from websockets.sync.client import ClientConnection, connect

RETRY_CODES = {"not_leader", "no_leader", "overloaded", "unknown_outcome", "timeout"}
ATTEMPT_SECONDS = 2
DEADLINE_SECONDS = 60


def call(connection: ClientConnection, request_id: int, operation: dict[str, Any]) -> Any:
    """Send one request, and return its result. Raise ConnectionError if a retry can help."""
    connection.send(msgpack.packb([request_id, operation]))
    _, result = msgpack.unpackb(connection.recv(ATTEMPT_SECONDS))
    if "ok" in result:
        return result["ok"]
    error = result["error"]
    raise (ConnectionError if error["code"] in RETRY_CODES else RuntimeError)(error["message"])


class Session:
    """The cluster executes each request id of a session once, and remembers the reply."""

    def __init__(self, addresses: list[str]) -> None:
        self.addresses = itertools.cycle(addresses)
        self.address = next(self.addresses)
        self.number: int | None = None

    def write(self, request_id: int, operation: dict[str, Any]) -> Any:
        """Send a write to each node in turn, always with the same id, until the leader answers."""
        deadline = time.monotonic() + DEADLINE_SECONDS
        while time.monotonic() < deadline:
            url = f"ws://{self.address}/v1/session"
            try:
                with connect(url, open_timeout=ATTEMPT_SECONDS, proxy=None) as connection:
                    # None opens a session, and a number resumes it.
                    hello = call(connection, 0, {"hello": {"session": self.number}})
                    self.number = hello["session"]
                    return call(connection, request_id, operation)
            except (OSError, WebSocketException):
                self.address = next(self.addresses)
                time.sleep(0.05)
        raise TimeoutError("no leader answered: the write may or may not have been executed")


def increment(session: Session, request_id: int) -> int:
    """Add one to a counter, which would show a write that was executed twice."""
    number: int = session.write(request_id, {"increment": {"key": "counter"}})["number"]
    print(f"request {request_id} at {session.address}: the counter is {number}")
    return number


def main() -> None:
    """Send one request to two leaders in a row."""
    with three_nodes() as nodes:
        session = Session(list(nodes))
        first = increment(session, request_id=1)
        print("kill the leader, and retry as if its reply had been lost")
        nodes[session.address].kill()
        nodes[session.address].wait()
        retried = increment(session, request_id=1)
        second = increment(session, request_id=2)
        assert (first, retried, second) == (1, 1, 2)


@contextmanager
def three_nodes() -> Iterator[dict[str, subprocess.Popen[bytes]]]:
    """Run a cluster in a temporary folder. Yields each node's process by its client address."""
    binary = shutil.which(os.environ.get("QUORATE_BINARY", "quorate"))
    if not binary:
        sys.exit("quorate was not found: install it, or set QUORATE_BINARY to its path")
    addresses = free_addresses(6)
    clients = dict(enumerate(addresses[:3], 1))
    tables = [
        f'[[node]]\nid = {node}\nclient = "{client}"\npeer = "{peer}"\ndata_dir = "n{node}"\n'
        for (node, client), peer in zip(clients.items(), addresses[3:], strict=True)
    ]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as cleanup:
        config = Path(folder, "config.toml")
        config.write_text('cluster.name = "bare"\nlog.level = "error"\n' + "".join(tables))
        nodes = {}
        for node, client in clients.items():
            command = [binary, "--config", str(config), "node", "--with-parent", "--id", str(node)]
            nodes[client] = cleanup.enter_context(subprocess.Popen(command))
            cleanup.callback(nodes[client].kill)
        yield nodes


def free_addresses(count: int) -> list[str]:
    """Let the system choose ports, so that the example can run beside another cluster."""
    with ExitStack() as held:
        sockets = [held.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in sockets]


if __name__ == "__main__":
    main()
