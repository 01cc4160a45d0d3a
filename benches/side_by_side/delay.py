"""A TCP relay that delays all data by a fixed time, to put the nodes of any store far apart."""

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from threading import Thread


@contextmanager
def relay_to(target: str, round_trip_ms: int) -> Iterator[str]:
    """Yields an address that leads to `target` with the given round trip."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        Thread(target=accept, args=(listener, target, round_trip_ms / 2000), daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


def accept(listener: socket.socket, target: str, seconds: float) -> None:
    """Joins each connection to the target, until the listener is shut down."""
    host, _, port = target.partition(":")
    with suppress(OSError):
        while True:
            near, _ = listener.accept()
            try:
                far = socket.create_connection((host, int(port)))
            except OSError:
                # A node that is not up yet is dialled again by its peers.
                near.close()
                continue
            for source, sink in ((near, far), (far, near)):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                under_way: SimpleQueue[tuple[float, bytes]] = SimpleQueue()
                Thread(target=receive, args=(source, under_way, seconds), daemon=True).start()
                Thread(target=deliver, args=(under_way, sink), daemon=True).start()


def receive(source: socket.socket, queue: SimpleQueue[tuple[float, bytes]], seconds: float) -> None:
    """Queues each piece of data with the time when it is due. An empty piece is the end."""
    with suppress(OSError):
        while data := source.recv(1 << 16):
            queue.put((time.monotonic() + seconds, data))
    queue.put((0, b""))


def deliver(queue: SimpleQueue[tuple[float, bytes]], sink: socket.socket) -> None:
    """Sends each piece when it is due."""
    with suppress(OSError):
        for due, data in iter(queue.get, (0, b"")):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(data)
        sink.shutdown(socket.SHUT_RDWR)
