"""The thread of the blocking client. No caller may wait for it after it is gone.

It is gone after `close`, in a forked child, and while the interpreter shuts down.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import selectors
import sys
import threading
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from typing import Any, Generic, TypeAlias, TypeVar

from .client import Client
from .errors import NotExecuted, Unknown, closed
from .tasks import CLEANUP_SECONDS, cancel, ignore_outcome
from .transport import log

T = TypeVar("T")
Undo: TypeAlias = Callable[[T], Coroutine[Any, Any, object]]

WAITS_FOR_ITSELF = "`on_state` must not call the client: it would wait for itself"

_running: set[Background] = set()
"""A forked child keeps its parent's entries: freeing them could write to the parent's sockets."""


class PerProcess(Generic[T]):
    """A value that a forked child makes again when it first needs it."""

    def __init__(self, make: Callable[[], T]) -> None:
        self.is_closed = False
        self._make = make
        self._value = make()
        self._process = os.getpid()
        # One for each process, because a fork can copy a mutex while it is locked.
        self._mutexes: dict[int, threading.RLock] = {}

    @property
    def is_inherited(self) -> bool:
        """Whether the value was made by another process."""
        return self._process != os.getpid()

    def latest(self) -> T:
        """Return the value, even if it is inherited."""
        return self._value

    def get(self) -> T:
        """Return the value of this process."""
        if self.is_inherited:
            with self._mutexes.setdefault(os.getpid(), threading.RLock()):
                if self.is_closed:
                    raise closed()
                if self.is_inherited:
                    self._value = self._make()
                    self._process = os.getpid()
        return self._value


class Job(Generic[T]):
    """A coroutine that runs on the background thread while another thread waits for it."""

    def __init__(self, work: Coroutine[Any, Any, T], undo: Undo[T] | None) -> None:
        self.unknown: Unknown | None = None
        """The write that was under way when the job was cancelled."""
        self.is_abandoned = False
        self._work = work
        self._undo = undo
        self._task: asyncio.Task[T] | None = None
        self._unfinished = threading.Lock()
        self._unfinished.acquire()

    def start(self) -> None:
        """Start the work. This runs on the background thread."""
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._on_done)

    def wait(self, seconds: float = -1) -> None:
        """Block until the work has ended."""
        self._unfinished.acquire(timeout=seconds)

    def result(self) -> T:
        """Return the result of the work, or raise its error."""
        if self.is_abandoned:
            # Only a daemon thread at the program's exit gets here. This ends it quietly.
            raise SystemExit
        if self._task is None or self._task.cancelled():
            raise self.unknown or closed()
        return self._task.result()

    async def abandon(self) -> None:
        """Cancel the work, or undo it if it has just succeeded."""
        self.is_abandoned = True
        if self._task is None:
            self._work.close()
            return
        await cancel(self._task)
        if self._undo and not self._task.cancelled() and not self._task.exception():
            await self._undo(self._task.result())

    async def _run(self) -> T:
        try:
            return await self._work
        except asyncio.CancelledError as cancelled:
            if isinstance(cancelled.__cause__, Unknown):
                self.unknown = cancelled.__cause__
            raise

    def _on_done(self, task: asyncio.Task[T]) -> None:
        ignore_outcome(task)
        self._work.close()
        self._unfinished.release()


class Background:
    """An asyncio client with its own event loop and thread."""

    def __init__(self, make_client: Callable[[], Client]) -> None:
        self._process = os.getpid()
        self._is_stopped = False
        # Reentrant, because a signal handler or a finalizer may use the client.
        self._mutex = threading.RLock()
        self._inbox: deque[Callable[[], None]] = deque()
        self._round = 0
        """How often the thread has begun to empty the inbox."""
        self._woken_in_round = -1
        self._acquiring: set[Job[Any]] = set()
        # Not epoll, whose registrations a forked child shares with its parent.
        selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
        self._loop = asyncio.SelectorEventLoop(selector())
        self._thread = threading.Thread(target=self._serve, name="quorate", daemon=True)
        self._thread.start()
        _running.add(self)
        try:
            self.client = self.evaluate(make_client)
        except BaseException:
            self._stop()
            raise

    @property
    def is_current(self) -> bool:
        """Whether the caller runs on the background thread."""
        return threading.current_thread() is self._thread

    @property
    def is_inherited(self) -> bool:
        """Whether the thread was left in the parent process."""
        return self._process != os.getpid()

    def gone(self) -> NotExecuted:
        """Return the error for work that could not be posted."""
        if self.is_inherited:
            return closed("this object was made before a fork: make it again in this process")
        return closed()

    def evaluate(self, function: Callable[[], T]) -> T:
        """Call a function on the background thread, and return its result."""

        async def work() -> T:
            return function()

        return self.run(work())

    def run(self, work: Coroutine[Any, Any, T], undo: Undo[T] | None = None) -> T:
        """Wait for a coroutine. `undo` releases its result if the caller is interrupted."""
        if self.is_current:
            work.close()
            raise RuntimeError(WAITS_FOR_ITSELF)
        job = Job(work, undo)
        try:
            if undo:
                self._acquiring.add(job)
            was_started = self.post(job.start)
            if was_started:
                job.wait()
        except BaseException as interrupt:  # Ctrl-C, or whatever a signal handler raises.
            self.clean_up(job.abandon(), CLEANUP_SECONDS)
            interrupt.__cause__ = interrupt.__cause__ or job.unknown
            raise
        finally:
            self._acquiring.discard(job)
        if not was_started:
            work.close()
            raise self.gone()
        return job.result()

    def iterate(self, items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        """Turn an asynchronous generator into a blocking one."""

        async def step() -> T:
            return await anext(items)

        async def finish() -> None:
            await items.aclose()

        try:
            while True:
                yield self.run(step())
        except StopAsyncIteration:
            return
        finally:
            # The garbage collector may run this on any thread, so it must not wait.
            self.clean_up(finish(), 0)

    def close(self) -> None:
        """Close the client and end the thread."""
        with contextlib.suppress(NotExecuted):
            self.run(self.client.close())
        self._stop()

    def leave_lines(self) -> None:
        """End every wait for a lock or an item. The client stays usable for other exit handlers."""

        async def abandon_all() -> None:
            await asyncio.gather(*[job.abandon() for job in list(self._acquiring)])

        if self._acquiring:
            self.clean_up(abandon_all(), CLEANUP_SECONDS)

    def clean_up(self, work: Coroutine[Any, Any, None], wait_seconds: float) -> None:
        """Run a coroutine if the thread still exists, and ignore its outcome."""
        job = Job(work, None)
        if self.post(job.start):
            job.wait(wait_seconds)
        else:
            work.close()

    def post(self, callback: Callable[[], None]) -> bool:
        """Have the thread call a function. Return false if the thread is gone."""
        if sys.is_finalizing() or self._process != os.getpid():
            return False
        with self._mutex:
            if self._is_stopped:
                return False
            self._inbox.append(callback)
        # One wake-up serves many threads. It is noted last, so that Ctrl-C cannot lose it.
        current = self._round
        if self._woken_in_round != current:
            # If the loop has closed meanwhile, it ran this callback before its stop.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._empty_inbox)
            self._woken_in_round = current
        return True

    def _empty_inbox(self) -> None:
        self._round += 1
        while self._inbox:
            try:
                self._inbox.popleft()()
            except Exception:  # Other threads wait for the rest of the inbox.
                log.exception("the background thread could not start a call")

    def _stop(self) -> None:
        if sys.is_finalizing():
            return
        with self._mutex:
            self.post(self._loop.stop)
            self._is_stopped = True
        self._thread.join(CLEANUP_SECONDS)

    def _serve(self) -> None:
        self._loop.run_forever()
        # Every job was posted before the stop. Ending its task wakes the thread that waits.
        self._loop.run_until_complete(cancel(*asyncio.all_tasks(self._loop)))
        self._loop.run_until_complete(self._loop.shutdown_asyncgens())
        self._loop.close()
        _running.discard(self)


@atexit.register
def _leave_lines() -> None:
    for background in list(_running):
        background.leave_lines()
