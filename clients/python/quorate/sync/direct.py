"""Runs the plain methods of the asyncio client on the caller's thread.

Their coroutines wait only for calls. Here a call blocks instead, so they finish in one step
and need no task. The session itself stays on its own thread, where Ctrl-C cannot corrupt it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Generator
from functools import partial
from typing import TypeVar

from ..background import STUCK, STUCK_SECONDS, WAITS_FOR_ITSELF, Background
from ..calls import Call
from ..client import Client
from ..clock import Duration, as_seconds, now
from ..dropping import Lifetime
from ..errors import NotExecuted, QuorateError, Unknown
from ..tasks import CLEANUP_SECONDS
from ..threads import new_signal
from ..tracing import Trace
from ..wire import Arguments, Result

T = TypeVar("T")


class BlockingAnswer:
    """The outcome of a call, for the one thread that waits for it."""

    __slots__ = ("_background", "_signal", "_until", "call", "is_cancelled", "outcome")

    def __init__(self, background: Background, name: str, arguments: Arguments, deadline: float):
        if background.is_current:
            raise RuntimeError(WAITS_FOR_ITSELF)
        self.outcome: Result | BaseException | None = None
        self.is_cancelled = False
        self.call = background.client._session.new_call(name, arguments, self, deadline)
        self._background = background
        self._signal = new_signal()
        self._until = now() + deadline + STUCK_SECONDS

    def done(self) -> bool:
        """Return whether the outcome has arrived, or is no longer awaited."""
        return self.outcome is not None or self.is_cancelled

    def set_result(self, result: Result, /) -> None:
        """Deliver a result."""
        self.outcome = result
        self._signal.set()

    def set_exception(self, error: BaseException, /) -> None:
        """Deliver an error."""
        self.outcome = error
        self._signal.set()

    def wait(self) -> Result:
        """Block until the outcome has arrived, and return or raise it."""
        if self.outcome is None:
            self._background.wait(self._signal, self._until - now())
        outcome = self.outcome
        if outcome is None:
            raise self._give_up()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def _give_up(self) -> QuorateError:
        """Decide without the thread, which has ended or is blocked."""
        # From here on the call gets no id, and without one it is never sent.
        self.is_cancelled = True
        call = self.call
        number = call.id
        background = self._background
        is_alive = background.post(partial(background.client._session.abandon, call))
        error = NotExecuted("timeout", STUCK) if is_alive else background.gone()
        if not (call.is_write and number):
            return error
        return call.unknown(number, error.message)


class DirectClient(Client):
    """A client whose calls block. Watches, leases and locks must not be made from it."""

    def __init__(self, background: Background, deadline: float, lifetime: Lifetime) -> None:
        self._lifetime = lifetime
        self._background = background
        self._session = background.client._session
        self._deadline = deadline
        self._on_call = background.client._on_call

    async def call(
        self, name: str, arguments: Arguments, deadline: Duration | None = None
    ) -> Result:
        """Send a request, and block until it has ended."""
        limit = self._deadline if deadline is None else as_seconds(deadline)
        if self._on_call is None:
            return self._wait_for(BlockingAnswer(self._background, name, arguments, limit))
        with Trace(self._on_call, name) as trace:
            answer = BlockingAnswer(self._background, name, arguments, limit)
            trace.call = answer.call
            return self._wait_for(answer)

    def _wait_for(self, answer: BlockingAnswer) -> Result:
        try:
            self._submit(answer.call)
            return answer.wait()
        except BaseException as error:
            # Ctrl-C, or whatever a signal handler raises.
            if error is not answer.outcome and not answer.is_cancelled:
                self._background.clean_up(self._abandon(answer, error), CLEANUP_SECONDS)
            raise

    async def _abandon(self, answer: BlockingAnswer, interrupt: BaseException) -> None:
        answer.is_cancelled = True
        unknown = self._session.abandon(answer.call)
        interrupt.__cause__ = interrupt.__cause__ or unknown

    def _submit(self, call: Call) -> None:
        background = self._background
        if background.is_closing or not background.post(partial(self._session.submit, call)):
            call.answer.set_exception(background.gone())

    def _forget(self, unknown: Unknown) -> None:
        self._background.post(partial(self._session.doubts.forget, unknown))


def complete(work: Awaitable[T]) -> T:
    """Run a coroutine of a `DirectClient`."""
    try:
        next(work.__await__())
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call tried to wait for an event loop")


def iterate(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    """Run an asynchronous generator of a `DirectClient`."""
    try:
        while True:
            yield complete(anext(items))
    except StopAsyncIteration:
        return
