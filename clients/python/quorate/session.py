"""Keeps a session connected to the leader or a relaying follower, and carries its calls there.

One task owns the connection. After a reconnect it first sends the unanswered writes again,
with the same ids and in the same order. `calls.py` does the bookkeeping.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import threading
from collections.abc import Callable
from typing import Any, Literal, TypeAlias

from websockets.exceptions import InvalidStatus

from .calls import LEAVING, Call, Calls, Staleness
from .clock import now
from .dialing import dial_nearest
from .errors import CLOSED, NotExecuted, QuorateError, Unknown, closed, failed
from .home import FINAL_REFUSALS, OtherClusterError
from .monitor import Monitor, SilenceError
from .probes import Probes
from .rotation import Rotation
from .route import Route
from .scout import Scout
from .secret import Token
from .selector import Selector
from .stale import StaleReads
from .tasks import CLEANUP_SECONDS, ignore_outcome, poll, race
from .tracing import Trace
from .transport import CHECK_SECONDS, CannotDialError, Socket, explain, log
from .waits import Wait
from .wire import Arguments, Result, leader_in

State: TypeAlias = Literal["connecting", "connected", "closed"]

CATCH_UP_SECONDS = 0.02
"""The pause before a stale read is repeated at a follower that was too far behind."""
SESSIONLESS_RETRIES = 25
"""After this many retries a sessionless stale read accepts an old answer: it needs no leader."""
MOVE_SECONDS = 1.0
"""How long a move to a better node may hold back new calls."""
BYE_SECONDS = 1.0
"""How long closing waits for the cluster to end the session."""
WAITER_PING_SECONDS = 1.0
"""A node owes a waiter nothing. After this silence, a ping shows whether it is still there."""
MAX_LOGGED = 64
"""The most different failures that are logged during one outage."""


class Session(Calls):
    """The calls of a client, and the task that keeps it connected."""

    def __init__(
        self,
        route: Route,
        read_token: Callable[[], Token],
        on_state: Callable[[State], None] | None,
        sessionless: bool,
        is_needed: Callable[[], bool],
        relay: bool | None = None,
    ) -> None:
        super().__init__(sessionless)
        self.state: State = "connecting"
        self.trouble = "no node has answered yet"
        """The reason that is given when a call runs out of time."""
        self.waits: dict[int, Wait] = {}
        """The waits that the node has accepted, by their requests' ids."""
        self._heard_at = 0.0
        self._turned_away = ""
        """Why a node was unusable. Kept apart, as followers' replies overwrite `trouble`."""
        self._route = route
        self._selector = Selector(route, relay)
        self._monitor = Monitor()
        self._socket: Socket | None = None
        self._stale = StaleReads(
            self, self._selector, lambda: self._token, self._working_socket, self._take_back
        )
        self.rotation = Rotation(read_token, route)
        self.scout = Scout(route, self.rotation)
        self._logged: set[str] = set()
        """The failures that were logged since the last connection."""
        self._idle_socket: Socket | None = None
        """The connection, while its writer has nothing to do."""
        self._on_state = on_state
        self._is_needed = is_needed
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._thread = threading.get_native_id()
        self._wake = asyncio.Event()
        self._ping: asyncio.Future[Result] | None = None
        self._kept_alive_at = 0.0
        self._task = asyncio.create_task(self._run(), name="quorate session")

    @property
    def is_orphaned(self) -> bool:
        """Whether its event loop has ended, or was left in the parent process."""
        return self._loop.is_closed() or os.getpid() != self._process

    @property
    def _token(self) -> Token:
        return self.rotation.token

    def check_usable(self) -> None:
        """Refuse at once if no answer could ever reach the caller."""
        if os.getpid() != self._process:
            raise closed("this client was connected before a fork: connect again in this process")
        if asyncio.get_running_loop() is not self._loop:
            raise closed("this client belongs to another event loop: connect again in this one")
        if self.state == "closed":
            raise closed()

    def call_on_loop(self, callback: Callable[[], None]) -> None:
        """Call a function on the session's event loop: at once, or soon from another thread."""
        if threading.get_native_id() == self._thread:
            callback()
        else:
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self._loop.call_soon_threadsafe(callback)

    async def call(
        self, name: str, arguments: Arguments, deadline: float, trace: Trace | None = None
    ) -> Result:
        """Send a request, and wait at most `deadline` seconds for its answer."""
        self.check_usable()
        answer: asyncio.Future[Result] = self._loop.create_future()
        call = self.new_call(name, arguments, answer, deadline)
        if trace:
            trace.call = call
        self.submit(call)
        try:
            return await answer
        except asyncio.CancelledError as cancelled:
            cancelled.__cause__ = self.abandon(call)
            raise

    def post(
        self,
        name: str,
        arguments: Arguments,
        deadline: float,
        is_barrier: bool = False,
        trace: Trace | None = None,
    ) -> asyncio.Future[Result]:
        """Queue a request at once. Its answer need not be awaited."""
        answer: asyncio.Future[Result] = self._loop.create_future()
        call = self.new_call(name, arguments, answer, deadline)
        if trace:
            trace.call = call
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
        self._deadlines.start(call)
        if call.stale and not call.is_barrier:
            call.stale.min_revision = 0 if call.stale.has_revision else self._revision
            if self._stale.take(call):
                return
        self._enqueue(call)
        socket = self._idle_socket
        if socket and not self._owed and socket.is_writable:
            if calls := self._take_ready():
                socket.send_now(self._outgoing(calls))
        else:
            self._wake.set()

    def abandon(self, call: Call) -> Unknown | None:
        """Give up a call. Return its `Unknown` if it is a write that may have been executed."""
        self._finish(call)
        self._wake.set()
        if self._may_be_executed(call):
            return self._unknown(call, "the call was cancelled")
        return None

    async def close(self) -> None:
        """End the session and its task. Open calls fail."""
        if self.number:
            with contextlib.suppress(QuorateError):
                await self.call("bye", {}, BYE_SECONDS)
        await asyncio.wait({self.stop()})
        await self._close_helpers()

    def stop(self) -> asyncio.Task[None]:
        """Fail the open calls and disconnect, without `bye`. Return the task that is ending."""
        if self.state != "closed":
            self._mark_closed()
            self._task.cancel()
        return self._task

    def open_second(self) -> Session:
        """Return a sessionless connection with the same token, starting at the same node."""
        route = Route([], self._route.tls, self._route.home)
        route.hint(self._socket.address if self._socket else None)
        return Session(route, lambda: self._token, None, True, lambda: False, self._selector.relay)

    async def _close_helpers(self) -> None:
        await self._stale.close()
        await self.scout.close()
        await self._route.dialer.close()

    def _working_socket(self) -> Socket | None:
        return None if self._refusal or self._monitor.overdue.is_set() else self._socket

    def _take_back(self, call: Call) -> None:
        """Queue a read that has no usable answer yet."""
        self._delayed.discard(call)
        if not call.answer.done() and call.id not in self._sent:
            self._enqueue(call)
            self._wake.set()

    def _delay_if_old(self, call: Call, stale: Staleness, ok: Result) -> bool:
        # A follower may lack a write that was answered on an earlier connection.
        if not (self._socket and self._socket.is_follower) or self.is_recent(call, ok):
            return False
        if self._sessionless and stale.retries >= SESSIONLESS_RETRIES:
            return False
        stale.retries += 1
        self._delay(call, CATCH_UP_SECONDS)
        return True

    def _delay(self, call: Call, seconds: float) -> None:
        self._remove(call)
        self._delayed.add(call)
        self._loop.call_later(seconds, self._take_back, call)

    def _on_deadline(self, call: Call) -> None:
        reason = self.trouble
        for refusal in (self._turned_away, self.scout.refusal):
            if refusal not in reason:
                reason = f"{refusal}; {reason}"
        self._fail(call, f"no answer within {call.deadline:g} s: {reason}")
        self._wake.set()

    def _mark_closed(self) -> None:
        self._set_state("closed")
        self._deadlines.close()
        while self.waits:
            self.waits.popitem()[1].set_exception(closed())
        for call in [*self._open_calls(), *self._stale.pending.values()]:
            self._fail(call, CLOSED, closed())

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
            raise
        except Exception:
            log.exception("the client has closed after an internal error")
        finally:
            if not self.is_orphaned:
                self._mark_closed()
                await self._close_helpers()

    async def _wait_for_cleanup(self) -> None:
        await poll(lambda: not self._is_needed(), CLEANUP_SECONDS)

    async def _stay_connected(self) -> None:
        while self.state != "closed":
            was_down = not await self._connect()
            self._set_state("connecting")
            self._stale.rescue()
            if self._selector.have_all_failed():
                await self.scout.search()
            await asyncio.sleep(self._route.pause(was_down))

    async def _connect(self) -> bool:
        """Use one connection until it ends. Return whether any has opened."""
        addresses = self._selector.candidates()
        limit = self._selector.dial_limit()
        started_at = now()
        socket = problem = None
        try:
            async with dial_nearest(
                addresses, self._route.dialer, limit, self._on_failure
            ) as socket:
                self._selector.on_open(socket)
                if await self._greet(socket):
                    await self._serve(socket)
        except CannotDialError as error:
            self._refuse_all(error.refusal)
        except Exception as error:  # Whatever one node does, the next one is tried.
            problem = error
        finally:
            self._on_disconnect()
            self._repeat_waits()
        if socket:
            self._on_end(socket, problem)
        else:
            self._selector.on_dial_failed(addresses, timed_out=now() - started_at > limit / 2)
        return socket is not None

    def _repeat_waits(self) -> None:
        waits = list(self.waits.values())
        self.waits.clear()
        for wait in waits:
            wait.send()

    def _on_end(self, socket: Socket, problem: Exception | None) -> None:
        if isinstance(problem, OtherClusterError):
            self._selector.on_other_cluster()
        if self.state == "connected" and not self._mark_interrupted():
            self._selector.reset()
        else:
            self._selector.on_refused(socket.address)
        if isinstance(problem, SilenceError):
            self._selector.on_silence(socket)
            self._monitor.allow_for(sum(len(call.encoded) for call in self._sent.values()))
        self._on_failure(socket.address, problem)

    def _on_failure(self, address: str, error: Exception | None) -> None:
        if error:
            reason = explain(error, self._route.tls is not None)
            self.trouble = self._token.redact(f"{address}: {reason}")
        if isinstance(error, InvalidStatus):
            self._selector.on_turned_away()
        if isinstance(error, (InvalidStatus, OtherClusterError)):
            self._turned_away = self.trouble
        self._log_failure(address)

    def _log_failure(self, address: str) -> None:
        """Log each reason once, however long an outage lasts."""
        name = self._token.redact(address)
        reason = f"{name}: {self.trouble.removeprefix(f'{name}: ')}"
        if self.state == "connected":
            log.info("reconnecting: %s", reason)
        elif reason not in self._logged and len(self._logged) < MAX_LOGGED:
            log.info("cannot use %s", reason)
            self._logged.add(reason)

    async def _serve(self, socket: Socket) -> None:
        log.info("connected to %s", self._token.redact(socket.address))
        self._logged.clear()
        self._socket = socket
        self._route.home.book.in_use.append(socket.address)
        self._monitor.reset()
        self._resume()
        self._set_state("connected")
        socket.on_replies = self._on_replies
        socket.shape_of = self._shape_of
        self.scout.refusal = ""
        try:
            await race(self._write(socket), self._read(socket), self._supervise(socket))
        finally:
            socket.on_replies = None
            self._socket = None
            self._route.home.book.in_use.remove(socket.address)

    async def _supervise(self, socket: Socket) -> None:
        """Run the periodic checks. A connection that ends before the first needs no tasks."""
        await asyncio.sleep(CHECK_SECONDS)
        probes = Probes(socket, self._selector, self.scout, self._token)
        await race(
            self._check_liveness(socket),
            self.rotation.poll(socket.address, lambda: self._leave_for_token(socket)),
            self._follow_new_leader(probes),
            self._move_to_better_node(probes),
            self.scout.refresh(socket, lambda: self.post("members", {}, math.inf)),
        )

    async def _follow_new_leader(self, probes: Probes) -> None:
        self._route.hint(await probes.find_new_leader(self._monitor.overdue))
        raise SilenceError("no answer, and another node has become the leader")

    async def _move_to_better_node(self, probes: Probes) -> None:
        while True:
            address = await probes.find_better_node()
            if not self._refusal:
                self._route.hint(address)
                self._leave(self._token.redact(f"{address} is faster"))
                await asyncio.sleep(MOVE_SECONDS)
                if self._refusal == LEAVING:
                    self._refusal = "overloaded" if self._refused else None
                    self._wake.set()

    def _leave(self, reason: str) -> None:
        """End the connection once it has answered its calls."""
        self._refusal = LEAVING
        self.trouble = reason
        self._wake.set()

    def _next_token(self) -> Token | None:
        """Return a new token, unless a write still needs the session of the old one."""
        if any(call.in_doubt for call in self._sent.values()):
            return None
        return self.rotation.due(self.doubts.need_session())

    def _leave_for_token(self, socket: Socket) -> None:
        """Change sessions before the old token is revoked, which would leave writes unknown."""
        if self._refusal in (None, "overloaded") and self._next_token():
            self._route.hint(socket.address)
            self._leave("the token has changed")

    async def _hello(self, socket: Socket) -> Result:
        """Prefer a new token, but keep a working session if the cluster refuses that token."""
        relay = self._selector.relay_arguments(self._needs_leader())
        home = self._route.home
        if token := self._next_token():
            result = await home.hello(socket, 0 if self._sessionless else None, token, relay)
            if "ok" in result:
                self._adopt(token)
            elif self.rotation.note_refusal(token, result):
                raise failed(result["error"])
            return result
        result = await home.hello(socket, self.number, self._token, relay)
        if "error" in result and self.rotation.is_outdated(result["error"]["code"]):
            self._adopt(self.rotation.read())
            raise failed(result["error"])
        return result

    def _adopt(self, token: Token) -> None:
        self._on_expiry()
        self.rotation.adopt(token)

    async def _greet(self, socket: Socket) -> bool:
        """Open or resume the session. Return whether this node serves it."""
        sent_at = now()
        result = await self._hello(socket)
        if "ok" in result:
            self._selector.on_welcome(socket)
            self._note_store(socket.store)
            self.number = result["ok"]["session"]
            self.limits = result["ok"]["limits"]
            self.trouble = f"{result['ok']['cluster']} is slow to answer"
            self._turned_away = ""
            self._kept_alive_at = now()
            self._confirmed_at = sent_at
            return True
        refusal = self._note_error(result["error"])
        if refusal.code == "session_expired":
            self._on_expiry()
        elif refusal.code in FINAL_REFUSALS:
            self._refuse_all(lambda: failed(result["error"]))
        return False

    def _refuse_all(self, refusal: Callable[[], NotExecuted]) -> None:
        """Fail the calls that cannot have been executed."""
        for call in self._open_calls():
            if not call.in_doubt:
                self._fail(call, self.trouble, refusal())

    def _note_error(self, error: dict[str, Any]) -> NotExecuted:
        refusal = failed(error)
        self.trouble = str(refusal)
        self._selector.on_leader_named(leader_in(error))
        return refusal

    async def _write(self, socket: Socket) -> None:
        """Send calls until the node says that another one must be asked."""
        while True:
            await self._send_until(socket, lambda: bool(self._refusal) and self._is_drained())
            if self._refusal == "overloaded":
                await self._back_off(socket)
            if self._refusal != "overloaded":
                return
            if not self._acknowledge_refused():
                # Such a write blocks later ones, but only on this connection.
                self._route.hint(socket.address)
                return
            self._resume()

    async def _back_off(self, socket: Socket) -> None:
        """Send only urgent calls for a while."""
        sending = self._send_until(socket, lambda: self._refusal != "overloaded")
        await race(sending, asyncio.sleep(self._route.back_off()))

    async def _send_until(self, socket: Socket, is_done: Callable[[], bool]) -> None:
        while not is_done():
            if calls := self._take_ready():
                await socket.send(self._outgoing(calls))
                continue
            self._wake.clear()
            self._idle_socket = socket
            try:
                await self._wake.wait()
            finally:
                self._idle_socket = None

    def _outgoing(self, calls: list[Call]) -> bytearray:
        for call in calls:
            if call.is_write or call.name == "ping":
                self._kept_alive_at = now()
                break
        return self._encode(calls)

    async def _read(self, socket: Socket) -> None:
        while True:
            self._on_replies(await socket.replies())

    def _on_replies(self, replies: list[tuple[int, Result]]) -> None:
        has_succeeded = False
        self._heard_at = now()
        for number, result in replies:
            if wait := self.waits.pop(number, None):
                wait.on_notice(result)
                continue
            if "error" in result:
                if self.rotation.is_outdated(self._note_error(result["error"]).code):
                    # The call moves to the session of the new token.
                    result["error"]["code"] = "session_expired"
            elif "ok" in result:
                has_succeeded = True
                self.note_revision(result["ok"])
            self._on_reply(number, result)
        if has_succeeded:
            self._route.succeeded()
            self._monitor.on_answer()
            if not self._refusal:
                self.trouble = "the cluster is slow to answer"
        if self._queue or self._resends or self._refusal:
            self._wake.set()

    async def _check_liveness(self, socket: Socket) -> None:
        """Leave a silent node, and keep an idle session alive."""
        idle_seconds = self._session_seconds / 3
        while True:
            self._monitor.check(socket, is_waiting=bool(self._owed))
            is_overdue = self._monitor.overdue.is_set()
            if is_overdue:
                self._stale.rescue()
            is_idle = now() - self._kept_alive_at > idle_seconds
            is_unheard = bool(self.waits) and now() - self._heard_at > WAITER_PING_SECONDS
            if (is_overdue or is_idle or is_unheard) and (ping := self._new_ping()):
                self.submit(ping)
            await asyncio.sleep(CHECK_SECONDS)

    def _new_ping(self) -> Call | None:
        if self._ping and not self._ping.done():
            return None
        self._ping = self._loop.create_future()
        self._ping.add_done_callback(ignore_outcome)
        return self.new_call("ping", {}, self._ping, math.inf)
