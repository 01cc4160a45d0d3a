"""The calls of a session, from the queue to their answers. This file does no I/O.

A write keeps its id however often it is sent, so the cluster executes it at most once
(docs/reference/protocol.md, section 4). The cost of a call does not depend on how many
are open.
"""

from __future__ import annotations

import asyncio
import math
from abc import abstractmethod
from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import Any, Protocol

from .blocks import BLOCKS, Block, checked_blocks, needs_lock, refusal_of
from .clock import now
from .deadlines import Deadlines
from .doubts import Doubts
from .errors import NotExecuted, QuorateError, Unknown, failed, outcome
from .shapes import PAGE, PageArguments
from .wire import Arguments, Composed, Result, Shape, key_in, pack, request
from .write_throttle import WriteThrottle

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
        "ttl",
        "queues",
        "queue_items",
        "wait",
        "unwatch",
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
STILL_SERVING = (None, "overloaded", LEAVING)
"""The values of `_refusal` with which the node still answers urgent calls."""
URGENT_RETRY_SECONDS = 0.03
"""The pause before an urgent call is repeated at an overloaded node."""
MAX_UNCONFIRMED_SECONDS = 30.0
"""The longest silence after which a write is sent at once. Nodes close a socket after 45 s."""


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
    attempts: int = 0
    """How often it was sent to a node."""
    in_doubt: bool = False
    """An earlier attempt may have been executed."""
    result: Result | None = None
    timer: asyncio.TimerHandle | None = None
    was_interrupted: bool = False
    """It was open when a connection ended."""
    stale: Staleness | None = None
    sent_at: float = 0.0
    stands_for: tuple[str, bytes] | None = None
    """The operation and the key of a `Composed` transaction."""
    blocks: tuple[Block, ...] = ()
    """The write is sent only while none of these has lost its lock."""
    shape: Shape | None = None

    def unknown(self, number: int, reason: str) -> Unknown:
        """Return the error for an unknown outcome. It names only a session that can resolve it."""
        unknown = Unknown(0 if self.name in OPERATOR_COMMANDS else self.session, number, reason)
        unknown.operation, unknown.key = self.stands_for or (self.name, key_in(self.encoded))
        return unknown


