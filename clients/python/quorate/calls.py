"""The calls of a session, from the queue to their answers. This file does no I/O.

A write keeps its id however often it is sent, so the cluster executes it at most once
(docs/protocol.md, sections 4 and 10). The cost of a call does not depend on how many are open.
"""

from __future__ import annotations

import asyncio
import copy
from abc import abstractmethod
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from .deadlines import Deadlines
from .errors import NotExecuted, Unknown, failed, outcome
from .wire import Arguments, Result, key_in, pack, request

READS = frozenset(
    {
        "get",
        "range",
        "status",
        "members",
        "ping",
        "leases",
        "lease_info",
        "lease_keep_alive",
        "resolve",
        "tokens",
    }
)
"""Operations that may be sent any number of times."""
OPERATOR_COMMANDS = frozenset(
    {
        "add_member",
        "promote_member",
        "remove_member",
        "move_member",
        "transfer_leadership",
        "snapshot",
    }
)
"""Sessions keep no record of these, so `resolve` would wrongly report them as not executed."""
URGENT = frozenset({"ping", "lease_keep_alive"})
"""Operations that skip the queue, so that a busy client keeps its session and its leases."""
MAX_SENT = 1_024
"""The most unanswered calls, unless the node's window is larger. Others wait in the queue."""
BATCH_BYTES = 1 << 20
"""The size at which a message takes no further request."""
ENVELOPE_BYTES = 32
"""The most that a request adds to its operation."""
LEAVING = "leaving"
"""A value of `_refusal`: holds back new calls until all calls in flight are answered."""
MAX_UNKNOWN = 4_096
"""The most writes with an unknown outcome that a client remembers."""
HOUSEKEEPING = frozenset({"bye", "lease_grant", "lease_revoke", "lease_end_when_empty"})
"""Writes that need no resolving, because sessions and leases expire."""

Then: TypeAlias = Callable[[], Awaitable[None]]
"""Runs right after a call is queued. If it is interrupted, so is that call."""


class Answer(Protocol):
    """Where the outcome of a call goes: a future, or a thread that waits."""

    @abstractmethod
    def done(self) -> bool:
        """Return whether it no longer accepts an outcome."""

    def set_result(self, result: Result, /) -> None:
        """Deliver a result."""

    def set_exception(self, error: BaseException, /) -> None:
        """Deliver an error."""


@dataclass(slots=True)
class Staleness:
    """How old the answer to a stale read may be."""

    has_revision: bool
    """The read names a revision, so that every node gives the same answer."""
    min_revision: int = 0
    retries: int = 0


@dataclass(eq=False, slots=True)
class Call:
    """A request and its progress."""

    name: str
    encoded: bytes
    answer: Answer
    deadline: float
    is_write: bool
    """It must not be executed twice."""
    is_barrier: bool = False
    """Later writes wait for this read, which they could otherwise overtake."""
    session: int = 0
    id: int = 0
    in_doubt: bool = False
    """An earlier attempt may have been executed."""
    result: Result | None = None
    was_refused: bool = False
    timer: asyncio.TimerHandle | None = None
    was_interrupted: bool = False
    """It was open when a connection ended."""
    stale: Staleness | None = None

    def unknown(self, number: int, reason: str) -> Unknown:
        """Return the error for an unknown outcome. It names only a session that can resolve it."""
        unknown = Unknown(0 if self.name in OPERATOR_COMMANDS else self.session, number, reason)
        unknown.operation = self.name
        unknown.key = key_in(self.encoded)
        return unknown


def new_call(name: str, arguments: Arguments, answer: Answer, deadline: float) -> Call:
    """Check and encode a request. Any thread may do this."""
    if not deadline > 0:
        raise ValueError(f"a deadline must be more than 0 seconds, not {deadline}")
    call = Call(name, pack({name: arguments}), answer, float(deadline), name not in READS)
    if not call.is_write and arguments and arguments.get("consistency") == "stale":
        call.stale = Staleness(bool(arguments.get("revision")))
    return call


@dataclass(slots=True)
class Doubt:
    """A write that ended as unknown, and its result if that has arrived after all."""

    unknown: Unknown
    result: Result | None


