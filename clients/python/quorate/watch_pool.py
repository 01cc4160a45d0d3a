"""The connections that all watches of a client share.

A node limits the watches of one connection, so a further connection opens when all are full.
A connection is always read, whatever its readers do: a slow watch never delays another one.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection

from .clock import now
from .errors import NotExecuted, closed, failed
from .rotation import Rotation
from .route import MAX_PAUSE_SECONDS, Route
from .scout import Scout
from .secret import Token
from .shapes import WATCH
from .tasks import cancel, race
from .transport import CannotDialError, Socket, explain, log
from .wire import Arguments, Result, encode

PROGRESS_SECONDS = 1
"""How often a node reports its revision to a watch that has no changes."""
CHECK_SECONDS = 0.5
"""How often a connection is checked for silence."""
DEFAULT_CAPACITY = 128
"""The default of the nodes' `limits.watches_per_session`, which `hello` does not report."""
TOKEN_ERRORS = frozenset({"unauthenticated", "permission_denied"})


class Subscription:
    """One watch on one connection."""

    def __init__(self, number: int, on_result: Callable[[Result], bool]) -> None:
        self.number = number
        self.is_accepted = False
        self.on_result = on_result
        """Takes an `ok` or an `event`, and returns whether it wants more."""
        self.ended = asyncio.Event()
        self.error: NotExecuted | None = None
        """Why it ended. With `None` the watch can subscribe again, at the same node."""


class WatchConnection:
    """A sessionless connection to one node. It ends at its first failure, or when it is idle."""

    def __init__(self, address: str, route: Route, rotation: Rotation, delay: float) -> None:
        self.address = address
        self.has_failed = False
        self._tls = route.tls
        self._dialer = route.dialer
        self._rotation = rotation
        self._tokens = (rotation.token, rotation.token)
        """The session's token and the program's, when the connection opened."""
        self._capacity = DEFAULT_CAPACITY
        self._subscriptions: dict[int, Subscription] = {}
        self._last_id = 0
        self._unsent: dict[int, bytes] = {}
        self._has_unsent = asyncio.Event()
        self._owed: set[int] = set()
        """The requests that the node has yet to answer, even if their watches have ended."""
        self._messages = 0
        self._silent_seconds = 0.0
        self.task = asyncio.create_task(self._run(delay), name="quorate watches")

    @property
    def has_free_slot(self) -> bool:
        """Whether it can take another watch."""
        return len(self._subscriptions) < self._capacity

    def subscribe(self, arguments: Arguments, on_result: Callable[[Result], bool]) -> Subscription:
        """Ask the node for a watch."""
        if not self._subscriptions:
            self._silent_seconds = 0.0
        progress = {"progress_ms": PROGRESS_SECONDS * 1_000, "shared_progress": True}
        self._request("watch", {**arguments, **progress})
        subscription = Subscription(self._last_id, on_result)
        self._subscriptions[subscription.number] = subscription
        return subscription

    def unsubscribe(self, subscription: Subscription, error: NotExecuted | None = None) -> None:
        """End a watch, unless it has ended already."""
        if self._subscriptions.pop(subscription.number, None):
            if not self._unsent.pop(subscription.number, None):
                self._request("unwatch", {"watch": subscription.number})
            subscription.error = error
            subscription.ended.set()

    def end(self, error: NotExecuted) -> None:
        """End all watches, and take no new ones."""
        self._capacity = 0
        for subscription in list(self._subscriptions.values()):
            self.unsubscribe(subscription, error)

    def _request(self, name: str, arguments: Arguments) -> None:
        self._last_id += 1
        self._unsent[self._last_id] = encode(self._last_id, name, arguments)
        self._has_unsent.set()

    def _current_tokens(self) -> tuple[Token, Token]:
        return self._rotation.token, self._rotation.read()

    async def _run(self, delay: float) -> None:
        await asyncio.sleep(delay)
        self._tokens = self._current_tokens()
        try:
            async with self._dialer.dial(self.address) as socket:
                result = await self._rotation.hello(socket)
                if "error" in result:
                    self.end(failed(result["error"]))
                    return
                socket.shape_of = lambda _: WATCH
                await race(
                    self._write(socket),
                    self._read(socket),
                    self._check_replies(socket),
                    self._check_progress(socket),
                )
        except CannotDialError as error:
            self.end(error.refusal())
        except Exception as error:  # Whatever one node does, the watches try the next one.
            reason = f"{self.address}: {explain(error, self._tls is not None)}"
            for token in self._tokens:
                reason = token.redact(reason)
            self.has_failed = True
            if self._subscriptions and self._messages:
                log.info("watches are reconnecting: %s", reason)
            self.end(NotExecuted("unreachable", reason))

    async def _write(self, socket: Socket) -> None:
        while True:
            await self._has_unsent.wait()
            while self._unsent:
                number = next(iter(self._unsent))
                self._owed.add(number)
                await socket.send(self._unsent.pop(number))
            self._has_unsent.clear()

    async def _read(self, socket: Socket) -> None:
        while True:
            for number, result in await socket.replies():
                self._owed.discard(number)
                if event := result.get("event"):
                    self._silent_seconds = 0.0
                if event and event.all:
                    self._deliver_to_all(result)
                elif subscription := self._subscriptions.get(number):
                    self._deliver(subscription, result)
            self._messages += 1

    def _deliver_to_all(self, report: Result) -> None:
        """The report says nothing about a watch whose request is still on its way."""
        for subscription in list(self._subscriptions.values()):
            if subscription.is_accepted:
                self._deliver(subscription, report)

    def _deliver(self, subscription: Subscription, result: Result) -> None:
        if "error" not in result:
            subscription.is_accepted = True
            if not subscription.on_result(result):
                self.unsubscribe(subscription)
            return
        error = failed(result["error"])
        if error.code in TOKEN_ERRORS and self._tokens != self._current_tokens():
            raise ConnectionError("the token has changed")
        if error.code == "bad_request" and "watches, the limit is" in error.message:
            # This node's limit is below the default.
            accepted = sum(number < subscription.number for number in self._subscriptions)
            self._capacity = max(1, accepted)
            self.unsubscribe(subscription)
        else:
            self.unsubscribe(subscription, error)

    async def _check_replies(self, socket: Socket) -> None:
        """Leave a node that owes a reply and is silent, however briefly each watch waits."""
        silent_seconds = 0.0
        while silent_seconds < socket.patience:
            was_owed = bool(self._owed)
            received = socket.received_bytes
            await asyncio.sleep(CHECK_SECONDS)
            is_silent = was_owed and socket.received_bytes == received
            silent_seconds = silent_seconds + CHECK_SECONDS if is_silent else 0.0
        raise TimeoutError(f"no answer for {silent_seconds:g} s")

    async def _check_progress(self, socket: Socket) -> None:
        """Leave a node that reports no progress: it may be cut off, even if it still answers."""
        while self._silent_seconds < PROGRESS_SECONDS + socket.patience:
            received = socket.received_bytes
            messages = self._messages
            await asyncio.sleep(CHECK_SECONDS)
            is_in_long_message = socket.received_bytes > received and self._messages == messages
            if not is_in_long_message:
                self._silent_seconds += CHECK_SECONDS
        if self._subscriptions or self._owed:
            raise TimeoutError(f"no progress for {self._silent_seconds:g} s")
        self._capacity = 0


