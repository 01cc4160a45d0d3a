"""The thread of the blocking client. No caller may wait for it after it is gone.

It is gone after `close`, after an error has ended it, in a forked child, and while the interpreter
shuts down. A callback may also block it, so a caller with a deadline measures the time itself.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import math
import os
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import copy_context
from typing import Any, Generic, TypeAlias, TypeVar

from .client import Client
from .dropping import disconnect
from .errors import CLOSED, NotExecuted, Unknown, closed
from .tasks import CLEANUP_SECONDS, cancel, ignore_outcome, poll
from .threads import Loop, Signal, new_signal, original, start_thread
from .transport import log

T = TypeVar("T")
Undo: TypeAlias = Callable[[T], Coroutine[Any, Any, object]]

WAITS_FOR_ITSELF = "`on_state` must not call the client: it would wait for itself"
STUCK = "the client's thread does not respond: does `on_state` or the token function block?"
STUCK_SECONDS = 1.0
"""How long after a deadline a caller still waits for the thread to report the outcome."""

_running: set[Background] = set()
"""A forked child keeps its parent's entries: freeing them could write to the parent's sockets."""


class PerProcess(Generic[T]):
    """A value that a forked child makes again when it first needs it."""

    def __init__(self, make: Callable[[], T], inherit: Callable[[T, T], T] | None = None) -> None:
        self.is_closed = False
        self._make = make
        self._inherit = inherit
        """Completes a child's new value from the parent's."""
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
                    value = self._make()
                    self._value = self._inherit(value, self._value) if self._inherit else value
                    self._process = os.getpid()
        return self._value


class Job(Generic[T]):
    """A coroutine that runs on the background thread while another thread waits for it."""

    def __init__(self, work: Coroutine[Any, Any, T], undo: Undo[T] | None) -> None:
        self.unknown: Unknown | None = None
        """The write that was under way when the job was cancelled."""
        self.is_abandoned = False
        self.ended = new_signal()
        self._work = work
        self._undo = undo
        self._context = copy_context()
        """The caller's, with its locks and its current span."""
        self._task: asyncio.Task[T] | None = None

    def start(self) -> None:
        """Start the work. This runs on the background thread."""
        self._task = self._context.run(asyncio.create_task, self._run())
        self._task.add_done_callback(self._on_done)

    def result(self, gone: Callable[[], NotExecuted]) -> T:
        """Return the result of the work, or raise its error."""
        if self.is_abandoned:
            # Only a daemon thread at the program's exit gets here. This ends it quietly.
            raise SystemExit
        if self._task is None or not self._task.done() or self._task.cancelled():
            raise self.unknown or gone()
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
        self.ended.set()


