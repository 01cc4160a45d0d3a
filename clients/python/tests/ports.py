"""Ports that no other test gets, even while the node that listens there is down.

They are below the ephemeral range. A process reserves a block by binding UDP to its first port.
"""

import contextlib
import itertools
import socket

BLOCK = 32


def _is_free(port):
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


def _reserve():
    with contextlib.ExitStack() as markers:
        for first in range(24_016, 32_000, BLOCK):
            marker = markers.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            with contextlib.suppress(OSError):
                marker.bind(("127.0.0.1", first))
                yield from filter(_is_free, range(first, first + BLOCK))


_PORTS = _reserve()


def free_addresses(count):
    return [f"127.0.0.1:{port}" for port in itertools.islice(_PORTS, count)]