class Calls:
    """Numbers calls, matches replies to them, and decides which ones are sent again."""

    def __init__(self, sessionless: bool) -> None:
        self.number: int | None = 0 if sessionless else None
        """The session. `None` asks the cluster for a new one."""
        self.limits: dict[str, int] = {}
        self.store = 0
        self._revision = 0
        """The newest revision of that store in any answer. Stale reads must not be older."""
        self._delayed: set[Call] = set()
        """Stale reads that wait for their node to catch up."""
        self._sessionless = sessionless
        # Unlike dict, OrderedDict finds its first item in constant time after many removals.
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self._sent: OrderedDict[int, Call] = OrderedDict()
        self._sent_writes: OrderedDict[int, None] = OrderedDict()
        self._owed: set[int] = set()
        """Ids that this connection has yet to answer, even if their callers gave up."""
        self._unresolved: set[int] = set()
        """Ids that are not acknowledged, so that `resolve` can still ask about them."""
        self._doubts: OrderedDict[tuple[int, int], Doubt] = OrderedDict()
        """By session and id."""
        self._sent_barriers: set[Call] = set()
        self._deadlines = Deadlines(self._on_deadline)
        self._last_id = 0
        self._refusal: str | None = None
        """The error code that holds back new calls, which keeps the writes in order."""

    def unresolved(self) -> list[Unknown]:
        """Return the writes that ended as unknown, oldest first."""
        return [doubt.unknown for doubt in self._doubts.values()]

    def late_result(self, unknown: Unknown) -> Result | None:
        """Return the result of a write if it arrived although the caller had given up."""
        doubt = self._doubts.get((unknown.session, unknown.id))
        # Without a session, the same id could belong to another client.
        return doubt.result if doubt and unknown.session else None

    def forget(self, unknown: Unknown) -> None:
        """Let the cluster drop its record of a write that was resolved."""
        self._doubts.pop((unknown.session, unknown.id), None)
        if unknown.session == self.number:
            self._unresolved.discard(unknown.id)

    def stale_reads(self) -> list[Call]:
        """Return the open calls that any node may answer."""
        return [call for call in self._open_calls() if call.stale and not call.is_barrier]

    def note_revision(self, ok: Result) -> None:
        """Remember the revision of an answer, or of the write that `resolve` has found."""
        revision = ok.get("revision")
        if revision is None:
            if reply := ok.get("reply"):
                self.note_revision(reply.get("ok", {}))
        elif revision > self._revision:
            self._revision = revision

    def _note_store(self, store: int) -> None:
        if store and self.store not in (0, store):
            self._revision = 0
        self.store = store or self.store

    def is_recent(self, call: Call, ok: Result) -> bool:
        """Return whether an answer includes all that the client had seen before the call."""
        # The client's revision starts again when the store is replaced.
        wanted = min(call.stale.min_revision, self._revision) if call.stale else 0
        return bool(ok.get("revision", 0) >= wanted)

    def succeed(self, call: Call, ok: Result) -> None:
        """End a call with its result."""
        self._finish(call)
        call.result = ok
        if not call.answer.done():
            call.answer.set_result(ok)

    @property
    def _window(self) -> int:
        return self.limits.get("window", MAX_SENT)

    def _enqueue(self, call: Call) -> None:
        self._queue[call] = None
        if call.name in URGENT:
            self._queue.move_to_end(call, last=False)

    def _requeue(self, call: Call) -> None:
        self._remove(call)
        call.id = 0
        self._queue[call] = None
        self._queue.move_to_end(call, last=False)

    def _remove(self, call: Call) -> None:
        self._queue.pop(call, None)
        self._sent.pop(call.id, None)
        self._sent_writes.pop(call.id, None)
        self._sent_barriers.discard(call)

    def _finish(self, call: Call) -> None:
        self._remove(call)
        self._deadlines.stop(call)

    @abstractmethod
    def _on_deadline(self, call: Call) -> None:
        """End a call that has run out of time."""

    def _open_calls(self) -> list[Call]:
        return [*self._sent.values(), *self._queue, *self._delayed]

    def _unknown(self, call: Call, reason: str) -> Unknown:
        unknown = call.unknown(call.id, reason)
        if call.name in OPERATOR_COMMANDS:
            return unknown
        if call.session and call.session == self.number:
            self._unresolved.add(call.id)
        if call.name not in HOUSEKEEPING:
            # A copy, because the raised error keeps the caller's frames alive.
            self._doubts[call.session, call.id] = Doubt(copy.copy(unknown), call.result)
            if len(self._doubts) > MAX_UNKNOWN:
                self._doubts.popitem(last=False)
        return unknown

    def _fail(self, call: Call, reason: str, refusal: NotExecuted | None = None) -> None:
        """End a call: as `Unknown` if it may have been executed, else as `NotExecuted`."""
        self._finish(call)
        if call.answer.done():
            return
        if call.is_write and (call.in_doubt or call.id in self._owed):
            call.answer.set_exception(self._unknown(call, reason))
        else:
            call.was_refused = True
            call.answer.set_exception(refusal or NotExecuted("unreachable", reason))

    def _has_room_for(self, call: Call) -> bool:
        if call.name in URGENT:
            return True
        if not self._sent:
            return True
        if self._sent_barriers and call.is_write:
            return False
        next_id = self._last_id + 1
        oldest_write = next(iter(self._sent_writes), next_id)
        is_in_window = next_id - oldest_write < self._window
        return is_in_window and len(self._sent) < max(MAX_SENT, self._window)

    def _take_ready(self) -> list[Call]:
        """Give ids to the queued calls that may be sent now."""
        ready = []
        limit = self.limits.get("request_bytes", BATCH_BYTES)
        while self._queue and not self._refusal and self._has_room_for(next(iter(self._queue))):
            call, _ = self._queue.popitem(last=False)
            size = len(call.encoded)
            if size + ENVELOPE_BYTES > limit:
                reason = f"{call.name}: the request has {size} bytes, the limit is {limit}"
                self._fail(call, reason, NotExecuted("too_large", reason))
            if call.answer.done():
                continue
            self._last_id += 1
            call.session = self.number or 0
            call.id = self._last_id
            if call.answer.done():  # A blocking caller has just given up, and has seen no id.
                continue
            self._sent[call.id] = call
            if call.is_write:
                self._sent_writes[call.id] = None
            elif call.is_barrier:
                self._sent_barriers.add(call)
            ready.append(call)
        return ready

    def _messages(self, calls: list[Call]) -> list[bytearray]:
        """Encode calls into few messages. From now on the connection owes their answers."""
        if not calls:
            return []
        limit = min(BATCH_BYTES, self.limits.get("request_bytes", BATCH_BYTES))
        acked = self._acked()
        messages = [bytearray()]
        for call in calls:
            self._owed.add(call.id)
            if len(messages[-1]) > limit:
                messages.append(bytearray())
            messages[-1] += request(call.id, call.encoded, acked)
        return messages

    def _acked(self) -> int:
        """Return the id up to which the cluster may forget its replies."""
        oldest_sent = next(iter(self._sent), self._last_id + 1)
        if not self._unresolved:
            return oldest_sent - 1
        too_old = self._last_id - self._window // 2
        self._unresolved = {number for number in self._unresolved if number > too_old}
        return min([oldest_sent, *self._unresolved]) - 1

    def _on_reply(self, number: int, result: Result) -> None:
        if "event" in result:
            return
        self._owed.discard(number)
        call = self._sent.get(number)
        if call is None:
            if doubt := self._doubts.get((self.number or 0, number)):
                doubt.result = result.get("ok")
            return
        if "error" in result:
            self._on_error(call, result["error"])
        elif not (call.stale and self._delay_if_old(call, call.stale, result["ok"])):
            self.succeed(call, result["ok"])

    @abstractmethod
    def _delay_if_old(self, call: Call, stale: Staleness, ok: Result) -> bool:
        """Repeat a stale read later if its answer is too old. Return whether it is repeated."""

    def _on_error(self, call: Call, error: dict[str, Any]) -> None:
        refusal = failed(error)
        verdict = outcome(refusal.code, str(error.get("message", "")))
        if verdict in ("unknown", "again in doubt"):
            call.in_doubt = call.is_write
        if verdict in ("unknown", "not executed"):
            self._fail(call, str(refusal), refusal)
            return
        if self._refusal in (None, "overloaded", LEAVING):
            self._refusal = refusal.code
        self._prepare_retry(call, str(refusal))

    def _prepare_retry(self, call: Call, reason: str) -> None:
        if not call.is_write:
            self._requeue(call)
        elif call.in_doubt and self._sessionless:
            # Without a session, a second attempt could be executed as well.
            self._fail(call, reason)

    def _mark_interrupted(self) -> bool:
        """Note the end of a connection. Return whether any call also outlasted the previous one."""
        calls = self._open_calls()
        is_stuck = any(call.was_interrupted for call in calls)
        for call in calls:
            call.was_interrupted = True
        return is_stuck

    def _needs_leader(self) -> bool:
        """Return whether the calls need a leader. Sessionless reads do not."""
        if not self._sessionless:
            return True
        return any(call.is_write or call.name == "lease_keep_alive" for call in self._open_calls())

    def _on_disconnect(self) -> None:
        for call in reversed(list(self._sent.values())):
            if call.id in self._owed:
                call.in_doubt = call.is_write
            self._prepare_retry(call, "the connection was lost before the answer")
        self._owed.clear()
        if self._refusal == "session_expired":
            self._on_expiry()
        self._refusal = None

    def _on_expiry(self) -> None:
        """Move to a new session. Writes that the old one may have executed stay unknown."""
        for call in reversed(list(self._sent.values())):
            if call.in_doubt:
                self._fail(call, "the session has expired")
            else:
                self._requeue(call)
        self._unresolved.clear()
        self.number = 0 if self._sessionless else None