class Background:
    """An asyncio client with its own event loop and thread."""

    def __init__(self, make_client: Callable[[], Client], deadline: float) -> None:
        self.failure = ""
        """Why the thread has ended, if not by `close`."""
        self.is_closing = False
        self._process = os.getpid()
        self._is_stopped = False
        self._has_ended = False
        # Reentrant, because a signal handler or a finalizer may use the client.
        self._mutex: threading.RLock = original("_thread", "RLock")()
        self._inbox: deque[Callable[[], object]] = deque()
        self._round = 0
        """How many times the thread has begun to empty the inbox."""
        self._woken_in_round = -1
        self._acquiring: set[Job[Any]] = set()
        self._waiting: set[Signal] = set()
        self._loop: Loop | None = None
        self._thread_id = 0
        self._thread = start_thread(self._serve, "quorate")
        try:
            self.client = self.evaluate(make_client, deadline)
        except BaseException:
            self._stop(0)
            raise

    @property
    def is_current(self) -> bool:
        """Whether the caller runs on the background thread."""
        return threading.get_native_id() == self._thread_id

    @property
    def is_inherited(self) -> bool:
        """Whether the thread was left in the parent process."""
        return self._process != os.getpid()

    def gone(self) -> NotExecuted:
        """Return the error for work that could not be posted."""
        if self.is_inherited:
            return closed("this object was made before a fork: make it again in this process")
        return closed(self.failure or CLOSED)

    def evaluate(self, function: Callable[[], T], limit: float) -> T:
        """Call a function on the background thread, and return its result."""

        async def work() -> T:
            return function()

        return self.run(work(), limit=limit)

    def run(
        self, work: Coroutine[Any, Any, T], undo: Undo[T] | None = None, limit: float = math.inf
    ) -> T:
        """Wait for a coroutine. After `limit` seconds, give up if the thread does not respond.

        `undo` releases the result if the caller gives up or is interrupted. Work without `undo`,
        such as a release, is still done once a blocked thread continues.
        """
        if self.is_current:
            work.close()
            raise RuntimeError(WAITS_FOR_ITSELF)
        job = Job(work, undo)
        try:
            if undo:
                self._acquiring.add(job)
            was_started = self.post(job.start)
            is_stuck = was_started and not self._wait_while_responsive(job.ended, limit)
        except BaseException as interrupt:  # Ctrl-C, or whatever a signal handler raises.
            self.clean_up(job.abandon(), CLEANUP_SECONDS)
            interrupt.__cause__ = interrupt.__cause__ or job.unknown
            raise
        finally:
            self._acquiring.discard(job)
        if not was_started:
            work.close()
            raise self.gone()
        if is_stuck:
            if undo:
                self.clean_up(job.abandon(), 0)
            raise NotExecuted("timeout", STUCK)
        return self._result_of(job)

    def _result_of(self, job: Job[T]) -> T:
        """Return a job's result. If the thread has failed, add the reason to an `Unknown`."""
        try:
            return job.result(self.gone)
        except Unknown as unknown:
            if self.failure:
                unknown.args = (f"{unknown}: {self.failure}",)
            raise

    def wait(self, signal: Signal, seconds: float) -> bool:
        """Wait for a signal from the thread, or for the thread's end. Return false on timeout."""
        try:
            self._waiting.add(signal)
            return self._has_ended or signal.wait(seconds)
        finally:
            self._waiting.discard(signal)

    def _wait_while_responsive(self, signal: Signal, limit: float) -> bool:
        if self.wait(signal, limit):
            return True
        while True:
            seen = self._round
            self.post(lambda: None)
            if self.wait(signal, STUCK_SECONDS):
                return True
            if self._round == seen:
                return False

    def close(self, limit: float) -> None:
        """Close the client and end the thread. A blocked thread does both once it continues."""

        async def close_and_stop() -> None:
            try:
                await self.client.close()
            finally:
                self._stop(0)

        self.is_closing = not self.is_current
        caller = threading.current_thread()
        if any(user.owner is caller for user in self.client._resources.blocks().values()):
            # The caller may be a signal handler, after which the block goes on.
            self.clean_up(close_and_stop(), 0)
            return
        try:
            self.run(close_and_stop(), limit=limit)
        except NotExecuted as error:
            if error.code == "timeout":
                return
        self._stop(CLEANUP_SECONDS)

    def drop(self) -> None:
        """End the session and the thread of a client that nothing refers to, without waiting."""

        def end() -> None:
            session = self.client._session
            session._task.add_done_callback(lambda _: self._stop(0))
            disconnect(session)

        self.post(end)

    def leave_at_exit(self) -> None:
        """End all waits for locks and items, and release what ended threads still hold.

        The client stays usable for other exit handlers.
        """
        resources = self.client._resources

        async def leave() -> None:
            abandoning = [job.abandon() for job in list(self._acquiring)]
            await asyncio.gather(*abandoning, resources.release_unused())
            await poll(lambda: not resources.is_revoking(), CLEANUP_SECONDS)

        if self._acquiring or resources.is_busy():
            self.clean_up(leave(), CLEANUP_SECONDS)

    def clean_up(self, work: Coroutine[Any, Any, None], wait_seconds: float) -> None:
        """Run a coroutine if the thread still exists, and ignore its outcome."""
        job = Job(work, None)
        if self.post(job.start):
            self.wait(job.ended, wait_seconds)
        else:
            work.close()

    def post(self, callback: Callable[[], object]) -> bool:
        """Have the thread call a function. Return false if the thread is gone."""
        if sys.is_finalizing() or self._process != os.getpid():
            return False
        with self._mutex:
            if self._is_stopped:
                return False
            self._inbox.append(callback)
        # One wake-up serves many callers. It is recorded only after it was sent, so that Ctrl-C
        # cannot cause a missed wake-up.
        current = self._round
        if self._woken_in_round != current and self._loop:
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

    def _stop(self, wait_seconds: float) -> None:
        if sys.is_finalizing():
            return
        with self._mutex:
            self.post(lambda: asyncio.get_running_loop().stop())
            self._is_stopped = True
        if self._thread and wait_seconds:
            self._thread.join(wait_seconds)
        else:
            self.wait(new_signal(), wait_seconds)

    def _serve(self) -> None:
        self._thread_id = threading.get_native_id()
        _running.add(self)
        try:
            self._loop = Loop()
            self._loop.call_soon(self._empty_inbox)
            self._loop.run_forever()
        except BaseException as error:  # Also `sys.exit` in a callback.
            self.failure = f"the client's thread has ended with {type(error).__name__}"
            self._release_callers()
            log.exception("%s", self.failure)
        # What cannot be cleaned up after a failure ends by itself: sessions and leases expire.
        with contextlib.suppress(BaseException):
            if self._loop:
                _end_tasks(self._loop)
        self._release_callers()
        self._thread_id = 0
        _running.discard(self)

    def _release_callers(self) -> None:
        with self._mutex:
            self._is_stopped = True
        self._has_ended = True
        for signal in self._waiting.copy():
            signal.set()


def _end_tasks(loop: Loop) -> None:
    """Run the callbacks that were posted before the end, then end all tasks."""
    with contextlib.closing(loop):
        loop.run_until_complete(asyncio.sleep(0))
        while tasks := asyncio.all_tasks(loop):
            # A callback that has ended the thread may do the same again.
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                loop.run_until_complete(cancel(*tasks))
        loop.run_until_complete(loop.shutdown_asyncgens())


def drop_soon(reference: weakref.ref[Background]) -> None:
    """Call `drop`, unless the thread has ended and was freed."""
    if background := reference():
        background.drop()


@atexit.register
def _leave_at_exit() -> None:
    for background in list(_running):
        # Another thread may be in the middle of `connect`.
        if hasattr(background, "client"):
            background.leave_at_exit()
