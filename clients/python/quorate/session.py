"""Keeps a session connected to the leader, and carries its calls there.

One task owns the connection. After a reconnect it first sends the unanswered writes again,
with the same ids and in the same order. `calls.py` does the bookkeeping.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from typing import Any, Literal, TypeAlias

from websockets.exceptions import InvalidStatus

from .calls import Call, Calls
from .clock import now
from .errors import CLOSED, NotExecuted, QuorateError, closed, failed
from .route import Route
from .secret import Token
from .tasks import CLEANUP_SECONDS, cancel, ignore_outcome, race
from .transport import SILENCE_SECONDS, Socket, dial, explain, log
from .wire import Arguments, Result, pack

State: TypeAlias = Literal["connecting", "connected", "closed"]

CHECK_SECONDS = 0.25
"""How often the connection is checked for silence."""
FINAL_REFUSALS = frozenset({"unauthenticated", "permission_denied", "bad_request", "unsupported"})
"""Answers to `hello` that every other node would give as well."""


class Session(Calls):
    """The calls of a client, and the task that keeps it connected."""

    def __init__(
        self,
        route: Route,
        token: Token,
        on_state: Callable[[State], None] | None,
        sessionless: bool,
        is_needed: Callable[[], bool],
    ) -> None:
        super().__init__(sessionless)
        self.state: State = "connecting"
        self.trouble = "no node has answered yet"
        """The reason that is given when a call runs out of time."""
        self._turned_away = ""
        """Why a node refused to connect. The replies of followers would hide it."""
        self._route = route
        self._token = token
        self._on_state = on_state
        self._is_needed = is_needed
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._wake = asyncio.Event()
        self._ping: Call | None = None
        self._kept_alive_at = 0.0
        self._task = asyncio.create_task(self._run(), name="quorate session")

    @property
    def is_orphaned(self) -> bool:
        """Whether its event loop has ended, or was left in the parent process."""
        return self._loop.is_closed() or os.getpid() != self._process

    def check_usable(self) -> None:
        """Refuse at once if no answer could ever reach the caller."""
        if os.getpid() != self._process:
            raise closed("this client was connected before a fork: connect again in this process")
        if asyncio.get_running_loop() is not self._loop:
            raise closed("this client belongs to another event loop: connect again in this one")
        if self.state == "closed":
            raise closed()

    async def call(self, name: str, arguments: Arguments, deadline: float) -> Result:
        """Send a request, and wait at most `deadline` seconds for its answer."""
        self.check_usable()
        if not deadline > 0:
            raise ValueError(f"a deadline must be more than 0 seconds, not {deadline}")
        call = self._submit(name, arguments)
        timer = self._loop.call_later(deadline, self._on_deadline, call, deadline)
        try:
            return await call.answer
        except asyncio.CancelledError as cancelled:
            self._remove(call)
            self._wake.set()
            if call.is_write and call.id:
                cancelled.__cause__ = self._unknown(call, "the call was cancelled")
            raise
        finally:
            timer.cancel()

    async def close(self) -> None:
        """End the session and its task. Open calls fail."""
        if self.number and not self._refusal:
            with contextlib.suppress(QuorateError):
                await self.call("bye", {}, 1)
        self._mark_closed()
        await cancel(self._task)

    def _submit(self, name: str, arguments: Arguments) -> Call:
        call = Call(name, pack({name: arguments}), self._loop.create_future())
        self._enqueue(call)
        self._wake.set()
        return call

    def _on_deadline(self, call: Call, deadline: float) -> None:
        reason = self.trouble
        if self._turned_away not in reason:
            reason = f"{self._turned_away}; {reason}"
        self._fail(call, f"no answer within {deadline:g} s: {reason}")
        self._wake.set()

    def _mark_closed(self) -> None:
        self._set_state("closed")
        for call in self._open_calls():
            self._fail(call, CLOSED)

    def _set_state(self, state: State) -> None:
        if self.state in (state, "closed"):
            return
        self.state = state
        try:
            if self._on_state:
                self._on_state(state)
        except Exception:
            log.exception("the `on_state` callback failed")

    async def _run(self) -> None:
        try:
            await self._stay_connected()
        except asyncio.CancelledError:
            if self.state != "closed" and self._is_needed():
                # The program cancels all its tasks, as `asyncio.run` does at its end.
                # Those that hold or await a lock need a connection to give it up.
                await race(self._stay_connected(), self._wait_for_cleanup())
            self._mark_closed()
            raise

    async def _wait_for_cleanup(self) -> None:
        until = now() + CLEANUP_SECONDS
        while self._is_needed() and now() < until:  # noqa: ASYNC110 - brief, and only at exit
            await asyncio.sleep(0.01)

    async def _stay_connected(self) -> None:
        while self.state != "closed":
            address = self._route.next()
            was_down = True
            try:
                async with dial(address, self._route.tls) as socket:
                    was_down = False
                    if await self._greet(socket):
                        self._set_state("connected")
                        await race(self._write(socket), self._read(socket), self._monitor(socket))
            except Exception as error:  # Whatever one node does, the next one is tried.
                reason = explain(error, self._route.tls is not None)
                self.trouble = self._token.redact(f"{address}: {reason}")
                if isinstance(error, InvalidStatus):
                    self._turned_away = self.trouble
            finally:
                self._on_disconnect()
            if self.state == "connected":
                log.info("reconnecting: %s", self.trouble)
            self._set_state("connecting")
            await asyncio.sleep(self._route.pause(was_down))

    async def _greet(self, socket: Socket) -> bool:
        """Open or resume the session. Return whether this node serves it."""
        result = await socket.hello(self.number, self._token)
        if "ok" in result:
            self.number = result["ok"]["session"]
            self.limits = result["ok"]["limits"]
            self.trouble = f"{result['ok']['cluster']} is slow to answer"
            self._turned_away = ""
            self._kept_alive_at = now()
            return True
        refusal = self._note_error(result["error"])
        if refusal.code == "session_expired":
            self._on_expiry()
        elif refusal.code in FINAL_REFUSALS:
            for call in self._open_calls():
                if not call.in_doubt:
                    self._fail(call, self.trouble, failed(result["error"]))
        return False

    def _note_error(self, error: dict[str, Any]) -> NotExecuted:
        refusal = failed(error)
        self.trouble = str(refusal)
        self._route.hint((error.get("leader") or {}).get("address"))
        return refusal

    async def _write(self, socket: Socket) -> None:
        """Send calls until the node says that another one must be asked."""
        await self._send(socket, list(self._sent.values()))
        while True:
            self._wake.clear()
            await self._send(socket, self._take_ready())
            if not self._refusal or self._owed:
                await self._wake.wait()
            elif self._refusal == "overloaded":
                await asyncio.sleep(self._route.back_off())
                self._refusal = None
                await self._send(socket, list(self._sent.values()))
            else:
                return

    async def _send(self, socket: Socket, calls: list[Call]) -> None:
        if any(call.is_write or call.name == "ping" for call in calls):
            self._kept_alive_at = now()
        for message in self._messages(calls):
            await socket.send(message)

    async def _read(self, socket: Socket) -> None:
        while True:
            for number, result in await socket.replies():
                if "error" in result:
                    self._note_error(result["error"])
                else:
                    self._route.succeeded()
                    self.trouble = "the cluster is slow to answer"
                self._on_reply(number, result)
            self._wake.set()

    async def _monitor(self, socket: Socket) -> None:
        """Leave a silent node, and keep an idle session alive."""
        idle_seconds = self.limits.get("session_ttl_ms", 60_000) / 3_000
        # Counted in checks, not by the clock: a blocked event loop is not the node's fault.
        silent_seconds = 0.0
        while silent_seconds < SILENCE_SECONDS:
            received = socket.received_bytes
            unsent = socket.transport.get_write_buffer_size()
            await asyncio.sleep(CHECK_SECONDS)
            is_receiving = socket.received_bytes > received
            is_sending = socket.transport.get_write_buffer_size() < unsent
            if is_receiving or is_sending or not self._owed:
                silent_seconds = 0.0
            else:
                silent_seconds += CHECK_SECONDS
            if silent_seconds > SILENCE_SECONDS / 3 or now() - self._kept_alive_at > idle_seconds:
                self._send_ping()
        raise TimeoutError(f"no answer for {SILENCE_SECONDS:g} s")

    def _send_ping(self) -> None:
        if self._ping is None or self._ping.answer.done():
            self._ping = self._submit("ping", {})
            self._ping.answer.add_done_callback(ignore_outcome)