class Calls:
    """Numbers calls, matches replies to them, and decides which ones are sent again."""

    def __init__(self, sessionless: bool) -> None:
        self.number: int | None = 0 if sessionless else None
        """The session. `None` asks the cluster for a new one."""
        self.limits: dict[str, int] = {}
        self.store = 0
        self.doubts = Doubts()
        self._revision = 0
        """The newest revision of that store in any answer. Stale reads must not be older."""
        self._delayed: set[Call] = set()
        """Reads that are repeated after a pause."""
        self._sessionless = sessionless
        # Unlike dict, OrderedDict finds its first item in constant time after many removals.
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self._urgent: OrderedDict[Call, None] = OrderedDict()
        self._sent: OrderedDict[int, Call] = OrderedDict()
        self._sent_writes: OrderedDict[int, None] = OrderedDict()
        """The ids of the writes in `_sent` or `_owed`."""
        self._owed: dict[int, Call] = {}
        """What this connection has yet to answer, even if the callers gave up."""
        self._resends: deque[Call] = deque()
        self._refused: set[int] = set()
        """Writes that block later ones on this connection, until resent or acknowledged."""
        self._throttle = WriteThrottle()
        self._sent_barriers: set[Call] = set()
        self._deadlines = Deadlines(self._on_deadline)
        self._last_id = 0
        self._redirects = 0
        """How many sessionless connections in a row were refused by a follower."""
        self._refusal: str | None = None
        """The error code that holds back new calls, which keeps the writes in order."""
        self._confirmed_at = -math.inf
        """When the newest answered hello, ping or write was sent. Its answer may be much older
        than its arrival, if the program was paused."""

    def new_call(self, name: str, arguments: Arguments, answer: Answer, deadline: float) -> Call:
        """Check and encode a request. Any thread may do this."""
        if not deadline > 0:
            raise ValueError(f"a deadline must be more than 0 seconds, not {deadline}")
        call = Call(name, pack({name: arguments}), answer, float(deadline), name not in READS)
        if isinstance(arguments, Composed):
            call.stands_for = (arguments.operation, arguments.key)
        elif isinstance(arguments, PageArguments):
            call.shape = PAGE
        if not call.is_write and arguments and arguments.get("consistency") == "stale":
            call.stale = Staleness(bool(arguments.get("revision")))
        if call.is_write and BLOCKS.get() and needs_lock(name, arguments):
            call.blocks = checked_blocks(self)
        return call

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

    @property
    def _session_seconds(self) -> float:
        return self.limits.get("session_ttl_ms", 60_000) / 1_000

    def _queue_of(self, call: Call) -> OrderedDict[Call, None]:
        return self._urgent if call.name in URGENT else self._queue

    def _enqueue(self, call: Call) -> None:
        self._queue_of(call)[call] = None

    def _requeue(self, call: Call) -> None:
        self._remove(call)
        call.id = 0
        self._enqueue(call)
        self._queue_of(call).move_to_end(call, last=False)

    def _remove(self, call: Call) -> None:
        self._queue_of(call).pop(call, None)
        self._sent.pop(call.id, None)
        if call.id not in self._owed:
            self._sent_writes.pop(call.id, None)
        self._sent_barriers.discard(call)

    def _finish(self, call: Call) -> None:
        self._remove(call)
        self._deadlines.stop(call)

    @abstractmethod
    def _on_deadline(self, call: Call) -> None:
        """End a call that has run out of time."""

    def _open_calls(self) -> list[Call]:
        return [*self._sent.values(), *self._urgent, *self._queue, *self._delayed]

    def _unknown(self, call: Call, reason: str) -> Unknown:
        unknown = call.unknown(call.id, reason)
        if call.name not in OPERATOR_COMMANDS:
            self.doubts.add(unknown, self.number)
        if call.result is not None:
            self.doubts.on_reply(call.session, call.id, {"ok": call.result}, call.in_doubt)
        return unknown

    def _may_be_executed(self, call: Call) -> bool:
        return call.is_write and (call.in_doubt or call.id in self._owed or call.result is not None)

    def _fail(self, call: Call, reason: str, refusal: QuorateError | None = None) -> None:
        """End a call: as `Unknown` if it may have been executed, else as `NotExecuted`."""
        self._finish(call)
        if call.answer.done():
            return
        if self._may_be_executed(call):
            call.answer.set_exception(self._unknown(call, reason))
        else:
            call.answer.set_exception(refusal or NotExecuted("unreachable", reason))

    def _fits_window(self, call: Call) -> bool:
        if not self._owed:
            return True
        if call.is_write and (self._sent_barriers or not self._throttle.fits(len(call.encoded))):
            return False
        next_id = self._last_id + 1
        oldest_write = next(iter(self._sent_writes), next_id)
        is_in_window = next_id - oldest_write < self._window
        return is_in_window and len(self._owed) < max(MAX_SENT, self._window)

    def _take_next(self, moment: float) -> Call | None:
        """Take the next call that may be sent now."""
        if self._urgent and self._refusal in STILL_SERVING:
            return self._urgent.popitem(last=False)[0]
        if self._refusal or not (self._resends or self._queue):
            return None
        call = next(iter(self._resends or self._queue))
        if call.is_write and self._is_unconfirmed(moment):
            # A write into a dead socket, of a session that has expired, could never be resolved.
            return self._new_ping()
        if self._resends:
            return self._resends.popleft() if self._throttle.fits(len(call.encoded)) else None
        return self._queue.popitem(last=False)[0] if self._fits_window(call) else None

    def _is_unconfirmed(self, moment: float) -> bool:
        limit = min(self._session_seconds / 2, MAX_UNCONFIRMED_SECONDS)
        return moment - self._confirmed_at > limit

    @abstractmethod
    def _new_ping(self) -> Call | None:
        """Return a ping, unless one is open."""

    def _give_id(self, call: Call, max_bytes: int) -> None:
        size = len(call.encoded)
        if size + ENVELOPE_BYTES > max_bytes:
            reason = f"{call.name}: the request has {size} bytes, the limit is {max_bytes}"
            self._fail(call, reason, NotExecuted("too_large", reason))
        else:
            self._last_id += 1
            call.session = self.number or 0
            call.id = self._last_id

    def _mark_sent(self, call: Call) -> None:
        self._sent[call.id] = call
        self._owed[call.id] = call
        call.attempts += 1
        if call.is_write:
            self._sent_writes[call.id] = None
            self._refused.discard(call.id)
            self._throttle.on_sent(call.id, len(call.encoded))
        elif call.is_barrier:
            self._sent_barriers.add(call)

    def _take_ready(self) -> list[Call]:
        """Take the calls for one message. From now on the connection owes their answers."""
        ready = []
        max_bytes = self.limits.get("request_bytes", BATCH_BYTES)
        bytes_left = min(BATCH_BYTES, max_bytes)
        moment = now()
        while bytes_left > 0 and (call := self._take_next(moment)):
            if call.blocks and (lost := refusal_of(call.blocks)):
                self._fail(call, str(lost), lost)
            if call.id not in self._sent and not call.answer.done():
                self._give_id(call, max_bytes)
            # Check again: a blocking caller may have just cancelled, and have seen no id.
            if not call.answer.done():
                call.sent_at = moment
                self._mark_sent(call)
                ready.append(call)
                bytes_left -= len(call.encoded) + ENVELOPE_BYTES
        return ready

    def _encode(self, calls: list[Call]) -> bytearray:
        acked = self._acked()
        return bytearray().join([request(call.id, call.encoded, acked) for call in calls])

    def _acked(self) -> int:
        """Return the id up to which the cluster may forget its replies."""
        oldest_sent = next(iter(self._sent), self._last_id + 1)
        return self.doubts.limit_acked(oldest_sent - 1, self._last_id - self._window // 2)

    def _is_drained(self) -> bool:
        """Return whether all calls are answered, apart from urgent ones, which never pause."""
        return all(call.name in URGENT for call in self._owed.values())

    def _resume(self) -> None:
        """Send the unanswered writes again, and then new calls."""
        self._refusal = None
        self._resends = deque(call for call in self._sent.values() if call.id not in self._owed)

    def _acknowledge_refused(self) -> bool:
        """Acknowledge the refused writes that were cancelled. Return whether that is possible."""
        cancelled = self._refused - self._sent.keys()
        if not cancelled:
            return True
        self._refused -= cancelled
        self.doubts.acknowledge_known()
        return max(cancelled) <= self._acked()

    def _shape_of(self, number: int) -> Shape | None:
        call = self._owed.get(number)
        return call.shape if call else None

    def _on_reply(self, number: int, result: Result) -> None:
        call = None if "event" in result else self._owed.pop(number, None)
        if call is None:
            return
        if call.sent_at > self._confirmed_at and (call.is_write or call.name == "ping"):
            self._confirmed_at = call.sent_at
        if call.is_write:
            is_overloaded = "error" in result and _is_overloaded(result["error"])
            self._throttle.on_answer(number, is_overloaded)
            if is_overloaded:
                self._refused.add(number)
        if number not in self._sent:
            self._on_late_reply(call, result)
            return
        if "error" in result:
            self._on_error(call, result["error"])
        elif not (call.stale and self._delay_if_old(call, call.stale, result["ok"])):
            self.succeed(call, result["ok"])

    @abstractmethod
    def _delay_if_old(self, call: Call, stale: Staleness, ok: Result) -> bool:
        """Repeat a stale read later if its answer is too old. Return whether it is repeated."""

    @abstractmethod
    def _delay(self, call: Call, seconds: float) -> None:
        """Repeat a read after a pause."""

    def _on_late_reply(self, call: Call, result: Result) -> None:
        self._sent_writes.pop(call.id, None)
        self.doubts.on_reply(call.session, call.id, result, call.in_doubt)
        if "error" in result:
            self._note_refusal(call, failed(result["error"]))

    def _note_refusal(self, call: Call, refusal: NotExecuted) -> bool:
        """Hold back new calls if an error asks for a retry. Return whether it does."""
        verdict = outcome(refusal.code, refusal.message)
        if verdict in ("unknown", "again in doubt"):
            call.in_doubt = call.is_write
        if refusal.code == "unauthenticated" and self._refusal in STILL_SERVING:
            # The node closes the connection now, so a later write on it would end as unknown.
            self._refusal = refusal.code
        if verdict in ("unknown", "not executed"):
            return False
        if not self._refusal or (self._refusal in STILL_SERVING and refusal.code != "overloaded"):
            self._refusal = refusal.code
        return True

    def _on_error(self, call: Call, error: dict[str, Any]) -> None:
        refusal = failed(error)
        if call.name in URGENT and _is_overloaded(error):
            self._delay(call, URGENT_RETRY_SECONDS)
        elif self._note_refusal(call, refusal):
            self._prepare_retry(call, str(refusal))
        else:
            self._fail(call, str(refusal), refusal)

    def _prepare_retry(self, call: Call, reason: str) -> None:
        if not call.is_write:
            self._requeue(call)
        elif call.in_doubt and self._sessionless:
            # Without a session, a second attempt could be executed as well.
            self._fail(call, reason)

    def _mark_interrupted(self) -> bool:
        """Note the end of a connection. Return whether any call also outlasted the previous one."""
        calls = self._open_calls()
        # Calls with short deadlines outlast no connection, so their refusals count too.
        is_stuck = self._redirects > 1 or any(call.was_interrupted for call in calls)
        for call in calls:
            call.was_interrupted = True
        return is_stuck

    def _needs_leader(self) -> bool:
        """Return whether the calls need a leader. Sessionless reads do not."""
        if not self._sessionless or self._redirects:
            return True
        return any(call.is_write or call.name == "lease_keep_alive" for call in self._open_calls())

    def _on_disconnect(self) -> None:
        for call in self._owed.values():
            call.in_doubt = call.is_write
        self._owed.clear()
        for call in reversed(list(self._sent.values())):
            self._prepare_retry(call, "the connection was lost before the answer")
        self._sent_writes = OrderedDict.fromkeys(self._sent)
        self._resends.clear()
        self._refused.clear()
        self._throttle.on_disconnect()
        is_redirected = self._sessionless and self._refusal == "not_leader"
        self._redirects = self._redirects + 1 if is_redirected else 0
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
        self.doubts.on_new_session()
        self.number = 0 if self._sessionless else None


def _is_overloaded(error: dict[str, Any]) -> bool:
    """Return whether the node is busy. It uses the same code when it is out of space."""
    refusal = failed(error)
    return refusal.code == "overloaded" and outcome(refusal.code, refusal.message) == "again"
