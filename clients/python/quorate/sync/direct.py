"""Runs the plain methods of the asyncio client on the caller's thread.

Their coroutines wait only for calls. Here a call blocks instead, so they finish in one step
and need no task. The session itself stays on its own thread, where Ctrl-C cannot corrupt it.
"""

from __future__ import annotations

import threading
from collections.abc import AsyncGenerator, Awaitable, Generator
from functools import partial
from typing import Any, TypeVar

from ..background import WAITS_FOR_ITSELF, Background
from ..calls import Call, new_call
from ..client import Client
from ..errors import Unknown
from ..tasks import CLEANUP_SECONDS
from ..wire import Arguments, Result

T = TypeVar("T")


class BlockingAnswer:
    """The outcome of a call, for the one thread that waits for it."""

    __slots__ = ("_outcome", "_pending")

    def __init__(self) -> None:
        self._outcome: Result | BaseException | None = None
        self._pending = threading.Lock()
        self._pending.acquire()

    def done(self) -> bool:
        """Return whether the outcome has arrived."""
        return self._outcome is not None

    def set_result(self, result: Result, /) -> None:
        """Deliver a result."""
        self._outcome = result
        self._pending.release()

    def set_exception(self, error: BaseException, /) -> None:
        """Deliver an error."""
        self._outcome = error
        self._pending.release()

    def wait(self) -> Result:
        """Block until the outcome has arrived, and return or raise it."""
        while self._outcome is None:
            self._pending.acquire()
        if isinstance(self._outcome, BaseException):
            raise self._outcome
        return self._outcome

    def __await__(self) -> Generator[Any, None, Result]:
        yield from ()
        return self.wait()


class DirectClient(Client):
    """A client whose calls block. Watches, leases and locks must not be made from it."""

    def __init__(self, background: Background, deadline: float) -> None:
        self._background = background
        self._session = background.client._session
        self._deadline = deadline

    async def call(self, name: str, arguments: Arguments, deadline: float | None = None) -> Result:
        """Send a request, and block until it has ended."""
        if self._background.is_current:
            raise RuntimeError(WAITS_FOR_ITSELF)
        answer = BlockingAnswer()
        call = new_call(name, arguments, answer, self._deadline if deadline is None else deadline)
        try:
            self._submit(call)
            return answer.wait()
        except BaseException as error:
            if error is not answer._outcome:  # Ctrl-C, or whatever a signal handler raises.
                self._background.clean_up(self._abandon(call, error), CLEANUP_SECONDS)
            raise

    async def _abandon(self, call: Call, interrupt: BaseException) -> None:
        unknown = self._session.abandon(call)
        interrupt.__cause__ = interrupt.__cause__ or unknown

    def _submit(self, call: Call) -> None:
        if not self._background.post(partial(self._session.submit, call)):
            call.answer.set_exception(self._background.gone())

    def _post(self, name: str, arguments: Arguments) -> Awaitable[Result]:
        answer = BlockingAnswer()
        self._submit(new_call(name, arguments, answer, self._deadline))
        return answer

    def _forget(self, unknown: Unknown) -> None:
        self._background.post(partial(self._session.forget, unknown))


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
