"""The calls of a session, from the queue to their answers. This file does no I/O.

A write keeps its id however often it is sent, so the cluster executes it at most once
(docs/protocol.md, sections 4 and 10). The cost of a call does not depend on how many are open.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from dataclasses import dataclass
from typing import Any

from .errors import NotExecuted, Unknown, failed, outcome
from .wire import Result, request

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
URGENT = frozenset({"ping", "lease_keep_alive"})
"""Operations that skip the queue, so that a busy client keeps its session and its leases."""
MAX_SENT = 1_024
"""The most unanswered calls, unless the node's window is larger. Others wait in the queue."""
BATCH_BYTES = 1 << 20
"""The size at which a message takes no further request."""
ENVELOPE_BYTES = 32
"""The most that a request adds to its operation."""


@dataclass(eq=False, slots=True)
class Call:
    """A request that has not been answered yet."""

    name: str
    encoded: bytes
    answer: asyncio.Future[Result]
    session: int = 0
    id: int = 0
    in_doubt: bool = False
    """An earlier attempt may have been executed."""

    @property
    def is_write(self) -> bool:
        """Whether it must not be executed twice."""
        return self.name not in READS


class Calls:
    """Numbers calls, matches replies to them, and decides which ones are sent again."""

    def __init__(self, sessionless: bool) -> None:
        self.number: int | None = 0 if sessionless else None
        """The session. `None` asks the cluster for a new one."""
        self.limits: dict[str, int] = {}
        self._sessionless = sessionless
        # Unlike dict, OrderedDict finds its first item in constant time after many removals.
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self._sent: OrderedDict[int, Call] = OrderedDict()
        self._sent_writes: OrderedDict[int, None] = OrderedDict()
        self._owed: set[int] = set()
        """Ids that this connection has not answered, even if their callers gave up."""
        self._unresolved: set[int] = set()
        """Ids that are not acknowledged, so that `resolve` can still ask about them."""
        self._last_id = 0
        self._refusal: str | None = None
        """The error code that holds back new calls. The order of the writes depends on that."""

    def forget(self, unknown: Unknown) -> None:
        """Let the cluster drop its record of a write that was resolved."""
        if unknown.session == self.number:
            self._unresolved.discard(unknown.id)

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

    def _open_calls(self) -> list[Call]:
        return [*self._sent.values(), *self._queue]

    def _unknown(self, call: Call, reason: str) -> Unknown:
        if call.session and call.session == self.number:
            self._unresolved.add(call.id)
        return Unknown(call.session, call.id, reason)

    def _fail(self, call: Call, reason: str, refusal: NotExecuted | None = None) -> None:
        """End a call: as `Unknown` if it may have been executed, else as `NotExecuted`."""
        self._remove(call)
        if call.answer.done():
            return
        if call.is_write and (call.in_doubt or call.id in self._owed):
            call.answer.set_exception(self._unknown(call, reason))
        else:
            call.answer.set_exception(refusal or NotExecuted("unreachable", reason))

    def _has_room_for(self, call: Call) -> bool:
        if call.name in URGENT:
            return True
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
            call.id = self._last_id
            call.session = self.number or 0
            self._sent[call.id] = call
            if call.is_write:
                self._sent_writes[call.id] = None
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
        too_old = self._last_id - self._window // 2
        self._unresolved = {number for number in self._unresolved if number > too_old}
        oldest_sent = next(iter(self._sent), self._last_id + 1)
        return min([oldest_sent, *self._unresolved]) - 1

    def _on_reply(self, number: int, result: Result) -> None:
        if "event" in result:
            return
        self._owed.discard(number)
        call = self._sent.get(number)
        if call is None:
            return
        if "error" in result:
            self._on_error(call, result["error"])
            return
        self._remove(call)
        if not call.answer.done():
            call.answer.set_result(result["ok"])

    def _on_error(self, call: Call, error: dict[str, Any]) -> None:
        refusal = failed(error)
        verdict = outcome(refusal.code)
        if verdict in ("unknown", "again in doubt"):
            call.in_doubt = call.is_write
        if verdict in ("unknown", "not executed"):
            self._fail(call, str(refusal), refusal)
            return
        if self._refusal in (None, "overloaded"):
            self._refusal = refusal.code
        self._prepare_retry(call, str(refusal))

    def _prepare_retry(self, call: Call, reason: str) -> None:
        if not call.is_write:
            self._requeue(call)
        elif call.in_doubt and self._sessionless:
            # Without a session, a second attempt could be executed as well.
            self._fail(call, reason)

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