class WatchPool:
    """Finds or opens a connection for each watch."""

    def __init__(self, route: Route, scout: Scout, rotation: Rotation) -> None:
        self.scout = scout
        self._route = route
        self._rotation = rotation
        self._connections: list[WatchConnection] = []
        self._failed_at: dict[str, float] = {}
        self.is_closed = False
        self.tasks: set[asyncio.Task[None]] = set()
        """The tasks of the watches, which end with the pool."""

    def connection(self, avoid: Collection[str]) -> WatchConnection | None:
        """Return a connection with a free slot, or `None` if all known addresses are avoided."""
        if self.is_closed:
            raise closed()
        for connection in self._connections:
            if connection.has_free_slot and connection.address not in avoid:
                return connection
        candidates = [address for address in self._route.endpoints if address not in avoid]
        if not candidates:
            return None
        return self._open(min(candidates, key=self._last_failure))

    async def close(self) -> None:
        """End all connections and their watches."""
        self.is_closed = True
        await cancel(*self.tasks, *[connection.task for connection in self._connections])

    def _last_failure(self, address: str) -> float:
        return self._failed_at.get(address, -math.inf)

    def _open(self, address: str) -> WatchConnection:
        # Watches gather during the delay, so that they do not each dial a node that is down.
        delay = max(0.0, self._last_failure(address) + MAX_PAUSE_SECONDS / 2 - now())
        connection = WatchConnection(address, self._route, self._rotation, delay)
        self._connections.append(connection)
        connection.task.add_done_callback(lambda _: self._on_end(connection))
        return connection

    def _on_end(self, connection: WatchConnection) -> None:
        connection.end(closed())
        self._connections.remove(connection)
        if connection.has_failed:
            self._failed_at[connection.address] = now()
