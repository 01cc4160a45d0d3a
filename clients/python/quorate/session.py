"""Keeps a session connected to the leader or a relaying follower, and carries its calls there.

One task owns the connection. After a reconnect it first sends the unanswered writes again,
with the same ids and in the same order. `calls.py` does the bookkeeping.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
from collections.abc import Callable
from typing import Any, Literal, TypeAlias

from websockets.exceptions import InvalidStatus

from .calls import NEW_TOKEN, Call, Calls, new_call
from .clock import now
from .errors import CLOSED, NotExecuted, QuorateError, Unknown, closed, failed
from .route import Route
from .secret import Token, TokenSource
from .tasks import CLEANUP_SECONDS, cancel, ignore_outcome, race
from .transport import SILENCE_SECONDS, Socket, dial, explain, log
from .wire import Arguments, Result

State: TypeAlias = Literal["connecting", "connected", "closed"]

CHECK_SECONDS = 0.25
"""How often the connection is checked for silence."""
UNTIMED_SECONDS = 0.25
"""How long a call may be open before it gets a timer. Most calls end sooner, and need none."""
TOKEN_SECONDS = 1.0
"""How often the source of the token is asked for a new one."""
MAX_LOGGED = 64
"""The most different failures that are logged during one outage."""
FINAL_REFUSALS = frozenset({"unauthenticated", "permission_denied", "bad_request", "unsupported"})
"""Answers to `hello` that every other node would give as well."""


class Session(Calls):
    """The calls of a client, and the task that keeps it connected."""

    def __init__(
        self,
        route: Route,
        tokens: TokenSource,
        on_state: Callable[[State], None] | None,
        sessionless: bool,
        is_needed: Callable[[], bool],
        relay: bool = False,
    ) -> None:
        super().__init__(sessionless)
        self.state: State = "connecting"
        self.trouble = "no node has answered yet"
        """The reason that is given when a call runs out of time."""
        self._turned_away = ""
        """Why a node refused to connect. The replies of followers would hide it."""
        self._route = route
        self._relay = relay
        self._tokens = tokens
        self._token = tokens.current()
        """The token that the session belongs to."""
        self._rejected_token: Token | None = None
        self._logged: set[str] = set()
        """The failures that were logged since the last connection."""
        self._idle_socket: Socket | None = None
        """The connection, while its writer has nothing to do."""
        self._sweep: asyncio.TimerHandle | None = None
        self._on_state = on_state
        self._is_needed = is_needed
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._wake = asyncio.Event()
        self._ping: asyncio.Future[Result] | None = None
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
        answer: asyncio.Future[Result] = self._loop.create_future()
        call = new_call(name, arguments, answer, deadline)
        self.submit(call)
        try:
            return await answer
        except asyncio.CancelledError as cancelled:
            cancelled.__cause__ = self.abandon(call)
            raise

    def post(
        self, name: str, arguments: Arguments, deadline: float, is_barrier: bool = False
    ) -> asyncio.Future[Result]:
        """Queue a request at once. Its answer need not be awaited."""
        answer: asyncio.Future[Result] = self._loop.create_future()
        call = new_call(name, arguments, answer, deadline)
        call.is_barrier = is_barrier
        answer.add_done_callback(ignore_outcome)
        answer.add_done_callback(lambda _: answer.cancelled() and self.abandon(call))
        self.submit(call)
        return answer

    def submit(self, call: Call) -> None:
        """Queue a call. On an idle connection it leaves at once, else with the next batch."""
        if self.state == "closed":
            self._fail(call, CLOSED, closed())
            return
        self._enqueue(call)
        self._limit_time(call)
        socket = self._idle_socket
        if socket and not self._owed and socket.is_writable:
            for message in self._outgoing(self._take_ready()):
                socket.send_now(message)
        else:
            self._wake.set()

    def abandon(self, call: Call) -> Unknown | None:
        """Give up a call. Return its `Unknown` if it is a write that may have been executed."""
        self._finish(call)
        self._wake.set()
        if call.is_write and call.id and not call.was_refused:
            return self._unknown(call, "the call was cancelled")
        return None

    async def close(self) -> None:
        """End the session and its task. Open calls fail."""
        if self.number and not self._refusal:
            with contextlib.suppress(QuorateError):
                await self.call("bye", {}, 1)
        self._mark_closed()
        await cancel(self._task)

    def _limit_time(self, call: Call) -> None:
        if call.deadline <= UNTIMED_SECONDS:
            call.timer = self._loop.call_later(call.deadline, self._on_deadline, call)
        elif call.deadline < math.inf:
            self._untimed[call] = self._loop.time() + call.deadline
            if not self._sweep:
                self._sweep = self._loop.call_later(UNTIMED_SECONDS, self._set_timers)

    def _set_timers(self) -> None:
        self._sweep = None
        for call, end in self._untimed.items():
            call.timer = self._loop.call_at(end, self._on_deadline, call)
        self._untimed.clear()

    def _on_deadline(self, call: Call) -> None:
        reason = self.trouble
        if self._turned_away not in reason:
            reason = f"{self._turned_away}; {reason}"
        self._fail(call, f"no answer within {call.deadline:g} s: {reason}")
        self._wake.set()

    def _mark_closed(self) -> None:
        self._set_state("closed")
        if self._sweep:
            self._sweep.cancel()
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
                        await self._serve(socket, address)
            except Exception as error:  # Whatever one node does, the next one is tried.
                reason = explain(error, self._route.tls is not None)
                self.trouble = self._token.redact(f"{address}: {reason}")
                if isinstance(error, InvalidStatus):
                    self._turned_away = self.trouble
            finally:
                self._on_disconnect()
            self._log_failure(address)
            self._set_state("connecting")
            await asyncio.sleep(self._route.pause(was_down))

    def _log_failure(self, address: str) -> None:
        """Log each reason once, however long an outage lasts."""
        name = self._token.redact(address)
        reason = f"{name}: {self.trouble.removeprefix(f'{name}: ')}"
        if self.state == "connected":
            log.info("reconnecting: %s", reason)
        elif reason not in self._logged and len(self._logged) < MAX_LOGGED:
            log.info("cannot use %s", reason)
            self._logged.add(reason)

    async def _serve(self, socket: Socket, address: str) -> None:
        log.info("connected to %s", self._token.redact(address))
        self._logged.clear()
        self._set_state("connected")
        socket.on_replies = self._on_replies
        try:
            await race(
                self._write(socket), self._read(socket), self._monitor(socket), self._poll_token()
            )
        finally:
            socket.on_replies = None
            self._idle_socket = None

    def _next_token(self) -> Token | None:
        """Return a new token, unless a write still needs the session of the old one."""
        token = self._tokens.current()
        if token in (self._token, self._rejected_token) or self._unresolved:
            return None
        return None if any(call.in_doubt for call in self._sent.values()) else token

    async def _poll_token(self) -> None:
        """Change sessions before the old token is revoked, which would leave writes unknown."""
        while True:
            await asyncio.sleep(TOKEN_SECONDS)
            if not self._refusal and self._next_token():
                self._refusal = NEW_TOKEN
                self.trouble = "the token has changed"
                self._wake.set()

    def _is_outdated_token(self, code: str) -> bool:
        return code == "unauthenticated" and self._tokens.current() != self._token

    async def _hello(self, socket: Socket) -> Result:
        """Prefer a new token, but keep a working session if the cluster refuses that token."""
        if token := self._next_token():
            result = await socket.hello(0 if self._sessionless else None, token, self._relay)
            if "ok" in result:
                self._adopt(token)
            elif result["error"]["code"] == "unauthenticated":
                self._rejected_token = token
                log.warning("the new token was refused: %s", result["error"]["message"])
                raise failed(result["error"])
            return result
        result = await socket.hello(self.number, self._token, self._relay)
        if "error" in result and self._is_outdated_token(result["error"]["code"]):
            self._adopt(self._tokens.current())
            raise failed(result["error"])
        return result

    def _adopt(self, token: Token) -> None:
        self._on_expiry()
        self._token = token
        self._rejected_token = None

    async def _greet(self, socket: Socket) -> bool:
        """Open or resume the session. Return whether this node serves it."""
        result = await self._hello(socket)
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
                self._idle_socket = socket
                await self._wake.wait()
                self._idle_socket = None
            elif self._refusal == "overloaded":
                await asyncio.sleep(self._route.back_off())
                self._refusal = None
                await self._send(socket, list(self._sent.values()))
            else:
                return

    async def _send(self, socket: Socket, calls: list[Call]) -> None:
        for message in self._outgoing(calls):
            await socket.send(message)

    def _outgoing(self, calls: list[Call]) -> list[bytearray]:
        for call in calls:
            if call.is_write or call.name == "ping":
                self._kept_alive_at = now()
                break
        return self._messages(calls)

    async def _read(self, socket: Socket) -> None:
        while True:
            self._on_replies(await socket.replies())

    def _on_replies(self, replies: list[tuple[int, Result]]) -> None:
        has_succeeded = False
        for number, result in replies:
            if "error" in result:
                if self._is_outdated_token(self._note_error(result["error"]).code):
                    # The call moves to the session of the new token.
                    result["error"]["code"] = "session_expired"
            else:
                has_succeeded = True
            self._on_reply(number, result)
        if has_succeeded:
            self._route.succeeded()
            if not self._refusal:
                self.trouble = "the cluster is slow to answer"
        if self._queue or self._refusal:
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
        if self._ping is None or self._ping.done():
            self._ping = self.post("ping", {}, math.inf)
