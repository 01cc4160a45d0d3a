"""Decides which address to try next, and when."""

from __future__ import annotations

import random
import re
import ssl
from collections.abc import Iterable, Sequence

from .dialer import Dialer
from .home import Home
from .secret import redact
from .transport import Trust

MIN_PAUSE_SECONDS = 0.02
MAX_PAUSE_SECONDS = 0.5
SCHEME = re.compile(r"^(http|ws)s?://", re.IGNORECASE)
PORTLESS_URL = re.compile(
    r"^(?:http|ws)(s?)://(?:[^/]*@)?(?:[^/:@?#]+|\[[^/]+\])(?=/|$)", re.IGNORECASE
)


class Backoff:
    """Pauses that grow. They are partly random, so that clients do not return all at once."""

    def __init__(self) -> None:
        self._seconds = MIN_PAUSE_SECONDS

    def next(self) -> float:
        """Return the next pause in seconds."""
        pause = self._seconds * random.uniform(0.5, 1)
        self._seconds = min(2 * self._seconds, MAX_PAUSE_SECONDS)
        return pause

    def reset(self) -> None:
        """Start again with the shortest pause."""
        self._seconds = MIN_PAUSE_SECONDS


class Route:
    """The addresses of a cluster, and the order in which a session tries them.

    If a node is down, or names a leader, the next address is tried at once.
    After a whole round there is a pause.
    """

    def __init__(
        self, endpoints: Sequence[str], tls: Trust | ssl.SSLContext | None, home: Home | None = None
    ) -> None:
        self.home = home or Home(None, endpoints, tls)
        self.tls = tls
        self.dialer = Dialer(tls, self.home.book)
        self._position = 0
        self._hint: str | None = None
        self._tried: set[str] = set()
        self._followed_hints: set[str] = set()
        self._backoff = Backoff()

    @property
    def endpoints(self) -> list[str]:
        """The addresses that may be dialed now."""
        return self.home.book.usable()

    def succeeded(self) -> None:
        """Forget earlier failures."""
        self._backoff.reset()
        self._followed_hints.clear()
        self._tried.clear()

    def hint(self, leader: str | None) -> None:
        """Try that leader next, and remember its address."""
        if not leader:
            return
        self._hint = leader
        self.home.book.add_leader(leader)

    def others(self, address: str) -> list[str]:
        """Return the other addresses to dial in a race with this one.

        Nodes of another cluster are left out, because a near one would always win.
        """
        return [
            other
            for other in self.endpoints
            if other != address and not self.home.is_foreign(other)
        ]

    def pause(self, was_down: bool) -> float:
        """Return the seconds to wait before the next address. `was_down` is about the last one."""
        if self._hint is not None and self._hint not in self._followed_hints:
            self._followed_hints.add(self._hint)
            return 0.0
        if was_down and not self._tried.issuperset(self.endpoints):
            return 0.0
        return self.back_off()

    def back_off(self) -> float:
        """Start a new round, and return the seconds to wait before it."""
        self._tried.clear()
        return self._backoff.next()

    def next(self) -> str:
        """Return the address to try now."""
        address = self._hint
        self._hint = None
        if address is None:
            endpoints = self.endpoints
            order = endpoints[self._position :] + endpoints[: self._position]
            address = next((other for other in order if other not in self._tried), order[0])
            self._position = (endpoints.index(address) + 1) % len(endpoints)
        self._tried.add(address)
        return address


def split(endpoints: str | Iterable[str]) -> list[str]:
    """Return the endpoints as a list, without spaces and empty items."""
    items = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    return [item.strip() for item in items if item.strip()]


def asks_for_tls(endpoint: str) -> bool:
    """Return whether the endpoint's scheme is an encrypted one."""
    return endpoint.lower().startswith(("wss://", "https://"))


def addresses(endpoints: str | Iterable[str]) -> list[str]:
    """Check the endpoints and return them without their schemes."""
    found = [_address(endpoint) for endpoint in split(endpoints)]
    if not found:
        raise ValueError("no address was given: write host:port")
    return found


def _address(endpoint: str) -> str:
    url = PORTLESS_URL.sub(lambda start: f"{start[0]}:{443 if start[1] else 80}", endpoint)
    address = SCHEME.sub("", url).rstrip("/")
    # A proxy may serve a node below a path, and may ask for a password.
    authority = address.partition("/")[0].rpartition("@")[2]
    host, _, port = authority.rpartition(":")
    has_host = bool(host) and (":" not in host or host.startswith("["))
    has_port = port.isdecimal() and 0 < int(port) < 65_536
    if not has_host or not has_port or " " in address:
        raise ValueError(f"{redact(endpoint)!r} is not an address: write host:port")
    return address
